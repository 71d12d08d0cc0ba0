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
	// epochStartSeq is the sequence number of the last write before this epoch.
	epochStartSeq uint64
	ctx           context.Context
	stop          context.CancelFunc

	mu sync.Mutex
	// changed is closed and replaced when one of the fields below changes.
	changed chan struct{}
	config  *metasrvpb.RegionConfig
	// followers maps replica ids to the region's other replicas.
	followers map[uint64]*follower
	// last is the sequence number of the last write stored locally. committed is the highest
	// sequence number that all in-sync and joining followers have stored too. Only committed writes
	// are acknowledged.
	last, committed uint64
	// inheritedSeq is the sequence number at which the local log ended when this leadership began.
	inheritedSeq uint64
	// recentWrites caches the latest batch of writes for replication. recentStoreTime is how long
	// storing that batch took locally.
	recentWrites    *store.AppendResult
	recentStoreTime time.Duration
	// pendingChange is the in-sync set change that awaits metasrv's response, or nil.
	pendingChange *metasrvpb.InSyncChange
	// inSyncKnown is true once metasrv has granted this leader a lease or sent it the
	// configuration. Until then the stored in-sync set may be stale, because a change may have been
	// pending before a restart.
	inSyncKnown bool
	// awaitingLogEnds is true from a restart of the leader until all required followers have
	// reported their last log position.
	awaitingLogEnds bool
	// stepDownErr is why the leader stepped down, or nil while it still leads.
	stepDownErr error
}

func newLeadership(g *region, s store.State) *leadership {
	l := &leadership{
		region: g, epoch: s.LeaderEpoch, epochStartSeq: s.EpochStart, changed: make(chan struct{}), followers: map[uint64]*follower{},
		config: &metasrvpb.RegionConfig{}, last: s.StoredSeq, committed: s.Committed, inheritedSeq: s.StoredSeq,
	}
	l.ctx, l.stop = context.WithCancel(g.service.ctx)
	return l
}

// stepDown ends the leadership. It fails in-flight writes with err, and unpins the log records kept
// for followers. The caller must hold region.mu, so that stepDown can't remove a pin set by the
// next leadership.
func (l *leadership) stepDown(err error) {
	l.stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stepDownErr == nil {
		l.stepDownErr = err
		l.region.replica.PinLogFrom(0)
	}
	l.notifyChanged()
}

// markInSyncSetKnown records that metasrv has confirmed the in-sync set.
func (l *leadership) markInSyncSetKnown() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inSyncKnown = true
}

// hasLease reports whether the leader holds a valid lease for its epoch. If so, it also marks the
// in-sync set as known.
func (l *leadership) hasLease() bool {
	w, err := l.region.service.keeper.BeginWrite(l.region.replica.Region())
	if err != nil || w.Epoch() != l.epoch {
		return false
	}
	l.markInSyncSetKnown()
	return true
}

// notifyChanged wakes all goroutines waiting on l.changed. The caller must hold l.mu.
func (l *leadership) notifyChanged() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// applyConfig applies c unless it is stale. It starts and stops replication to followers, and
// updates the in-sync set.
func (l *leadership) applyConfig(c *metasrvpb.RegionConfig) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stepDownErr != nil || c.GetConfVersion() < l.config.GetConfVersion() {
		return
	}
	l.config = c
	// Clear the pending in-sync change if c has a newer conf version, because metasrv has either
	// applied the change or never will.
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
	l.pinLogForFollowers()
	l.advanceCommitted()
	l.notifyChanged()
}

// advanceCommitted advances l.committed to the last write that all required followers have stored.
// The caller must hold l.mu.
func (l *leadership) advanceCommitted() {
	lowest := l.last
	for _, f := range l.followers {
		if f.isRequiredForAck() {
			lowest = min(lowest, f.matchSeq)
		}
	}
	l.committed = max(l.committed, lowest)
}

// mustRetainLog reports whether the log must be kept for followers.
func (l *leadership) mustRetainLog() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.followers) > 0
}

func (l *leadership) committedSeq() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.committed
}

// acknowledgedSeq returns the sequence number of the last write that may have been acknowledged. It
// includes all writes from before this leadership, because an earlier leader may have acknowledged
// them.
func (l *leadership) acknowledgedSeq() uint64 { return max(l.committedSeq(), l.inheritedSeq) }

// publishStoredWrites publishes locally stored writes for replication, and records how long storing
// took. It returns the sequence number of the last write.
func (l *leadership) publishStoredWrites(out *store.AppendResult, took time.Duration) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := out.Previous.Seq + uint64(len(out.Records))
	if last > l.last {
		l.last, l.recentWrites, l.recentStoreTime = last, out, took
		l.advanceCommitted()
		l.notifyChanged()
	}
	return last
}

// awaitCommitted waits until all required followers have stored the log up to seq. It fails on
// timeout or if the leader steps down.
func (l *leadership) awaitCommitted(ctx context.Context, seq uint64, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		l.mu.Lock()
		endErr, done, changed := l.stepDownErr, l.committed >= seq, l.changed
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
			return l.laggingFollowersError(seq)
		}
	}
}

// laggingFollowersError returns an error that lists the required followers that have not stored
// write seq.
func (l *leadership) laggingFollowersError(seq uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var late []string
	for id, f := range l.followers {
		if !f.isRequiredForAck() || f.matchSeq >= seq {
			continue
		}
		cause := "it doesn't respond"
		if f.err != nil {
			cause = f.err.Error()
		}
		late = append(late, fmt.Sprintf("follower replica %d on node %d at %s: %s", id, f.peer.GetId(), f.peer.GetAddr(), cause))
	}
	return statusErrorWithReason(status.Newf(codes.Unavailable, "region %s: %s", l.region.replica.Region(), strings.Join(late, "; ")), "FOLLOWER_FAILED")
}

// followerStates returns each follower's replication progress, for the heartbeat.
func (l *leadership) followerStates() []*metasrvpb.ReplicaState {
	l.mu.Lock()
	defer l.mu.Unlock()
	var list []*metasrvpb.ReplicaState
	for _, r := range l.config.GetReplicas() {
		f := l.followers[r.GetReplicaId()]
		if f == nil {
			continue
		}
		state := &metasrvpb.ReplicaState{
			ReplicaId: f.id, LogEpoch: f.matchPosition.Epoch, LogSequence: f.matchPosition.Seq,
			CaughtUp: f.isCaughtUp(),
		}
		if f.err != nil {
			state.Error = f.err.Error()
		}
		list = append(list, state)
	}
	return list
}
