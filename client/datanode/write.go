package datanode

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
)

const (
	// promotionTimeout is how long a request waits for the first lease of its epoch. Frontends may
	// learn of an election before the new leader does.
	promotionTimeout = 500 * time.Millisecond
	// replicationTimeout is how long a write waits for followers, without the grace period.
	replicationTimeout = 4 * time.Second
	// A follower may take slowdownFactor times as long for a write as the leader, up to
	// maxGracePeriod.
	slowdownFactor = 3
	maxGracePeriod = 10 * time.Second
)

// Append describes the entries that the callback of Manager.Write adds.
type Append struct {
	// Epoch is the epoch of the new entries.
	Epoch uint64
	// Committed is the entry up to which all in-sync replicas have the log.
	Committed uint64
	// Replicated is true if the region has other replicas.
	Replicated bool
}

// leadershipFor returns the leadership that route names.
func (m *Manager) leadershipFor(ctx context.Context, route *Route) (*leadership, error) {
	state, err := m.checkAddressee(ctx, route)
	if err != nil {
		return nil, err
	}
	m.health.update(func() { m.health.requestedAt = time.Now() })
	err = m.checkReplica(state, route)
	if err == nil {
		err = m.awaitSchema(ctx, state, route.GetSchemaVersion())
	}
	if err != nil {
		return nil, err
	}
	epoch := route.GetLeaderEpoch()
	lease := m.cfg.Leases.Lease(state.Region, epoch)
	if epoch > state.Epoch || epoch == state.Epoch && state.Leads() && !lease.Granted {
		ctx, cancel := context.WithTimeout(ctx, promotionTimeout)
		defer cancel()
		_ = m.cfg.Leases.AwaitFirstLease(ctx, state.Region, epoch) // the caller checks the lease
		state, lease = m.state(state.Region), m.cfg.Leases.Lease(state.Region, epoch)
	}
	if epoch != state.Epoch {
		return nil, state.invalidRoute("the replica is at another leader_epoch")
	}
	l := m.region(state.Region).leading.Load()
	if l == nil || l.epoch != epoch || !lease.Leads {
		return nil, state.invalidRoute("the replica on this datanode is no region leader")
	}
	return l, l.checkNotSealed()
}

// CheckWrite returns the error with which Write would refuse route at once. Use it before queueing
// a write.
func (m *Manager) CheckWrite(ctx context.Context, route *Route) error {
	_, _, err := m.admitWrite(ctx, route)
	return err
}

