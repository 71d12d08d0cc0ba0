package heartbeat

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// stalledProposer counts proposals, and commits none.
type stalledProposer struct{ proposals atomic.Int32 }

func (p *stalledProposer) Propose(ctx context.Context, _ state.Proposal) (state.Result, error) {
	p.proposals.Add(1)
	<-ctx.Done()
	return state.Result{}, ctx.Err()
}

func TestOnlyUnknownNodesQueueForRegistration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stalled := newCluster(t), &stalledProposer{}
		known := c.session(t)
		mustBeat(t, known, firstBeat(1, 1))
		known.Close()
		for id := range uint64(2 * maxConcurrentNewNodes) {
			s := NewSession(SessionConfig{Tracker: c.tracker, Proposer: stalled, Viewer: c, Barrier: c, Dispatcher: c.dispatcher, Logger: c.logger})
			go func() { _, _ = s.HandleBeat(t.Context(), firstBeat(100+id, 1)) }()
		}
		synctest.Wait()
		if n := stalled.proposals.Load(); n != maxConcurrentNewNodes {
			t.Errorf("%d registrations were proposed, want %d", n, maxConcurrentNewNodes)
		}
		mustBeat(t, c.session(t), firstBeat(1, 2))
	})
}
