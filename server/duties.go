package server

import (
	"context"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/heap"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/scheduler/autoadmin"
	"github.com/metasrv/metasrv/scheduler/capacity"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/creation"
	"github.com/metasrv/metasrv/scheduler/failover"
	"github.com/metasrv/metasrv/scheduler/groups"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/locks"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/pause"
	"github.com/metasrv/metasrv/scheduler/registrations"
	"github.com/metasrv/metasrv/scheduler/restore"
	"github.com/metasrv/metasrv/server/internal/member"
)

// duties runs the loops of the metasrv leader.
type duties struct {
	*services
	metrics *failover.Metrics
	load    *autoadmin.Metrics
	// platform runs the datanodes. It is nil if no platform is configured.
	platform *capacity.Platform
	// placer chooses the nodes of new tables, in all terms.
	placer     *creation.Placer
	placerOnce sync.Once
}

// run runs the loops of one term until ctx ends. The services answer clients as soon as the term is
// set. An error means that the member can't lead.
func (d *duties) run(ctx context.Context, l raftfsm.Leadership) error {
	ctx, cancel := withCause(ctx, metasrv.ErrNotLeader.With("member %s is no longer the metasrv leader of term %d", d.member.ID(), l.Term))
	defer cancel()
	select {
	case <-d.member.Opened(): // the node may win an election before that
	case <-ctx.Done():
		return nil
	}
	if d.gate.Refresh(); d.gate.CheckServing() != nil {
		d.stepDown(ctx)
		return nil
	}
	begun, err := control.Begin(ctx, control.Config{
		Node: d.member.Node, Flags: d.flags, Placed: d.member.ReplicaCounter(), Counters: &d.beats.Counters,
		Logger: d.member.Log().With("term", l.Term, "member", d.member.ID()),
	}, l.Term, l.Now)
	if begun == nil {
		return err
	}
	d.placerOnce.Do(func() { d.placer = creation.NewPlacer(d.member.ReplicaCounter(), d.member.Node) })
	t := &member.Term{
		Term:      begun,
		Creations: creation.New(begun, d.placer), Failover: failover.New(begun, d.metrics),
		Moves: moves.New(begun), Restore: restore.New(begun), Locks: locks.New(begun), History: history.New(begun, d.loads.Store),
	}
	begun.Expected = t.History.Expected
	balancing := autoadmin.New(begun, t.Moves, t.History, d.load)
	balancing.MemoryShort = heap.Short
	t.Scheduler = balancing
	t.Capacity = capacity.New(begun, t.History.Node, d.platform)
	isFrontend := func(node uint64) bool {
		status, err := t.Tracker.Node(d.member.View(), metasrv.NodeID(node), time.Now())
		return err == nil && status.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	}
	d.member.SetTerm(t)
	defer t.End()
	defer d.member.SetTerm(nil)
	t.Run(ctx, t.Creations.Run, t.Failover.Run, t.Moves.Run, t.Restore.Run, t.Locks.Run, balancing.Run, t.Capacity.Run, d.backups.Run,
		func(ctx context.Context) { d.loads.Record(ctx, t.History) },
		func(ctx context.Context) { d.monitor.WatchProcedures(ctx, t) },
		func(ctx context.Context) { d.monitor.WatchRisks(ctx, t) },
		func(ctx context.Context) { d.member.Reach().Run(ctx, d.member, isFrontend, t.Log) },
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

// stepDown takes the place of the duties on a metasrv leader that may serve no client. It gets
// no heartbeats, so the duties would take all nodes for failed. It hands the leadership over to a
// voter with --auth, and returns when ctx ends.
func (s *services) stepDown(ctx context.Context) {
	for ok := true; ok; ok = control.Pause(ctx, time.Second) {
		for _, m := range s.member.Members() {
			if m.Leader || !m.Voter || m.Silent > 0 || !s.member.ReportOf(ctx, m).GetSecurity().GetAuth() || ctx.Err() != nil {
				continue
			}
			s.member.Log().Warn("this member hands the metasrv leadership over, because it runs without --auth", "to", m.Record.GetId())
			s.member.TryTransfer(ctx, s.member.Log(), m.Record.GetId())
		}
	}
}
