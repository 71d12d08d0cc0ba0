package server

import (
	"context"
	"sync/atomic"

	"github.com/metasrv/metasrv"
)

// spareCalls is the number of lingering calls that each connection may have beyond the limit. So
// one client can't keep others from sending heartbeats and requests.
const spareCalls = 16

// lingering counts the calls that no other limit counts, and that a client can keep open: requests
// that have not arrived yet, and streams that are always served. Each of them has a goroutine.
type lingering struct {
	calls atomic.Int64
	// least is the floor of the limit. A low --max-streams must not refuse bursts of requests.
	least atomic.Int64
}

// linger counts a lingering call. Without an error, the caller must subtract 1 from the returned
// counter when the call has arrived or ended.
func (l *limiter) linger(ctx context.Context) (*atomic.Int64, error) {
	most := l.limits.Load().Streams
	if n := l.lingering.calls.Add(1); most == 0 || n <= max(int64(most), l.lingering.least.Load()) {
		return &l.lingering.calls, nil
	}
	l.lingering.calls.Add(-1)
	if conn := l.callers.connOf(ctx); conn != nil {
		if conn.spare.Add(1) <= spareCalls {
			return &conn.spare, nil
		}
		conn.spare.Add(-1)
	}
	l.refused.WithLabelValues("max-streams").Inc()
	return nil, metasrv.ErrOverloaded.With("this connection has too many health watches, heartbeat streams or unsent requests, " +
		"and this member is at its limit (--max-streams): end some, or try again later")
}
