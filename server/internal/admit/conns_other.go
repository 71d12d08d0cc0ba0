//go:build !linux

package admit

import (
	"net"
	"time"
)

// limitUnacknowledged is a no-op on this platform. gRPC keepalive pings detect dead clients.
func limitUnacknowledged(net.Conn, time.Duration) {}
