package raftfsm

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// leaderState records whether this member has taken over as the metasrv leader.
type leaderState struct {
	id      string
	timing  Timing
	applied *fsm.AppliedState
	life    *lifecycle
	group   *raftGroup
	monitor *memberMonitor

	// term is this member's term as the metasrv leader, or nil.
	term atomic.Pointer[Leadership]
	// mu guards changed, which is closed and replaced each time this member takes over as leader.
	mu      sync.Mutex
	changed chan struct{}
}

// current returns this member's term as the metasrv leader, or false if it is not the leader or has
// not finished taking over.
func (ls *leaderState) current() (Leadership, bool) {
	if l := ls.term.Load(); l != nil {
		return *l, true
	}
	return Leadership{}, false
}

// awaitLeadership returns nil if this member is the metasrv leader, and an error otherwise. If the
// member was just elected, it first waits until the first entry of the term is applied.
func (ls *leaderState) awaitLeadership(ctx context.Context) error {
	if ls.term.Load() != nil {
		return nil
	}
	for {
		ls.mu.Lock()
		changed := ls.changed
		ls.mu.Unlock()
		if ls.term.Load() != nil {
			return nil
		}
		if ls.group.raft.State() != raft.Leader {
			return metasrv.ErrNotLeader.With("member %s is not the metasrv leader", ls.id)
		}
		if err := ls.monitor.checkQuorumDiskSpace(disk.LevelExhausted); err != nil { // don't wait: the takeover needs disk space too
			return err
		}
		select {
		case <-changed:
		case <-time.After(ls.timing.LeaderLease): // check again whether raft still treats this member as the leader
		case <-ctx.Done():
			return metasrv.ErrNotReady.With("member %s is taking over as metasrv leader", ls.id)
		}
	}
}

// beginTerm publishes l as the current leadership, and wakes the callers of awaitLeadership.
func (ls *leaderState) beginTerm(l Leadership) {
	ls.term.Store(&l)
	ls.mu.Lock()
	defer ls.mu.Unlock()
	close(ls.changed)
	ls.changed = make(chan struct{})
}

// isLeader reports whether this member has taken over as the metasrv leader.
func (ls *leaderState) isLeader() bool { return ls.term.Load() != nil }

// endTerm records that this member's term is over.
func (ls *leaderState) endTerm() { ls.term.Store(nil) }

// proposeEmptyEntry proposes an entry without commands. The returned channel receives the result.
func (ls *leaderState) proposeEmptyEntry() <-chan error {
	if err := ls.monitor.checkDiskSpaceForEntry(); err != nil {
		resp := make(chan error, 1)
		resp <- err
		return resp
	}
	entry := &storagepb.Entry{Version: ls.applied.Position().Version, Term: ls.group.raft.CurrentTerm()}
	return ls.life.futureResultChan(ls.group.raft.Apply(state.Encode(entry), ls.timing.Election))
}