// admitWrite returns the leadership for a write, and the end of its log.
func (m *Manager) admitWrite(ctx context.Context, route *Route) (l *leadership, last uint64, err error) {
	if l, err = m.leadershipFor(ctx, route); err != nil {
		return nil, 0, err
	}
	if err := m.cfg.Store.LastDiskError(); err != nil {
		return nil, 0, fmt.Errorf("region %s: %w", l.region.id, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l, l.last, cmp.Or(l.checkMinInSync(), l.checkLease(l.refresh(), true))
}

// Write is like Node.Write. It first waits for earlier writes, so that a stalled follower doesn't
// let the log grow.
func (m *Manager) Write(ctx context.Context, route *Route, store func(Append) error) error {
	l, last, err := m.admitWrite(ctx, route)
	if err != nil {
		return err
	}
	hasLast, a := func(f *Follower) bool { return f.compared && f.hasSchema() && f.match.Seq >= last }, Append{Epoch: l.epoch}
	err = l.await(ctx, replicationTimeout, hasLast, func(lease client.LeaseStatus) error {
		a.Committed, a.Replicated = l.committed, len(l.followers) > 0
		return cmp.Or(l.checkMinInSync(), l.checkLease(lease, true))
	})
	if err != nil {
		return err
	}
	if err := l.awaitVerified(ctx); err != nil {
		return err
	}
	var grace time.Duration
	var grown bool
	var storeErr error
	err = m.withStorage(ctx, l.region.id, func(_ *region, before ReplicaState) error {
		began := time.Now() // the followers may wait as long for their slots
		defer awaitWriteSlot(l.ctx, m.leaderSlots)()
		if l.ctx.Err() != nil || before.Epoch != l.epoch || !before.Leads() {
			return before.invalidRoute("the replica on this datanode has stopped leading the region")
		}
		if err := before.checkSchema(route.GetSchemaVersion()); err != nil {
			return err
		}
		if err := l.checkNotSealed(); err != nil { // the reported end of the log must be final
			return err
		}
		storeErr = m.storeWrite(before, true, func() error { return store(a) })
		m.recordError(l.region.id, storeErr)
		end := m.state(l.region.id).LogEnd
		last, grown, grace = end.Seq, end != before.LogEnd, min(slowdownFactor*time.Since(began), maxGracePeriod)
		if storeErr == nil && grown && (end.Epoch != l.epoch || end.Seq <= before.LogEnd.Seq) {
			return metasrv.ErrInternal.With("region %s: a write in epoch %d has moved LogEnd from %v to %v", l.region.id, l.epoch, before.LogEnd, end)
		}
		l.publish(last, grace)
		return nil
	})
	if err == nil && !grown {
		err = l.confirm(ctx) // no follower takes part in this write
	}
	if err != nil {
		return err
	}
	return l.await(ctx, replicationTimeout+grace, hasLast, func(lease client.LeaseStatus) error {
		if l.checkLease(lease, true) != nil {
			return metasrv.ErrOutcomeUnknown.With("the lease of region %s in epoch %d ended before the write was complete", l.region.id, l.epoch)
		}
		if err := l.checkMinInSync(); err != nil {
			return metasrv.ErrOutcomeUnknown.With("a follower failed during the write: %v", err)
		}
		return storeErr // a refusal, such as "exists", is a read
	})
}

// publish has the log sent to the followers, up to last.
func (l *leadership) publish(last uint64, grace time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last > l.last {
		l.last, l.gracePeriod = last, grace
		for _, f := range l.followers {
			f.signal()
		}
	}
}

// Follow is like Node.Follow.
func (m *Manager) Follow(ctx context.Context, route *Route, store func() error) (ack *Ack, err error) {
	epoch := route.GetLeaderEpoch()
	err = m.withStorage(ctx, metasrv.RegionID(route.GetRegionId()), func(g *region, before ReplicaState) error {
		state, err := m.checkAddressee(ctx, route)
		if err != nil {
			return err
		}
		switch err := m.checkReplica(state, route); {
		case err != nil:
			return err
		case state.isFilling():
			return metasrv.ErrNotReady.With("region %s: the replica has not heard from metasrv yet that the region is in use", g.id)
		case epoch < state.Epoch || epoch == state.Epoch && state.Role == leaderRole:
			return state.invalidRoute(fmt.Sprintf("the replica doesn't follow a leader of epoch %d", epoch))
		case epoch > state.Epoch:
			g.stopLeading(epoch)
			if state.Epoch, state.Demoted = epoch, false; state.Role == leaderRole {
				state.Role = followerRole
			}
			if err := m.storeAssignment(ctx, state, state.Assignment); err != nil {
				return err
			}
		}
		if err := g.followSchema(ctx, route); err != nil {
			return err
		}
		if err := g.checkSpaceToFollow(route); err != nil {
			return err
		}
		// A leader of an earlier release sends no forks.
		if err := g.saveRollback(before, slices.Concat(route.GetForks(), before.Config.GetForks())); err != nil {
			return err
		}
		g.followedEpoch = epoch
		defer awaitWriteSlot(ctx, m.followerSlots)()
		if err := m.storeWrite(before, route.GetAwaited(), store); err != nil {
			return err
		}
		stored := m.state(g.id)
		g.noteFollowed(route, stored.LogEnd)
		if stored.LogEnd.Seq >= route.GetLogSequence() {
			g.reached.Store(true)
		}
		ack = &Ack{LogEpoch: stored.LogEnd.Epoch, LogSequence: stored.LogEnd.Seq, SchemaVersion: stored.schemaVersion(), Incarnation: m.cfg.Heartbeats.Incarnation()}
		return nil
	})
	return ack, err
}
