package datanode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
)

// promotionTimeout is how long a request waits for the first lease of its epoch. Frontends may
// learn of an election before the new leader does.
const promotionTimeout = 500 * time.Millisecond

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
	return l, l.checkRoute((*leader.Leader).Admit)
}

// CheckWrite returns the error with which Write would refuse route at once. Use it before queueing
// a write.
func (m *Manager) CheckWrite(ctx context.Context, route *Route) error {
	_, _, err := m.admitWrite(ctx, route)
	return err
}

// admitWrite returns the leadership for a write, and what the write must wait for.
func (m *Manager) admitWrite(ctx context.Context, route *Route) (l *leadership, r *leader.Request, err error) {
	if l, err = m.leadershipFor(ctx, route); err != nil {
		return nil, nil, err
	}
	if err := m.cfg.Store.LastDiskError(); err != nil {
		return nil, nil, fmt.Errorf("region %s: %w", l.region.id, err)
	}
	l.step(func() { r, err = l.core.BeforeAppend(l.now()) })
	return l, r, err
}

// Write is like Node.Write. It first waits for earlier writes or for room in the pipeline, so that
// a stalled follower doesn't let the log grow.
func (m *Manager) Write(ctx context.Context, route *Route, store func(Append) error) error {
	l, admission, err := m.admitWrite(ctx, route)
	if err != nil {
		return err
	}
	if err := l.await(ctx, admission); err != nil {
		return err
	}
	a := Append{Epoch: l.epoch, Committed: admission.Committed, Replicated: admission.Replicated}
	var replication *leader.Request
	var storeErr error
	err = m.withStorage(ctx, l.region.id, func(g *region, before ReplicaState) error {
		began := time.Now() // the followers may wait as long for their slots
		defer awaitWriteSlot(l.ctx, m.leaderSlots)()
		if l.ctx.Err() != nil || before.Epoch != l.epoch || !before.Leads() {
			return before.invalidRoute("the replica on this datanode has stopped leading the region")
		}
		if err := before.checkSchema(route.GetSchemaVersion()); err != nil {
			return err
		}
		if err := l.checkRoute((*leader.Leader).CheckAppend); err != nil {
			return err
		}
		g.writing = l
		storeErr = m.storeWrite(g, before, true, func() error { return store(a) })
		g.writing = nil
		m.recordError(l.region.id, storeErr)
		end := m.state(l.region.id).LogEnd
		write := leader.Write{LogEnd: end.Seq, Empty: end == before.LogEnd, Err: storeErr, Took: time.Since(began)}
		if storeErr == nil && !write.Empty && (end.Epoch != l.epoch || end.Seq <= before.LogEnd.Seq) {
			return metasrv.ErrInternal.With("region %s: a write in epoch %d has moved LogEnd from %v to %v", l.region.id, l.epoch, before.LogEnd, end)
		}
		l.step(func() { replication = l.core.Append(write) })
		return nil
	})
	if err != nil {
		return err
	}
	if err := l.await(ctx, replication); err != nil {
		if storeErr != nil && errors.Is(l.region.checkNotResigned(l.epoch), storeErr) {
			return storeErr // it has ended the leadership
		}
		return err
	}
	return storeErr // a refusal, such as "exists", is a read
}

// Follow is like Node.Follow.
func (m *Manager) Follow(ctx context.Context, route *Route, store func() error) (ack *Ack, err error) {
	epoch := route.GetLeaderEpoch()
	err = m.withStorage(ctx, metasrv.RegionID(route.GetRegionId()), func(g *region, before ReplicaState) error {
		state, err := m.checkAddressee(ctx, route)
		if err != nil {
			return err
		}
		if err := g.checkLeader(state, route); err != nil {
			return err
		}
		if epoch > state.Epoch {
			if err := g.followEpoch(ctx, state, epoch); err != nil {
				return err
			}
		}
		if err := g.followSchema(ctx, route); err != nil {
			return err
		}
		if err := g.checkSpaceToFollow(route); err != nil {
			return err
		}
		forks := slices.Concat(route.GetForks(), before.Config.GetForks()) // a leader of an earlier release sends none
		if err := g.saveRollback(before, forks); err != nil {
			return err
		}
		g.followed = leader.Followed{Epoch: epoch, Forks: forks}
		defer awaitWriteSlot(ctx, m.followerSlots)()
		if err := m.storeWrite(g, before, route.GetAwaited(), store); err != nil {
			return err
		}
		stored := m.state(g.id)
		g.verified.Store(leader.VerifiedByFollowing(g.verified.Load(), route, stored.LogEnd.Seq))
		if stored.LogEnd.Seq >= route.GetLogSequence() {
			g.reached.Store(true)
		}
		ack = &Ack{LogEpoch: stored.LogEnd.Epoch, LogSequence: stored.LogEnd.Seq, SchemaVersion: stored.schemaVersion(), Incarnation: m.cfg.Heartbeats.Incarnation()}
		ack.AcceptsPipelining = m.pipelines
		if m.stages {
			ack.StageToken = g.staging.Token()
		}
		return nil
	})
	return ack, err
}

// checkLeader returns nil if the replica may follow the sender of route. g.storage is held.
func (g *region) checkLeader(state ReplicaState, route *Route) error {
	end := leader.Position(state.LogEnd)
	switch err := g.m.checkReplica(state, route); {
	case err != nil:
		return err
	case state.isFilling():
		return metasrv.ErrNotReady.With("region %s: the replica has not heard from metasrv yet that the region is in use", g.id)
	case !leader.MayFollow(route, state.Epoch, state.Role):
		return state.invalidRoute(fmt.Sprintf("the replica doesn't follow a leader of epoch %d", route.GetLeaderEpoch()))
	case !leader.IsForProcess(route, g.m.cfg.Heartbeats.Incarnation()):
		return metasrv.ErrNotReady.With("region %s: the pipelined request is for another process of this datanode", g.id)
	case leader.Contradicts(route, end):
		return state.lostWrite("the region leader's data folder is an older copy", end.Seq)
	}
	if lost := g.staging.Follow(route, state.Epoch, end); lost != 0 {
		return state.lostWrite("the region leader has lost power during a write, or its data folder is an older copy", lost)
	}
	return nil
}

// lostWrite returns the refusal that makes a region leader resign.
func (s ReplicaState) lostWrite(cause string, seq uint64) error {
	message := fmt.Sprintf("%s: it lacks its own write %d, which replica %s has", cause, seq, s.ID)
	return &InvalidRouteError{Message: message, Region: s.Region, Replica: s.ID, LeaderEpoch: s.Epoch, LostSequence: seq}
}

// followEpoch stores a newer epoch that a region leader has named. g.storage is held.
func (g *region) followEpoch(ctx context.Context, state ReplicaState, epoch uint64) error {
	g.stopLeading(epoch)
	a := state.Assignment
	a.Epoch = epoch
	a.Demoted = false
	if a.Role == leaderRole {
		a.Role = followerRole
	}
	return g.m.storeAssignment(ctx, state, a)
}
