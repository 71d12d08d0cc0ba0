package raftfsm

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/broken"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Leadership is one term of this member as the metasrv leader.
type Leadership struct {
	Term uint64
	// Now returns the leader time. That is the time of the last entry before the term, plus the
	// monotonic time since this member took over. It doesn't depend on the wall clock.
	Now func() state.LeaderTime
}

// takeOverPause is the time between two attempts to take over.
const takeOverPause = 100 * time.Millisecond

// establishTimeout limits the wait for raft's queue, but not the wait for the commit.
const establishTimeout = 5 * time.Second

// runLeadership starts and ends terms as metasrv leader when raft reports a change.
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
				end = n.lead(ctx)
			}
		case <-ctx.Done():
			if end != nil {
				end()
			}
			return
		}
	}
}

// lead starts a term as metasrv leader. The returned function ends the term, and waits until its
// duties have ended.
func (n *Node) lead(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		l, ok := n.takeOver(ctx)
		if !ok {
			return
		}
		n.leading.Store(&l)
		defer n.leading.Store(nil)
		n.notifyLeading()
		n.log.Info("took over as metasrv leader", "term", l.Term)
		var own sync.WaitGroup
		defer own.Wait()
		own.Go(func() { n.expireSessions(ctx, l) })
		own.Go(func() { n.raiseVersion(ctx, l) })
		own.Go(func() { n.followPlan(ctx) })
		own.Go(func() { n.steer(ctx) })
		if err := n.cfg.Duties(ctx, l); err != nil && ctx.Err() == nil {
			n.fail(err)
		}
		<-ctx.Done()
		n.log.Info("no longer metasrv leader", "term", l.Term)
	}()
	return func() {
		n.leading.Store(nil) // at once: the duties take a moment to end
		cancel()
		<-done
	}
}

// takeOver establishes the term. It tries until it succeeds or the term is over. It must not give
// up earlier: raft still treats this member as the leader, so the cluster would have no working
// leader.
func (n *Node) takeOver(ctx context.Context) (Leadership, bool) {
	for {
		l, err := n.establish(ctx)
		if err == nil {
			return l, true
		}
		if ctx.Err() != nil || n.Err() != nil {
			return Leadership{}, false
		}
		n.log.Warn("could not take over as metasrv leader yet", "error", err)
		select {
		case <-time.After(takeOverPause):
		case <-ctx.Done():
			return Leadership{}, false
		}
	}
}

// establish applies the first command of the term. When it returns, this member's state has
// everything that was committed in earlier terms.
func (n *Node) establish(ctx context.Context) (Leadership, error) {
	for {
		term := n.raft.CurrentTerm()
		entry := state.Encode(&storagepb.Entry{
			Version: n.fsm.Applied.Position().Version,
			Term:    term,
			Commands: []*storagepb.Command{{
				Kind: storagepb.CommandKind_COMMAND_KIND_LEADER_ESTABLISHED,
				Payload: state.Encode(&storagepb.LeaderEstablished{
					Term: term, Member: n.record(), ProposedClusterId: cmp.Or(n.identity().Cluster, randomID()),
				}),
			}},
		})
		future := n.raft.Apply(entry, establishTimeout)
		err := n.awaitFuture(ctx, future)
		n.transfers.note(err, time.Now())
		if err != nil {
			return Leadership{}, err
		}
		result, ok := future.Response().(fsm.Result)
		switch {
		case !ok:
			return Leadership{}, errors.New("raft answered without a result")
		case result.Err != nil:
			return Leadership{}, result.Err
		case result.Term != term:
			continue // the leadership was lost and won again in between
		}
		base, since := n.fsm.Applied.Position().Now, time.Now()
		if broken.Has("clock") {
			base += state.LeaderTime(time.Hour.Milliseconds()) // the wall clock of this member may be wrong by that much
		}
		return Leadership{Term: term, Now: func() state.LeaderTime {
			return base + state.LeaderTime(time.Since(since).Milliseconds())
		}}, nil
	}
}

// Leadership returns this member's term as the metasrv leader. It returns false if this member is
// not the metasrv leader, or has not taken over yet.
func (n *Node) Leadership() (Leadership, bool) {
	if l := n.leading.Load(); l != nil {
		return *l, true
	}
	return Leadership{}, false
}

// awaitLeadership returns nil if this member is the metasrv leader. It waits while the member takes
// over.
func (n *Node) awaitLeadership(ctx context.Context) error {
	if n.leading.Load() != nil {
		return nil
	}
	for {
		n.leadingMu.Lock()
		changed := n.leadingChanged
		n.leadingMu.Unlock()
		if n.leading.Load() != nil {
			return nil
		}
		if n.raft.State() != raft.Leader {
			return metasrv.ErrNotLeader.With("member %s is not the metasrv leader", n.cfg.MemberID)
		}
		if err := n.majoritySpace.full(disk.Out); err != nil { // LeaderEstablished needs space too
			return err
		}
		select {
		case <-changed:
		case <-time.After(n.cfg.Timing.LeaderLease): // check again whether raft still treats this member as the leader
		case <-ctx.Done():
			return metasrv.ErrNotReady.With("member %s is taking over as metasrv leader", n.cfg.MemberID)
		}
	}
}

func (n *Node) notifyLeading() {
	n.leadingMu.Lock()
	defer n.leadingMu.Unlock()
	close(n.leadingChanged)
	n.leadingChanged = make(chan struct{})
}

// sleep returns after d, or when ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
