package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leadership is the state of a replica while it leads its region in one epoch.
type leadership struct {
	region  *region
	replica metasrv.ReplicaID
	epoch   uint64
	// inherited is the end of the log when the leadership began. An earlier leader may have
	// acknowledged all of it.
	inherited Position
	// verified is closed once the leader may store writes.
	verified chan struct{}
	// ctx ends with the leadership.
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu sync.Mutex
	// changed is closed and replaced when requests may be able to continue.
	changed   chan struct{}
	config    *metasrvpb.RegionConfig
	table     *metasrvpb.Table
	followers map[uint64]*Follower
	// last is the end of the local log. All required followers have it up to committed.
	last, committed uint64
	// gracePeriod is the extra time that followers get, because the latest write was slow here too.
	gracePeriod time.Duration
	// pendingChange is the change of the in-sync set whose outcome is unknown, or nil.
	// leasedAtRequest is false if it was requested before the first lease.
	pendingChange   *metasrvpb.InSyncChange
	leasedAtRequest bool
	requestedAt     time.Time
}

func newLeadership(g *region, s ReplicaState) *leadership {
	l := &leadership{
		region: g, replica: s.ID, epoch: s.Epoch, inherited: s.LogEnd, last: s.LogEnd.Seq, verified: make(chan struct{}),
		changed: make(chan struct{}), followers: map[uint64]*Follower{}, table: s.Table,
	}
	l.ctx, l.cancel = context.WithCancelCause(g.m.ctx)
	if g.startsVerified(s.Config) {
		l.markVerified()
	}
	return l
}

// applyConfig starts and stops followers, and updates the in-sync set, unless c is outdated.
func (l *leadership) applyConfig(c *metasrvpb.RegionConfig) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.GetConfVersion() < l.config.GetConfVersion() {
		return
	}
	// A repeated configuration must not end a join, or a busy region might never complete one.
	newer := c.GetConfVersion() > l.config.GetConfVersion()
	l.config = c
	if newer {
		l.pendingChange = nil // metasrv has applied the change, or never will
	}
	for id, f := range l.followers {
		if replicaIn(c, id) == nil {
			f.cancel()
			delete(l.followers, id)
		}
	}
	for _, r := range c.GetReplicas() {
		if id := r.GetReplicaId(); id != uint64(l.replica) {
			if l.followers[id] == nil {
				l.followers[id] = startFollower(l, id)
			}
			l.followers[id].configure(r, newer)
		}
	}
	l.notify()
}

// notify wakes the waiting requests. l.mu is held.
func (l *leadership) notify() {
	l.refresh()
	close(l.changed)
	l.changed = make(chan struct{})
}

// refresh returns the status of the lease, and updates what depends on it. l.mu is held.
func (l *leadership) refresh() client.LeaseStatus {
	lease, stored := l.region.m.cfg.Leases.Lease(l.region.id, l.epoch), l.last
	if l.region.m.cfg.RequireLease {
		lease.Required, lease.Optional = true, false
	}
	for _, f := range l.followers {
		if lease.Valid {
			f.trustedIncarnation = f.incarnation
		}
		if f.required() {
			stored = min(stored, f.match.Seq)
		}
	}
	if lease.Granted { // before that, the stored in-sync set may be too small
		l.committed = max(l.committed, stored)
		l.verifyByComparison()
	}
	return lease
}

// lastAcknowledged returns the last entry that this or an earlier leader may have acknowledged.
func (l *leadership) lastAcknowledged() Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.committed > l.inherited.Seq {
		return Position{l.epoch, l.committed}
	}
	return l.inherited
}

// checkLease returns nil if the leader has a lease, or may serve without one. See
// heartbeat/LEASE_FREE.md. l.mu is held.
func (l *leadership) checkLease(lease client.LeaseStatus, write bool) error {
	if lease.Valid {
		return nil
	}
	refuse := func(why string) error {
		return metasrv.ErrNoLease.With("this node leads region %s in epoch %d, but has no lease from metasrv at the moment%s", l.region.id, l.epoch, why)
	}
	switch {
	case lease.Required:
		return refuse(", which the table or the datanode requires")
	case !lease.Granted, write && !lease.Optional:
		return refuse("")
	}
	for _, f := range l.followers {
		if f.required() && (f.incarnation != f.trustedIncarnation || write && f.incarnation == 0) {
			return refuse(fmt.Sprintf(", and node %d has restarted since, or runs an earlier release", f.config.GetPeer().GetId()))
		}
	}
	return nil
}

// await waits until done is true for all required followers. It then returns the result of finish,
// which runs under l.mu, as done does.
func (l *leadership) await(ctx context.Context, timeout time.Duration, done func(*Follower) bool, finish func(client.LeaseStatus) error) error {
	var deadline <-chan time.Time
	l.mu.Lock()
	defer l.mu.Unlock()
	for expired := false; ; {
		waits := false
		for _, f := range l.followers {
			waits = f.required() && !done(f) || waits
		}
		switch {
		case l.region.m.ctx.Err() != nil:
			return metasrv.ErrNotReady.With("the datanode is stopping")
		case l.ctx.Err() != nil:
			return context.Cause(l.ctx)
		case !waits:
			return finish(l.refresh())
		case expired || ctx.Err() != nil:
			return l.followersError(done)
		case deadline == nil:
			deadline = time.After(timeout)
		}
		changed := l.changed
		l.mu.Unlock()
		select {
		case <-changed:
		case <-l.ctx.Done():
		case <-ctx.Done():
		case <-deadline:
			expired = true
		}
		l.mu.Lock()
	}
}

// followersError names the required followers that are not done. l.mu is held.
func (l *leadership) followersError(done func(*Follower) bool) error {
	var late []string
	for id, f := range l.followers {
		if peer := f.config.GetPeer(); f.required() && !done(f) {
			cause := cmp.Or(f.err, errors.New("it doesn't respond"))
			late = append(late, fmt.Sprintf("follower replica %d on node %d at %s: %v", id, peer.GetId(), peer.GetAddr(), cause))
		}
	}
	slices.Sort(late)
	if !l.refresh().Valid {
		late = append(late, "this node has no lease, and only metasrv can take a follower out of the in-sync set")
	}
	return ErrFollowerFailed.With("region %s: %s", l.region.id, strings.Join(late, "; "))
}
