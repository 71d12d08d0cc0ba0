package server

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/heap"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/autoadmin"
	"github.com/metasrv/metasrv/scheduler/capacity"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/creation"
	"github.com/metasrv/metasrv/scheduler/failover"
	"github.com/metasrv/metasrv/scheduler/groups"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/locks"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/pause"
	"github.com/metasrv/metasrv/scheduler/registrations"
	"github.com/metasrv/metasrv/scheduler/restore"
)

// term is one term of this member as the metasrv leader. It has the loops that services ask.
type term struct {
	*control.Term
	creations *creation.Loop
	failover  *failover.Loop
	moves     *moves.Loop
	restore   *restore.Loop
	locks     *locks.Loop
	history   *history.Loop
	capacity  *capacity.Loop
	scheduler schedulerLoop
	// observation is the observation for the latest list of regions. The next pages of the list
	// reuse it.
	observation atomic.Pointer[observed.Cluster]
	// progress is how the running procedures get on, or nil until it is known.
	progress atomic.Pointer[progress]
	// violations is nil until they are known.
	violations atomic.Pointer[violations]
	// risks is nil until they are known.
	risks atomic.Pointer[observed.Risks]
}

// tracker returns the heartbeat tracker, or nil if this member is not the metasrv leader.
func (s *services) tracker() *heartbeat.Tracker {
	if t := s.term.Load(); t != nil {
		return t.Tracker
	}
	return nil
}

// control returns the present term, or nil if this member is not the metasrv leader.
func (s *services) control() *control.Term {
	if t := s.term.Load(); t != nil {
		return t.Term
	}
	return nil
}

// pausedWhy returns why no region is given to another node, or "" if nothing prevents it. Only the
// metasrv leader knows whether too many nodes are silent at once.
func (s *services) pausedWhy(view state.View) string { return s.control().Paused(view) }

// duties runs the loops of the metasrv leader.
type duties struct {
	*services
	metrics *failover.Metrics
	load    *autoadmin.Metrics
	// platform runs the datanodes. It is nil if no platform is configured.
	platform *capacity.Platform
	// opened is closed when the services are ready for the loops. The member may win an election
	// before that.
	opened chan struct{}
}

// run runs the loops of one term until ctx ends. The services answer clients as soon as the term is
// set. An error means that the member can't lead.
func (d *duties) run(ctx context.Context, l raftfsm.Leadership) error {
	ctx, cancel := withCause(ctx, metasrv.ErrNotLeader.With("member %s is no longer the metasrv leader of term %d", d.memberID, l.Term))
	defer cancel()
	select {
	case <-d.opened:
	case <-ctx.Done():
		return nil
	}
	if d.gate.refresh(); d.gate.authMissing.Load() {
		d.stepDown(ctx)
		return nil
	}
	begun, err := control.Begin(ctx, control.Config{
		Node: d.node, Flags: d.flags, Placed: d.placed, Counters: &d.beats.Counters,
		Logger: d.log.With("term", l.Term, "member", d.memberID),
	}, l.Term, l.Now)
	if begun == nil {
		return err
	}
	t := &term{
		Term:      begun,
		creations: creation.New(begun, d.placer), failover: failover.New(begun, d.metrics),
		moves: moves.New(begun), restore: restore.New(begun), locks: locks.New(begun), history: history.New(begun, d.past),
	}
	begun.Expected = t.history.Expected
	balancing := autoadmin.New(begun, t.moves, t.history, d.load)
	balancing.MemoryShort = heap.Short
	t.scheduler = balancing
	t.capacity = capacity.New(begun, t.history.Node, d.platform)
	isFrontend := func(node uint64) bool {
		status, err := t.Tracker.Node(d.node.View(), metasrv.NodeID(node), time.Now())
		return err == nil && status.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	}
	d.term.Store(t)
	defer t.End()
	defer d.term.Store(nil)
	t.Run(ctx, t.creations.Run, t.failover.Run, t.moves.Run, t.restore.Run, t.locks.Run, balancing.Run, t.capacity.Run, d.backups.Run,
		func(ctx context.Context) { d.recordLoads(ctx, t.history) },
		func(ctx context.Context) { d.watchProcedures(ctx, t) },
		func(ctx context.Context) { d.watchRisks(ctx, t) },
		func(ctx context.Context) { d.visitors.Run(ctx, d.services, isFrontend, t.Log) },
		func(ctx context.Context) { pause.Run(ctx, begun) },
		func(ctx context.Context) { groups.Elect(ctx, begun) },
		func(ctx context.Context) { groups.Follow(ctx, begun) },
		func(ctx context.Context) { registrations.Announce(ctx, begun) },
		func(ctx context.Context) { registrations.Forget(ctx, begun) })
	return nil
}

// withCause returns a context that ends with parent, but with the given cause.
func withCause(parent context.Context, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() { cancel(cause) })
	return ctx, func() {
		stop()
		cancel(cause)
	}
}
