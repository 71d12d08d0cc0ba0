package control

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/internal/stops"
	"github.com/metasrv/metasrv/internal/timers"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// RetryPause is the delay before a background loop retries after an error.
const RetryPause = 100 * time.Millisecond

// Node is the part of the raft node that the leader's background loops use.
type Node interface {
	state.Proposer
	state.Viewer
	state.Feed
	// Glance calls use with the current state while no command is being applied. The callback must
	// not retain the view or any data from it.
	Glance(use func(state.View))
}

// ReadThrottle delays incoming requests while the server is overloaded.
type ReadThrottle interface {
	// ReadDelay returns how long requests currently wait.
	ReadDelay() time.Duration
}

// Config holds the dependencies of a Term. A member reuses them across terms.
type Config struct {
	Node  Node
	Flags Flags
	// Placed counts the replicas on each node.
	Placed *observed.Counter
	// Counters accumulates the heartbeat metrics across terms.
	Counters *heartbeat.Counters
	Logger   *slog.Logger
	// Throttle is the server's read throttle, or nil.
	Throttle ReadThrottle
}

// Term holds the state that the background loops share during one raft term in which this member
// leads.
type Term struct {
	Node   Node
	Number uint64
	// Now returns the current time on the metasrv leader's clock.
	Now func() state.LeaderTime
	// Tracker holds the heartbeat reports received in this term.
	Tracker    *heartbeat.Tracker
	Dispatcher *heartbeat.Dispatcher
	Placed     *observed.Counter
	Log        *slog.Logger
	// Timers has the timers that outlast the term.
	Timers timers.Set
	// ReadDelay returns the delay of Config.Throttle, or 0 without one.
	ReadDelay func() time.Duration
	// Expected returns a node's forecast peak load over the next day, or false if there is no
	// forecast. It is optional, and must not be set after the loops start.
	Expected func(metasrv.NodeID) (load.Load, bool)

	ctx      context.Context
	flags    Flags
	settings atomic.Pointer[Settings]
	storm    atomic.Pointer[Halt]
	requests inFlightRequests
}

// Begin initialises a term that lasts until ctx is cancelled. It creates the cluster settings, the
// default catalog and the default schema if they are missing, retrying after errors. It returns
// nil, nil if ctx is cancelled first. An error means that the member can't act as leader.
func Begin(ctx context.Context, cfg Config, number uint64, now func() state.LeaderTime) (*Term, error) {
	t := &Term{Node: cfg.Node, Number: number, Now: now, Placed: cfg.Placed, Log: cfg.Logger, ctx: ctx, flags: cfg.Flags}
	t.ReadDelay = func() time.Duration { return 0 }
	if cfg.Throttle != nil {
		t.ReadDelay = cfg.Throttle.ReadDelay
	}
	if !t.createDefaults(ctx) {
		return nil, nil
	}
	set, err := t.flags.Settings(t.View())
	if err != nil {
		return nil, err
	}
	t.settings.Store(&set)
	if err := t.Timers.Load(t.View()); err != nil {
		return nil, err
	}
	if t.Tracker, err = heartbeat.NewTracker(t.flags.trackerConfig(set), number, time.Now()); err != nil {
		return nil, err
	}
	t.Tracker.SetCounters(cfg.Counters)
	if err := t.resumeProbations(time.Now()); err != nil {
		return nil, err
	}
	t.Dispatcher = heartbeat.NewDispatcher(t.Tracker, router.NewIndexedRules(), t.Node, t.Node)
	return t, nil
}

// FillLoadForecasts fills in the forecast load of each element of loads. It skips nodes without
// replicas, so the caller must set NodeLoad.Replicas first.
func (t *Term) FillLoadForecasts(loads []scheduler.NodeLoad) {
	if t.Expected == nil {
		return
	}
	for i := range loads {
		if l, known := t.Expected(loads[i].ID); known && loads[i].Replicas > 0 {
			loads[i].ExpectedRCUs, loads[i].ExpectedWCUs = float64(l.Read), float64(l.Write)
		}
	}
}

