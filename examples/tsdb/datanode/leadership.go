package datanode

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leadership is the state of a replica while it leads its region in one epoch. It tracks how much
// of the log each follower has, and which followers must store a write before it is acknowledged.
//
// Log positions are sequence numbers of writes.
type leadership struct {
	region *region
	epoch  uint64
	// start is the last log position before the epoch.
	start uint64
	ctx   context.Context
	stop  context.CancelFunc

	mu sync.Mutex
	// changed is closed and replaced when one of the fields below changes.
	changed chan struct{}
	config  *metasrvpb.RegionConfig
	// followers has the other replicas by replica id.
	followers map[uint64]*follower
	// last is the last log position that is stored here. committed is the last log position that
	// all required replicas have stored. Only writes up to committed are acknowledged.
	last, committed uint64
	// inherited is the last log position that was stored here when the leadership began.
	inherited uint64
	// recent has the last stored writes, still in memory. took is how long it took to store them
	// here.
	recent *store.Appended
	took   time.Duration
	// pendingChange is the requested change of the in-sync set. It is nil if no outcome is pending.
	pendingChange *metasrvpb.InSyncChange
	// inSyncKnown means that metasrv has granted a lease to this leadership, or has sent it the
	// configuration. Before that, the in-sync set is unknown, because an earlier process may have
	// asked metasrv to add a replica.
	inSyncKnown bool
	// resumed means that an earlier process began the leadership, and some required followers have
	// not reported yet where their logs end.
	resumed bool
	// endErr is the reason for the end of the leadership. It is nil while the leadership lasts.
	endErr error
}

func newLeadership(g *region, s store.State) *leadership {
	l := &leadership{
		region: g, epoch: s.LeaderEpoch, start: s.EpochStart, changed: make(chan struct{}), followers: map[uint64]*follower{},
		config: &metasrvpb.RegionConfig{}, last: s.StoredSeq, committed: s.Committed, inherited: s.StoredSeq,
	}
	l.ctx, l.stop = context.WithCancel(g.service.ctx)
	return l
}

// end ends the leadership. Writes in progress fail with err, and the log is no longer kept for
// followers. The region's mu is held, because the next leadership of the replica may hold the log
// again.
func (l *leadership) end(err error) {
	l.stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.endErr == nil {
		l.endErr = err
		l.region.replica.Hold(0)
	}
	l.broadcast()
}

// markInSyncKnown records that metasrv has confirmed the in-sync set.
func (l *leadership) markInSyncKnown() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inSyncKnown = true
}

// leased reports whether a lease covers the leadership now.
func (l *leadership) leased() bool {
	w, err := l.region.service.keeper.BeginWrite(l.region.replica.Region())
	if err != nil || w.Epoch() != l.epoch {
		return false
	}
	l.markInSyncKnown()
	return true
}

// broadcast wakes all goroutines that wait for a change. l.mu is held.
func (l *leadership) broadcast() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// configure applies a configuration of the region, which has the replicas and the in-sync set.
func (l *leadership) configure(c *metasrvpb.RegionConfig) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.endErr != nil || c.GetConfVersion() < l.config.GetConfVersion() {
		return
	}
	l.config = c
	// A newer configuration settles the pending change. metasrv has either made the change or will
	// never make it.
	known := l.pendingChange != nil && c.GetConfVersion() > l.pendingChange.GetConfVersion()
	if known {
		l.pendingChange = nil
	}
	own := uint64(l.region.replica.ID())
	current := map[uint64]bool{}
	for _, r := range c.GetReplicas() {
		if r.GetReplicaId() == own {
			continue
		}
		current[r.GetReplicaId()] = true
		f := l.followers[r.GetReplicaId()]
		if f == nil {
			f = newFollower(l, r.GetReplicaId())
			l.followers[r.GetReplicaId()] = f
			f.start()
		}
		f.peer, f.inSync, f.joining = r.GetPeer(), r.GetInSync(), f.joining && !known
	}
	for id, f := range l.followers {
		if !current[id] {
			f.stop()
			delete(l.followers, id)
		}
	}
	l.retainLog()
	l.commit()
	l.broadcast()
}

// commit advances committed to the last log position that all required replicas have. l.mu is held.
func (l *leadership) commit() {
	lowest := l.last
	for _, f := range l.followers {
		if f.required() {
			lowest = min(lowest, f.confirmed)
		}
	}
	l.committed = max(l.committed, lowest)
}

// retainsLog reports whether the log must be kept for followers.
func (l *leadership) retainsLog() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.followers) > 0
}

func (l *leadership) committedSeq() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.committed
}

// acknowledgedSeq returns the last log position that may have been acknowledged. It includes all
// writes from before the leadership, because their outcome is unknown.
func (l *leadership) acknowledgedSeq() uint64 { return max(l.committedSeq(), l.inherited) }

// recordStored records that writes were stored here, and how long it took. It returns the last log
// position of these writes.
func (l *leadership) recordStored(out *store.Appended, took time.Duration) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := out.Previous.Seq + uint64(len(out.Records))
	if last > l.last {
		l.last, l.recent, l.took = last, out, took
		l.commit()
		l.broadcast()
	}
	return last
}

// await waits until all required replicas have stored the log up to seq, or until limit has passed.
func (l *leadership) await(ctx context.Context, seq uint64, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		l.mu.Lock()
		endErr, done, changed := l.endErr, l.committed >= seq, l.changed
		l.mu.Unlock()
		switch {
		case endErr != nil:
			return endErr
		case done:
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return l.laggingError(seq)
		}
	}
}

// laggingError returns an error that names the replicas that a write waits for.
func (l *leadership) laggingError(seq uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var late []string
	for id, f := range l.followers {
		if !f.required() || f.confirmed >= seq {
			continue
		}
		why := "it doesn't respond"
		if f.err != nil {
			why = f.err.Error()
		}
		late = append(late, fmt.Sprintf("follower replica %d on node %d at %s: %s", id, f.peer.GetId(), f.peer.GetAddr(), why))
	}
	return withReason(status.Newf(codes.Unavailable, "region %s: %s", l.region.replica.Region(), strings.Join(late, "; ")), "FOLLOWER_FAILED")
}

// states returns the states of the followers for the heartbeat.
func (l *leadership) states() []*metasrvpb.ReplicaState {
	l.mu.Lock()
	defer l.mu.Unlock()
	var list []*metasrvpb.ReplicaState
	for _, r := range l.config.GetReplicas() {
		f := l.followers[r.GetReplicaId()]
		if f == nil {
			continue
		}
		state := &metasrvpb.ReplicaState{
			ReplicaId: f.id, LogEpoch: f.position.Epoch, LogSequence: f.position.Seq,
			CaughtUp: f.isComplete(),
		}
		if f.err != nil {
			state.Error = f.err.Error()
		}
		list = append(list, state)
	}
	return list
}
