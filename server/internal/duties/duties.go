// Package duties starts the loops of package scheduler when a member becomes the metasrv leader,
// and stops them when the term ends.
package duties

import (
	"context"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/cohorts"
	"github.com/metasrv/metasrv/internal/heap"
	"github.com/metasrv/metasrv/internal/tablelimit"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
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
	"github.com/metasrv/metasrv/scheduler/retention"
	"github.com/metasrv/metasrv/server/internal/loadhistory"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/recorder"
)

// Authorizer reports whether the member may serve clients. See access.Authorizer.
type Authorizer interface {
	RefreshAuthRequirement()
	CheckAuthRequirement() error
}

// HealthChecks provides the periodic health checks that the leader runs. See monitor.Monitor.
type HealthChecks interface {
	WatchStalledProcedures(ctx context.Context, t *member.Term)
	RunRiskScans(ctx context.Context, t *member.Term)
	Leaderless() recorder.Leaderless
}

// LeaderLoopRunner runs the leader-only background loops whenever this member is the metasrv
// leader.
type LeaderLoopRunner struct {
	Member     *member.Member
	Authorizer Authorizer
	Checks     HealthChecks
	Flags      control.Flags
	Loads      *loadhistory.Replicator
	Backups    *backup.Schedule
	// Throttle is control.Config.Throttle.
	Throttle control.ReadThrottle
	// Platform receives advice to add or remove datanodes. It is nil if no platform URL is
	// configured.
	Platform *capacity.Platform

	// These metrics accumulate across leadership terms.
	HeartbeatMetrics *heartbeat.Counters
	FailoverMetrics  *failover.Metrics
	BalancerMetrics  *autoadmin.Metrics

	// placer chooses the nodes of new tables.
	placer     *creation.Placer
	placerOnce sync.Once
}

// Run runs the leader-only loops for one term, until ctx is done. It enables the leader-only RPCs
// by calling Member.SetTerm. An error means that the member can't act as leader.
func (r *LeaderLoopRunner) Run(ctx context.Context, l raftfsm.Leadership) error {
	ctx, cancel := withCancellationCause(ctx, metasrv.ErrNotLeader.With("member %s is no longer the metasrv leader of term %d", r.Member.ID(), l.Term))
	defer cancel()
	select {
	case <-r.Member.Opened(): // raft may elect this member before Member.Open is called
	case <-ctx.Done():
		return nil
	}
	if r.Authorizer.RefreshAuthRequirement(); r.Authorizer.CheckAuthRequirement() != nil {
		r.stepDown(ctx)
		return nil
	}
	term, err := control.Begin(ctx, control.Config{
		Node: r.Member.Node, Flags: r.Flags, Placed: r.Member.ReplicaCounter(), Counters: r.HeartbeatMetrics,
		Logger: r.Member.Log().With("term", l.Term, "member", r.Member.ID()), Throttle: r.Throttle,
	}, l.Term, l.Now)
	if term == nil {
		return err
	}
	r.placerOnce.Do(func() { r.placer = creation.NewPlacer(r.Member.ReplicaCounter(), r.Member.Node) })
	t := &member.Term{
		Term:      term,
		Limits:    tablelimit.NewDivider(term.Tracker.Suspects().HasFaultyDisk),
		Creations: creation.New(term, r.placer), Failover: failover.New(term, r.FailoverMetrics),
		Purger: retention.NewPurger(term),
		Moves:  moves.New(term), Restore: restore.New(term), Locks: locks.New(term), History: history.New(term, r.Loads.Store),
	}
	if t.Events, err = recorder.New(term, r.Member, r.Checks.Leaderless()); err != nil {
		return err
	}
	t.Failover.Observer = t.Events
	term.Expected = t.History.NodePeakForecast
	balancing := autoadmin.New(term, t.Moves, t.History, r.BalancerMetrics)
	balancing.MemoryShort = heap.NearLimit
	t.Scheduler = balancing
	platform := r.Platform
	saveBackups := r.Backups.Run
	if machine.IsRehearsal(term.View()) { // the platform and the location may be the original's
		platform = nil
		saveBackups = func(ctx context.Context) { <-ctx.Done() }
	}
	t.Capacity = capacity.New(term, t.History.Node, platform)
	isFrontend := func(node uint64) bool {
		status, err := t.Tracker.Node(r.Member.View(), metasrv.NodeID(node), time.Now())
		return err == nil && status.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	}
	r.Member.SetTerm(t)
	defer t.End()
	defer r.Member.SetTerm(nil)
	t.Run(ctx, t.Creations.Run, t.Failover.Run, t.Moves.Run, t.Restore.Run, t.Locks.Run, balancing.Run, t.Capacity.Run, saveBackups,
		t.Creations.ApplyMinInSyncDefault, t.Events.Run, t.Purger.Run,
		func(ctx context.Context) { r.Loads.RunRecorder(ctx, t.History) },
		func(ctx context.Context) { r.Checks.WatchStalledProcedures(ctx, t) },
		func(ctx context.Context) { r.Checks.RunRiskScans(ctx, t) },
		func(ctx context.Context) { r.Member.Reachability().Run(ctx, r.Member, isFrontend, t.Log) },
		func(ctx context.Context) { t.Limits.Run(ctx, term.Node, t.Log) },
		func(ctx context.Context) { pause.Run(ctx, term) },
		func(ctx context.Context) { cohorts.Run(ctx, term) },
		func(ctx context.Context) { retention.Run(ctx, term) },
		func(ctx context.Context) { groups.Elect(ctx, term) },
		func(ctx context.Context) { groups.SyncRegionLeaders(ctx, term) },
		func(ctx context.Context) { registrations.AnnounceAddressChanges(ctx, term) },
		func(ctx context.Context) { registrations.UnregisterStaleNodes(ctx, term) })
	return nil
}

// withCancellationCause returns a context that is cancelled when parent is done, but reports the
// given cause.
func withCancellationCause(parent context.Context, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() { cancel(cause) })
	return ctx, func() {
		stop()
		cancel(cause)
	}
}

// stepDown tries to transfer leadership to a voter with --auth, until ctx is done. It is called if
// the cluster requires authentication but this member lacks --auth. Such a member must not lead: it
// rejects all heartbeats, so every node would appear failed.
func (r *LeaderLoopRunner) stepDown(ctx context.Context) {
	for ok := true; ok; ok = control.Pause(ctx, time.Second) {
		for _, m := range r.Member.Members() {
			if m.Leader || !m.Voter || m.Silent > 0 || !r.Member.PeerReport(ctx, m).GetSecurity().GetAuth() || ctx.Err() != nil {
				continue
			}
			r.Member.Log().Warn("this member hands the metasrv leadership over, because it runs without --auth", "to", m.Record.GetId())
			r.Member.TryTransferLeadership(ctx, r.Member.Log(), m.Record.GetId())
		}
	}
}
