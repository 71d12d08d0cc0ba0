package admit

import (
	"context"
	"sync/atomic"

	"github.com/metasrv/metasrv"
)

// maxExtraPendingCallsPerConn is how many pending calls each connection may still add once the
// member-wide limit is reached. This allowance keeps one client from blocking the heartbeats and
// requests of other clients.
const maxExtraPendingCallsPerConn = 16

// AddPendingCall counts a pending call: a request still being received, or a stream exempt from
// other limits. On success, decrement the returned counter once the request has arrived or the
// stream has closed.
func (l *Limiter) AddPendingCall(ctx context.Context) (*atomic.Int64, error) {
	limit := l.limits.Load().Streams
	if n := l.pending.Add(1); limit == 0 || n <= max(int64(limit), l.MinPendingLimit.Load()) {
		return &l.pending, nil
	}
	l.pending.Add(-1)
	if conn := l.conns.ConnOf(ctx); conn != nil {
		if conn.extraPending.Add(1) <= maxExtraPendingCallsPerConn {
			return &conn.extraPending, nil
		}
		conn.extraPending.Add(-1)
	}
	l.refused.WithLabelValues("max-streams").Inc()
	return nil, metasrv.ErrOverloaded.With("this connection has too many health watches, heartbeat streams or unsent requests, " +
		"and this member is at its limit (--max-streams): end some, or try again later")
}
