package server

import (
	"math"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// Limits has the admission limits of the gRPC port. 0 means no limit, except for StreamsPerCaller.
// Heartbeats, health checks and renewals of locks are always served.
type Limits struct {
	// Connections is the number of connections of all clients, and ConnectionsPerClient the number
	// of connections from one IP address.
	Connections, ConnectionsPerClient int
	// ConcurrentStreams is the number of requests and streams at a time on one connection. Further
	// ones wait at the client. A changed limit applies to new connections.
	ConcurrentStreams uint32
	// RequestsInflight is the number of requests that a member handles at a time. Streams is the
	// number of watches and other streams.
	RequestsInflight, Streams int
	// StreamsPerCaller is the number of watches and other streams of one caller. 0 means five
	// sixths of Streams.
	StreamsPerCaller int
	// RequestMemory is the size in bytes of the large requests that a member receives and
	// handles at a time. Further ones wait at the client.
	RequestMemory uint64
	// RequestRate is the number of requests a second of one caller. A caller is the owner of a
	// token or a certificate, or an IP address if callers are not checked.
	RequestRate int
}

// DefaultLimits returns limits that are more than ten times what large clusters need. Behind a
// proxy, all clients have the same IP address. So the connections from one address have no limit,
// and one caller may have most of the streams, but not all.
func DefaultLimits() Limits {
	return Limits{
		Connections: 10_000, ConcurrentStreams: 10_000, RequestsInflight: 10_000,
		Streams: admit.DefaultStreams, RequestMemory: 32 << 20,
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
