package server

import (
	"math"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// Limits configures admission control for the gRPC port. 0 means unlimited, except for
// StreamsPerCaller. Heartbeats, health checks and lock renewals are exempt.
type Limits struct {
	// Connections limits the total number of client connections. ConnectionsPerClient limits the
	// connections per IP address.
	Connections, ConnectionsPerClient int
	// ConcurrentStreams limits the concurrent RPCs per connection. Excess RPCs queue in the client.
	// A change only affects new connections.
	ConcurrentStreams uint32
	// RequestsInflight limits the concurrent unary requests per member. Streams limits the watches
	// and other streams.
	RequestsInflight, Streams int
	// StreamsPerCaller limits the watches and other streams per caller. 0 means five sixths of
	// Streams.
	StreamsPerCaller int
	// RequestMemory limits the total bytes of large requests in flight. Excess requests are held
	// back in the client by flow control.
	RequestMemory uint64
	// RequestRate limits the requests per second per caller. Callers are identified by token or
	// certificate, or by IP address if authentication is off.
	RequestRate int
}

// DefaultLimits returns limits that are over ten times what large clusters need. The per-client
// limits are lenient, because all clients behind a proxy share one IP address. Connections per
// address are unlimited, and one caller may use most of the streams.
func DefaultLimits() Limits {
	return Limits{
		Connections: 10_000, ConcurrentStreams: 10_000, RequestsInflight: 10_000,
		Streams: admit.DefaultMaxStreams, RequestMemory: 32 << 20,
	}
}

func (l *Limits) validate() error {
	for flag, value := range map[string]int{
		"max-connections": l.Connections, "max-connections-per-client": l.ConnectionsPerClient,
		"max-requests-inflight": l.RequestsInflight, "max-streams": l.Streams, "max-streams-per-caller": l.StreamsPerCaller,
		"max-request-rate": l.RequestRate,
	} {
		if value < 0 {
			zero := "no limit"
			if flag == "max-streams-per-caller" {
				zero = "five sixths of --max-streams"
			}
			return flagError(flag, "is %d, but must not be negative; 0 means %s", value, zero)
		}
	}
	if bytes := l.RequestMemory; bytes != 0 && (bytes < metasrv.MaxRequestBytes || bytes > math.MaxInt64) {
		return flagError("max-request-memory", "is %d, but must be at least %d, the size of the largest request; 0 means no limit",
			bytes, metasrv.MaxRequestBytes)
	}
	return nil
}
