package admit

import (
	"context"
	"sync/atomic"

	"github.com/metasrv/metasrv"
)

// maxExtraPending is the number of pending calls that each connection may have beyond the limit. So
// one client can't keep others from sending heartbeats and requests.
const maxExtraPending = 16

// AddPending counts a pending call. Without an error, the caller must subtract 1 from the returned
// counter when the call has arrived or ended.
func (l *Limiter) AddPending(ctx context.Context) (*atomic.Int64, error) {
	limit := l.limits.Load().Streams
	if n := l.pending.Add(1); limit == 0 || n <= max(int64(limit), l.MinPending.Load()) {
		return &l.pending, nil
	}
	l.pending.Add(-1)
	if conn := l.conns.ConnOf(ctx); conn != nil {
		if conn.extraPending.Add(1) <= maxExtraPending {
			return &conn.extraPending, nil
		}
		conn.extraPending.Add(-1)
	}
	l.refused.WithLabelValues("max-streams").Inc()
	return nil, metasrv.ErrOverloaded.With("this connection has too many health watches, heartbeat streams or unsent requests, " +
		"and this member is at its limit (--max-streams): end some, or try again later")
}
