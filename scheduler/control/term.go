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
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// RetryPause is the pause before a loop retries after an error.
const RetryPause = 100 * time.Millisecond

// Node is the replicated part of the member, with the methods that the loops need.
type Node interface {
	state.Proposer
	state.Viewer
	state.Feed
	// Glance calls use with the current state, between two commands. use must not keep anything
	// from the view.
	Glance(use func(state.View))
}

// Config has the data that a member passes to each of its terms.
type Config struct {
	Node  Node
	Flags Flags
	// Placed counts the replicas on each node.
	Placed *observed.Counter
	// Counters has the heartbeat counters of all terms.
	Counters *heartbeat.Counters
	Logger   *slog.Logger
}

// Term is one term of the member as the metasrv leader.
type Term struct {
	Node   Node
	Number uint64
	// Now returns the leader time.
	Now func() state.LeaderTime
	// Tracker has what nodes have reported in this term.
	Tracker    *heartbeat.Tracker
	Dispatcher *heartbeat.Dispatcher
	Placed     *observed.Counter
	Log        *slog.Logger
	// Expected returns the highest load that is forecast for a node for the next day, and whether
	// it is known. It may be nil, and must be set before the loops start.
	Expected func(metasrv.NodeID) (load.Load, bool)

	ctx      context.Context
	flags    Flags
	settings atomic.Pointer[Settings]
	storm    atomic.Pointer[string]
	requests requests
}

// Begin prepares a term, which lasts until ctx ends. It creates the settings, the default catalog
// and the default schema if they are missing. It retries after errors, and returns nil if ctx ends
// first. An error means that the member can't lead.
func Begin(ctx context.Context, cfg Config, number uint64, now func() state.LeaderTime) (*Term, error) {
	t := &Term{Node: cfg.Node, Number: number, Now: now, Placed: cfg.Placed, Log: cfg.Logger, ctx: ctx, flags: cfg.Flags}
	if !t.createDefaults(ctx) {
		return nil, nil
	}
	set, err := t.flags.Settings(t.View())
	if err != nil {
		return nil, err
	}
	t.settings.Store(&set)
	if t.Tracker, err = heartbeat.NewTracker(t.flags.trackerConfig(set), number, time.Now()); err != nil {
		return nil, err
	}
	t.Tracker.CountIn(cfg.Counters)
	t.Dispatcher = heartbeat.NewDispatcher(t.Tracker, router.Rules{}, t.Node, t.Node)
	return t, nil
}

// Expect adds the forecasts to the loads of nodes, which must have their numbers of replicas. A
// node without replicas gets no forecast.
func (t *Term) Expect(loads []scheduler.NodeLoad) {
	if t.Expected == nil {
		return
	}
	for i := range loads {
		if l, known := t.Expected(loads[i].ID); known && loads[i].Replicas > 0 {
			loads[i].ExpectedRCUs, loads[i].ExpectedWCUs = float64(l.Read), float64(l.Write)
		}
	}
}

// Run runs the loops of the term until ctx ends, and returns when all of them have ended.
func (t *Term) Run(ctx context.Context, loops ...func(context.Context)) {
	var all sync.WaitGroup
	for _, loop := range append([]func(context.Context){t.detectPauses, t.dispatch, t.followSettings}, loops...) {
		all.Go(func() { loop(ctx) })
	}
	all.Wait()
}

// Context returns a context that ends with the term. Its cause is then the reason.
func (t *Term) Context() context.Context { return t.ctx }

// View returns the current state.
func (t *Term) View() state.View { return t.Node.View() }

// Observe returns an observation of the cluster as it is now.
func (t *Term) Observe() *observed.Cluster { return observed.New(t.View(), t.Tracker, nil, time.Now()) }

// Settings returns the settings in force.
func (t *Term) Settings() Settings { return *t.settings.Load() }

// Interval returns the heartbeat interval from the flags of this member.
func (t *Term) Interval() time.Duration { return t.flags.Beats.Interval }

// LoadWindow returns the time after which the loads of regions are recorded and balanced.
func (t *Term) LoadWindow() time.Duration {
	return cmp.Or(t.flags.LoadWindow, load.Window*time.Second)
}

// Propose executes a command that was planned in this term. The command is refused in any later
// term.
func (t *Term) Propose(ctx context.Context, kind storagepb.CommandKind, command proto.Message) error {
	_, err := t.Node.Propose(ctx, state.Proposal{Kind: kind, Payload: command, PlannedTerm: t.Number})
	return err
}

// Avoid makes the loops prefer other nodes for a while, because this node failed to execute an
// instruction.
func (t *Term) Avoid(node metasrv.NodeID, why string, now time.Time) {
	if until, began := t.Tracker.NoteFailure(node, why, now); began {
		t.Log.Warn("a datanode could not do what it was told: other datanodes are preferred for a while",
			"node_id", uint64(node), "reason", why, "until", until.UTC().Format(time.DateTime))
	}
}

// detectPauses regularly tells the tracker's pause detector that this process is running.
func (t *Term) detectPauses(ctx context.Context) {
	ticker := time.NewTicker(heartbeat.TickInterval)
	defer ticker.Stop()
	for {
		t.Tracker.Tick()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// dispatch notifies nodes of changes of the state.
func (t *Term) dispatch(ctx context.Context) {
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

// Pause sleeps for d. It returns false if ctx ends first.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
