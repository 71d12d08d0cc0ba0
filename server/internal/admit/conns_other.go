//go:build !linux

package admit

import (
	"net"
	"time"
)

// limitUnacknowledged does nothing. The pings of gRPC detect a client that has vanished.
func limitUnacknowledged(net.Conn, time.Duration) {}
