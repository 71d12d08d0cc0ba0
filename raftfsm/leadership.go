package raftfsm

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Leadership is one term of this member as the metasrv leader.
type Leadership struct {
	Term uint64
	// Now returns the leader time, a cluster clock that is independent of wall clocks. It is the
	// timestamp of the last entry before this term, plus the monotonic time since the takeover.
	Now func() state.LeaderTime
}

// takeOverRetryDelay is how long a newly elected leader waits before it retries the first entry of
// its term.
const takeOverRetryDelay = 100 * time.Millisecond

// firstEntryEnqueueTimeout is the timeout for enqueueing the first entry of a term in raft. It
// doesn't cover the commit.
const firstEntryEnqueueTimeout = 5 * time.Second

// runLeadership starts and stops the leader-only loops as this member gains and loses the raft
// leadership.
func (n *Node) runLeadership(ctx context.Context, notify <-chan bool) {
	var end func()
	for {
		select {
		case leader := <-notify:
			if end != nil {
				end()
				end = nil
			}
			if leader {
				end = n.startLeaderTerm(ctx)
			}
		case <-ctx.Done():
			if end != nil {
				end()
			}
			return
		}
	}
}

// startLeaderTerm starts a term as metasrv leader. The returned function cancels the leader-only
// loops and waits for them to return.
func (n *Node) startLeaderTerm(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		l, ok := n.establishTermWithRetry(ctx)
		if !ok {
			return
		}
		n.leader.beginTerm(l)
		defer n.leader.endTerm()
		n.log.Info("took over as metasrv leader", "term", l.Term)
		var own sync.WaitGroup
		defer own.Wait()
		own.Go(func() { n.duties.expireSessions(ctx, l) })
		own.Go(func() { n.duties.raiseClusterVersion(ctx, l) })
		own.Go(func() { n.members.runPlannedPromotions(ctx) })
		own.Go(func() { n.runAutopilot(ctx) })
		own.Go(func() { n.steering.run(ctx) })
		if err := n.cfg.Duties(ctx, l); err != nil && ctx.Err() == nil {
			n.life.fail(err)
		}
		<-ctx.Done()
		n.log.Info("no longer metasrv leader", "term", l.Term)
	}()
	return func() {
		n.leader.endTerm() // stop acting as leader without waiting for the loops to exit
		cancel()
		<-done
	}
}

// establishTermWithRetry retries establishTerm until it succeeds or the term is over. Giving up
// earlier would leave the cluster without a working leader, because this member remains the raft
// leader.
func (n *Node) establishTermWithRetry(ctx context.Context) (Leadership, bool) {
	for {
		l, err := n.establishTerm(ctx)
		if err == nil {
			return l, true
		}
		if ctx.Err() != nil || n.Err() != nil {
			return Leadership{}, false
		}
		n.log.Warn("could not take over as metasrv leader yet", "error", err)
		select {
		case <-time.After(takeOverRetryDelay):
		case <-ctx.Done():
			return Leadership{}, false
		}
	}
}

// establishTerm applies the first command of the term. When it returns, this member's state has
// everything that was committed in earlier terms.
func (n *Node) establishTerm(ctx context.Context) (Leadership, error) {
	for {
		term := n.group.raft.CurrentTerm()
		version := n.fsm.Applied.Position().Version
		entry := state.Encode(&storagepb.Entry{
			Version: version,
			Term:    term,
			Commands: []*storagepb.Command{{
				Kind: storagepb.CommandKind_COMMAND_KIND_LEADER_ESTABLISHED,
				Payload: state.Encode(&storagepb.LeaderEstablished{
					Term: term, Member: n.self.recordAt(version), ProposedClusterId: cmp.Or(n.self.identity().Cluster, randomID()),
				}),
			}},
		})
		future := n.group.raft.Apply(entry, firstEntryEnqueueTimeout)
		err := n.life.awaitFuture(ctx, future)
		n.transferWatchdog.recordProposalResult(err, time.Now())
		if err != nil {
			return Leadership{}, err
		}
		result, ok := future.Response().(fsm.Result)
		switch {
		case !ok:
			return Leadership{}, errors.New("raft returned no result")
		case result.Err != nil:
			return Leadership{}, result.Err
		case result.Term != term:
			continue // the leadership was lost and won again in between
		}
		base, since := n.fsm.Applied.Position().Now, time.Now()
		return Leadership{Term: term, Now: func() state.LeaderTime {
			return base + state.LeaderTime(time.Since(since).Milliseconds())
		}}, nil
	}
}

// Leadership returns this member's term as the metasrv leader. It returns false if this member is
// not the metasrv leader, or has not taken over yet.
func (n *Node) Leadership() (Leadership, bool) { return n.leader.current() }

// Resign hands the leadership over if this member is the metasrv leader. It waits until the
// successor has taken over, so that this member can redirect clients to it. It gives up after a
// timeout.
func (n *Node) Resign(ctx context.Context) { n.transfer.resignAndWait(ctx) }

// SetLeaderPriority changes Config.LeaderPriority while the member runs.
func (n *Node) SetLeaderPriority(priority uint32) { n.steering.setPriority(priority) }

// TransferLeadership makes the voter id the metasrv leader, or the best successor if id is empty.
// It returns the id of the new leader, which may differ from id after a concurrent election. It
// returns ErrNotTransferred if this member is still or again the leader, or if there is no leader
// yet.
func (n *Node) TransferLeadership(ctx context.Context, id string) (string, error) {
	return n.members.transferLeadership(ctx, id)
}