// AvoidPlannedStops makes the nodes with a reserved stop a last resort for new replicas.
func (t *Term) AvoidPlannedStops(v state.View, loads []scheduler.NodeLoad) {
	reserved := stops.ReservedNodes(v, t.Now())
	for i := range loads {
		loads[i].Unable = loads[i].Unable || reserved[loads[i].ID]
	}
}

// Run runs the given loops and the term's built-in loops until ctx is cancelled. It waits for all
// of them to return.
func (t *Term) Run(ctx context.Context, loops ...func(context.Context)) {
	var all sync.WaitGroup
	builtIn := []func(context.Context){
		t.detectProcessStalls, t.runDispatcher, t.confirmDrops, t.pollSettings, t.estimateLeaderChangeTime, t.storeWatermarks, t.storeTimers,
	}
	for _, loop := range append(builtIn, loops...) {
		all.Go(func() { loop(ctx) })
	}
	all.Wait()
}

// Context returns a context that is cancelled when the term ends. context.Cause reports why.
func (t *Term) Context() context.Context { return t.ctx }

// View returns the current state.
func (t *Term) View() state.View { return t.Node.View() }

// Observe returns the current replicated state combined with the latest heartbeat reports.
func (t *Term) Observe() *observed.Cluster { return observed.New(t.View(), t.Tracker, nil, time.Now()) }

// Settings returns the cluster settings currently in effect.
func (t *Term) Settings() Settings { return *t.settings.Load() }

// Interval returns the heartbeat interval from the flags of this member.
func (t *Term) Interval() time.Duration { return t.flags.Beats.Interval }

// BusyWithLeases reports whether optional work should wait, because lease renewals need the CPU:
// the leader is behind, or it has just taken over under extended leases. It is false for every
// fifth minute, so that a lasting overload doesn't stop that work.
func (t *Term) BusyWithLeases() bool {
	settled := time.Since(t.Tracker.FirstReportDeadline())
	return t.Tracker.Pace().Behind && settled%(5*time.Minute) < 4*time.Minute || settled < 0 && t.Settings().ExtendedLease > 0
}

// LoadWindow returns the interval at which region load is recorded and balanced.
func (t *Term) LoadWindow() time.Duration {
	return cmp.Or(t.flags.LoadWindow, load.Window*time.Second)
}

// Propose replicates and applies a command, fenced by this term: the command is rejected in any
// later term.
func (t *Term) Propose(ctx context.Context, kind storagepb.CommandKind, command proto.Message) error {
	_, err := t.Node.Propose(ctx, state.Proposal{Kind: kind, Payload: command, PlannedTerm: t.Number})
	return err
}

// RecordNodeFailure records that node failed to execute an instruction, so that scheduling
// temporarily prefers other nodes.
func (t *Term) RecordNodeFailure(node metasrv.NodeID, why string, now time.Time) {
	if until, began := t.Tracker.NoteFailure(node, why, now); began {
		t.Log.Warn("a datanode could not do what it was told: other datanodes are preferred for a while",
			"node_id", uint64(node), "reason", why, "until", until.UTC().Format(time.DateTime))
	}
}

// detectProcessStalls ticks the heartbeat tracker periodically, so that the tracker can detect when
// this process was stalled.
func (t *Term) detectProcessStalls(ctx context.Context) {
	for range sleep.NowAndEvery(ctx, heartbeat.TickInterval) {
		t.Tracker.TickWithReadDelay(t.ReadDelay())
	}
}

func (t *Term) confirmDrops(ctx context.Context) { t.Dispatcher.ConfirmDrops(ctx, t.Node, t.Log) }

// runDispatcher runs the Dispatcher, which pushes state changes to the nodes, and restarts it after
// errors.
func (t *Term) runDispatcher(ctx context.Context) {
	for {
		err := t.Dispatcher.Run(ctx)
		if err == nil {
			return
		}
		t.Log.Error("changes of the state could not be dispatched to the nodes", "error", err)
		if !Pause(ctx, RetryPause) {
			return
		}
	}
}

// Pause sleeps for d. It returns false if ctx is cancelled first.
func Pause(ctx context.Context, d time.Duration) bool { return sleep.For(ctx, d) }
