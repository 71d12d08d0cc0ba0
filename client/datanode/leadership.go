package datanode

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leadership runs the rules of package leader while a replica leads its region in one epoch. It
// adds the lock, the clock, the lease and the goroutines, and decides nothing.
type leadership struct {
	region  *region
	replica metasrv.ReplicaID
	epoch   uint64
	// ctx ends with the leadership.
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu        sync.Mutex
	core      *leader.Leader
	table     *metasrvpb.Table
	followers map[*leader.Follower]*Follower
	// changed is closed when requests may be able to continue. It is nil while none waits.
	changed chan struct{}
}

// newLeadership returns a leadership that needs applyConfig.
func newLeadership(g *region, s ReplicaState) *leadership {
	l := &leadership{region: g, replica: s.ID, epoch: s.Epoch, table: s.Table, followers: map[*leader.Follower]*Follower{}}
	l.ctx, l.cancel = context.WithCancelCause(g.m.ctx)
	l.step(func() {
		l.core = leader.New(leader.Start{
			Region: g.id, Replica: s.ID, Epoch: s.Epoch, Config: s.Config,
			LogEnd: leader.Position(s.LogEnd), SchemaVersion: s.schemaVersion(), Origin: g.origin(),
		})
	})
	return l
}

// now returns the time and the lease. l.mu is held, so they are no older than the core's state.
func (l *leadership) now() leader.Now {
	cfg := &l.region.m.cfg
	lease := cfg.Leases.Lease(l.region.id, l.epoch)
	return leader.Now{Time: time.Now(), Lease: leader.Lease{
		Granted: lease.Granted, Valid: lease.Valid, Required: lease.Required || cfg.RequireLease, Optional: lease.Optional && !cfg.RequireLease,
	}}
}

// step runs event under l.mu, and then does what the core asks for. Each event is a step.
func (l *leadership) step(event func()) {
	g, cfg := l.region, &l.region.m.cfg
	out := l.stepLocked(event)
	if change := out.Change; change != nil {
		cfg.Logger.Info("region asks for another in-sync set", "region_id", g.id, "replica_id", l.replica,
			"leader_epoch", l.epoch, "conf_version", change.GetConfVersion(), "in_sync", change.GetInSyncReplicaIds(), "fork", change.GetFork() != nil)
		cfg.Heartbeats.ChangeInSync(change)
	}
	if out.NewerEpoch != 0 {
		state := g.m.state(g.id)
		state.Epoch = out.NewerEpoch
		l.cancel(state.invalidRoute("a follower knows a newer region leader"))
		g.stopLeading(l.epoch + 1)
	}
	if out.Resign != nil {
		cfg.Logger.Error("the region leader lacks a write that it has sent; another replica is to lead the region",
			"region_id", g.id, "replica_id", l.replica, "error", out.Resign)
		g.resign(l.epoch, out.Resign)
	}
}

// stepLocked is the part of step that holds l.mu.
func (l *leadership) stepLocked(event func()) leader.Output {
	l.mu.Lock()
	defer l.mu.Unlock()
	event()
	out := l.core.TakeOutput()
	for _, f := range out.Removed {
		l.followers[f].cancel()
		delete(l.followers, f)
	}
	for _, f := range out.Added {
		l.followers[f] = startFollower(l, f)
	}
	for _, f := range out.Aborted {
		if follower := l.followers[f]; follower != nil { // a batch may outlast its follower
			follower.cancelBatches()
		}
	}
	for _, f := range out.Send {
		if follower := l.followers[f]; follower != nil && l.ctx.Err() == nil {
			follower.send()
		}
	}
	for _, f := range out.Lagging {
		l.region.m.pings.Watch(f.Peer())
		if l.followers[f].hasAdvanced() {
			f.Transfer(time.Now())
		}
	}
	if out.Verified {
		l.region.verified.Store(true)
	}
	if fork := out.Change.GetFork(); fork != nil {
		l.region.requestedFork.Store(fork.GetLeaderEpoch())
	}
	if out.Changed && l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
	return out
}

func (l *leadership) applyConfig(c *metasrvpb.RegionConfig) {
	l.step(func() { l.core.Configure(c, l.now()) })
}

// await polls r until it has succeeded or failed.
func (l *leadership) await(ctx context.Context, r *leader.Request) error {
	var deadline time.Time
	var timeout <-chan time.Time
	for {
		var changed <-chan struct{}
		var err error
		r.Canceled = ctx.Err() != nil
		l.step(func() { changed, err = l.poll(r) })
		if changed == nil {
			return err
		}
		if !r.Deadline.Equal(deadline) {
			deadline = r.Deadline
			timeout = time.After(time.Until(deadline))
		}
		select {
		case <-changed:
		case <-l.ctx.Done():
		case <-ctx.Done():
		case <-timeout:
		}
	}
}

// poll returns the result of r, or the channel to wait for. l.mu is held.
func (l *leadership) poll(r *leader.Request) (<-chan struct{}, error) {
	switch {
	case l.region.m.ctx.Err() != nil:
		return nil, metasrv.ErrNotReady.With("the datanode is stopping")
	case l.ctx.Err() != nil:
		return nil, context.Cause(l.ctx)
	}
	if err := l.core.Poll(r, l.now()); !errors.Is(err, leader.ErrPending) {
		return nil, err
	}
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed, nil
}

// checkRoute returns the refusal of a rule as an InvalidRouteError.
func (l *leadership) checkRoute(rule func(*leader.Leader) error) (err error) {
	l.step(func() { err = rule(l.core) })
	if err != nil {
		return l.region.m.state(l.region.id).invalidRoute(err.Error())
	}
	return nil
}

// tick lets the core change the in-sync set. All leaderships of a tick share budget.
func (l *leadership) tick(elapsed time.Duration, budget *leader.Budget) {
	m := l.region.m
	advice := m.advice()
	var stalled bool
	l.step(func() { stalled = l.core.Tick(elapsed, advice) })
	// A leader with a failing disk keeps its followers in the set, so that they can take over.
	mayShrink := stalled && m.conditionOf(m.cfg.Store.ProbeDisk()) != diskFails
	l.step(func() {
		if l.ctx.Err() == nil {
			l.core.Reconcile(l.now(), mayShrink, budget)
		}
	})
}

// HandleInSyncResult implements client.HeartbeatConfig.OnInSyncResult.
func (m *Manager) HandleInSyncResult(result *metasrvpb.InSyncResult) {
	id := metasrv.RegionID(result.GetRegionId())
	l := m.region(id).leading.Load()
	if l == nil {
		return
	}
	if result.GetRefused() != "" {
		m.cfg.Logger.Warn("another in-sync set was refused", "region_id", id, "replica_id", l.replica, "reason", result.GetRefused())
	}
	var config *metasrvpb.RegionConfig
	l.step(func() { config = l.core.ReceiveResult(result, l.now()) })
	if config == nil {
		return
	}
	m.spawn(func() {
		err := m.withStorage(m.ctx, id, func(_ *region, state ReplicaState) error {
			if !state.Leads() || state.Epoch != l.epoch || state.ConfVersion >= config.GetConfVersion() {
				return nil
			}
			return m.storeAssignment(m.ctx, state, assignmentIn(config, l.replica))
		})
		if err != nil && m.ctx.Err() == nil {
			m.cfg.Logger.Warn("configuration of a region was not stored, metasrv will name it again", "region_id", id, "replica_id", l.replica, "error", err)
		}
		m.cfg.Heartbeats.Beat()
	})
}
