//go:build !linux

package admit

import (
	"net"
	"time"
)

// setTCPUserTimeout is a no-op on this platform. gRPC keepalive pings detect dead clients.
func setTCPUserTimeout(net.Conn, time.Duration) {}
