package heartbeat

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// probePollInterval is the time between two checks of AwaitResponses.
	probePollInterval = 10 * time.Millisecond
	// urgentTime is the last part of its wait, in which it asks for evidence at any cost.
	urgentTime = 600 * time.Millisecond
	// replyTime is the part of the caller's time that it leaves for the reply.
	replyTime = 300 * time.Millisecond
)

// HasRespondedSince reports whether a node has responded to a message that was sent after since. If
// not, it probes the node, so that a later call can succeed. DESIGN.md describes the evidence.
func (t *Tracker) HasRespondedSince(node metasrv.NodeID, since time.Time) bool {
	return t.hasRespondedSince(node, since, false)
}

func (t *Tracker) hasRespondedSince(node metasrv.NodeID, since time.Time, isUrgent bool) bool {
	ns := t.nodes.Get(node)
	if ns == nil {
		return false
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.HasRespondedSince(since, time.Now(), isUrgent)
}

// AwaitResponses probes the given nodes, and returns those that have not responded in time. It
// waits for at most two heartbeat intervals and a second, and returns before the deadline of ctx.
func (t *Tracker) AwaitResponses(ctx context.Context, ids []metasrv.NodeID) (silent []metasrv.NodeID) {
	since := time.Now()
	timeout := 2*t.cfg.Get().Interval + nodes.MaxTransit
	if deadline, ok := ctx.Deadline(); ok {
		left := deadline.Sub(since)
		timeout = min(timeout, left-min(left/4, replyTime))
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	silent = slices.Clone(ids)
	for {
		isUrgent := time.Since(since) > timeout-urgentTime
		silent = slices.DeleteFunc(silent, func(id metasrv.NodeID) bool { return t.hasRespondedSince(id, since, isUrgent) })
		if len(silent) == 0 || !sleep.For(ctx, probePollInterval) {
			return silent
		}
	}
}

// pushProbe returns an extra response with the question that is due, or nil.
func (s *Session) pushProbe() *metasrvpb.HeartbeatResponse {
	if s.stream == nil || !s.stream.IsProbeDue() {
		return nil
	}
	resp := s.HeaderOnlyResponse()
	if resp == nil {
		return nil
	}
	s.stream.AddProbe(resp, time.Now())
	s.stream.Signal() // Push may have more to send
	return resp
}
