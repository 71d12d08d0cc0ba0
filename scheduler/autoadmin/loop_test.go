package autoadmin

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/failover"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/moves"
)

const (
	balancePolicy = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE
	reliefPolicy  = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF

	// regionLoad is what each region writes in a second, and nodeLimit what a node can write.
	regionLoad = 100
	nodeLimit  = 2000

	// repairAfter is the default of --repair-after.
	repairAfter = 10 * time.Minute
)

// world is a cluster whose datanodes serve a load, with a metasrv leader.
type world struct {
	memoryShort atomic.Bool
	*clustertest.Cluster
	t     *testing.T
	nodes []*clustertest.Datanode
	term  uint64
	loop  *Loop
	// loadHistory has the loads that all members know.
	loadHistory *history.Store
	end         func()
	// idle is true if the datanodes report no load.
	idle bool
	// window is the time after which loads are balanced, or 0.
	window time.Duration
	// recovers is true if the metasrv leader also replaces failed region leaders and lost replicas.
	recovers bool
}

// newWorld returns a cluster with a metasrv leader and two datanodes. Node 1 has a table with some
// regions.
func newWorld(t *testing.T, regions int) *world {
	w := &world{Cluster: clustertest.New(t), t: t, loadHistory: history.NewStore()}
	w.begin(regions)
	return w
}

func (w *world) begin(regions int) {
	w.lead()
	for id := metasrv.NodeID(1); id <= 2; id++ {
		node := w.Connect(id, w.loop.Tracker, w.loop.Dispatcher)
		node.OnReport = w.report
		w.nodes = append(w.nodes, node)
	}
	w.CreateTable("t", regions, 1)
}

// lead ends the current term, if there is one, and begins the next.
func (w *world) lead() {
	if w.end != nil {
		w.end()
	}
	w.term++
	w.SetTerm(w.term)
	term := termtest.Begin(w.t, w, w.term, func(cfg *control.Config) {
		if cfg.Flags.LoadWindow = w.window; w.recovers {
			cfg.Flags.RepairAfter = repairAfter
		}
	})
	m, h := moves.New(term), history.New(term, w.loadHistory)
	w.loop = New(term, m, h, NewMetrics())
	w.loop.MemoryShort = w.memoryShort.Load
	loops := []func(context.Context){m.Run, h.Run, w.loop.Run}
	if w.recovers {
		loops = append(loops, failover.New(term, failover.NewMetrics()).Run)
	}
	w.end = termtest.Run(term, loops...)
	for _, n := range w.nodes {
		if err := n.ConnectTo(term.Tracker, term.Dispatcher); err != nil {
			w.t.Fatal(err)
		}
	}
}

// report adds the load to a heartbeat. A region leader asks for all replicas to be in sync.
func (w *world) report(req *metasrvpb.HeartbeatRequest) {
	if w.idle {
		return
	}
	req.NodeStat = &metasrvpb.NodeStat{}
	for _, s := range req.RegionStats {
		s.ApproximateSize = 1 << 20
		s.Wcus = regionLoad
		req.NodeStat.Wcus += s.Wcus
	}
	w.AddInSyncChanges(req)
	req.NodeStat.CpuUsage = 0.01 + float64(req.NodeStat.Wcus)/nodeLimit
}

// pass lets time pass, with a heartbeat of each datanode in each second.
func (w *world) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(time.Second)
		w.Advance(time.Second)
		for _, n := range w.nodes {
			_, _ = n.TrySendHeartbeat() // the metasrv leader may have just changed
		}
	}
	synctest.Wait()
}

// replicas returns the number of replicas on each node.
func (w *world) replicas() map[metasrv.NodeID]int {
	count := map[metasrv.NodeID]int{}
	if err := router.Placements(w.View(), func(p heartbeat.Placement) { count[p.Node]++ }); err != nil {
		w.t.Fatal(err)
	}
	return count
}

func (w *world) decisions() (all []*metasrvpb.Decision) {
	for d, err := range decision.Latest(w.View(), decision.Filter{}, 0) {
		if err != nil {
			w.t.Fatal(err)
		}
		all = append(all, d)
	}
	slices.Reverse(all)
	return all
}

func (w *world) set(policy metasrvpb.SchedulerPolicy, mode metasrvpb.PolicyMode) {
	w.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{
		Change: &storagepb.ConfigureScheduler_Policy{Policy: &metasrvpb.PolicySetting{Policy: policy, Mode: mode}},
	})
}

// The regions of a busy datanode move to an empty one. Their decisions have reasons, and effects as
// promised.
func TestBalance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 8)
		defer func() { w.end() }()
		w.pass(time.Minute)
		if p := w.loop.Policies(); len(p) != 4 || len(p[0].HeldBack) != 1 || w.loop.WhyNotMoved(clustertest.RegionID(metasrv.FirstTableID, 0)) == nil {
			t.Errorf("a new metasrv leader doesn't say that it knows no load: %v", p)
		}
		w.pass(time.Hour)
		if got := w.replicas(); got[1] != 4 || got[2] != 4 {
			t.Errorf("the nodes have %v replicas", got)
		}
		for _, d := range w.decisions() {
			if d.State != metasrvpb.DecisionState_DECISION_STATE_DONE || d.Reason == "" || d.ProcedureId == 0 || d.TableName.GetTableName() != "t" {
				t.Errorf("decision: %v", d)
			}
			if d.Measured == nil {
				t.Errorf("the effect of a decision was not measured: %v", d)
			}
		}
		if ratios := w.loop.trackRecords[balancePolicy].gainRatios; len(ratios) == 0 || slices.Min(ratios) < 0.8 {
			t.Errorf("the decisions have achieved %v of their promises", ratios)
		}
		if b := w.loop.Balance(); b == nil || b.Spread > 0.05 {
			t.Errorf("the nodes are used unevenly: %v", b)
		}
		if why := w.loop.WhyNotMoved(clustertest.RegionID(metasrv.FirstTableID, 0)); len(why) != 1 {
			t.Errorf("a region stays because of %q", why)
		}
	})
}

// With short windows, a demonstration of some minutes shows the moves.
func TestBalanceWithShortWindows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Cluster: clustertest.New(t), t: t, loadHistory: history.NewStore(), window: 10 * time.Second}
		w.begin(8)
		defer func() { w.end() }()
		w.pass(3 * time.Minute)
		if got := w.replicas(); got[1] != 4 || got[2] != 4 {
			t.Errorf("after 3 minutes, the nodes have %v replicas", got)
		}
	})
}

// Whenever the metasrv leader changes, each decision is executed once at most, and the cluster
// becomes even.
func TestLeaderChangesBetweenAnyTwoSteps(t *testing.T) {
	suite.Simulation(t)
	if termtest.RaceEnabled {
		synctest.Test(t, func(t *testing.T) {
			if !changeAfter(t, 3) {
				t.Error("a move took only 3 steps")
			}
		})
		return
	}
	step := 1
	for changed := true; changed; step++ {
		synctest.Test(t, func(t *testing.T) { changed = changeAfter(t, step) })
	}
	if step < 8 {
		t.Errorf("a move took only %d steps", step-2)
	}
}

// changeAfter has the metasrv leader replaced after a number of steps. It returns false if nothing
// was left to do then.
func changeAfter(t *testing.T, step int) bool {
	w := &world{Cluster: clustertest.New(t), t: t, loadHistory: history.NewStore()}
	var proposed atomic.Int64
	w.OnPropose = func(p state.Proposal) error {
		switch p.Kind {
		case storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE,
			storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE:
			if p.PlannedTerm == 1 && proposed.Add(1) > int64(step) {
				return metasrv.ErrNotLeader
			}
		}
		return nil
	}
	w.begin(2)
	defer func() { w.end() }()
	for range 30 * 60 {
		if w.pass(time.Second); proposed.Load() > int64(step) {
			break
		}
	}
	changed := proposed.Load() > int64(step)
	w.lead()
	w.pass(time.Hour)
	w.check(fmt.Sprintf("a change after step %d", step))
	return changed
}

// check checks that the cluster is even, and that nothing has happened twice.
func (w *world) check(after string) {
	w.t.Helper()
	if got := w.replicas(); got[1] != 1 || got[2] != 1 {
		w.t.Errorf("%s: the nodes have %v replicas", after, got)
	}
	executed := map[uint64]uint64{}
	for r, err := range procedure.Ended(w.View()) {
		if err != nil {
			w.t.Fatal(err)
		}
		if other := executed[r.Spec.DecisionId]; other != 0 {
			w.t.Errorf("%s: decision %d is executed by the procedures %d and %d", after, r.Spec.DecisionId, other, r.Id)
		}
		executed[r.Spec.DecisionId] = r.Id
	}
	done := 0
	for _, d := range w.decisions() {
		switch d.State {
		case metasrvpb.DecisionState_DECISION_STATE_DONE:
			done++
		case metasrvpb.DecisionState_DECISION_STATE_EXPIRED:
		default:
			w.t.Errorf("%s: decision %v", after, d)
		}
	}
	if done != 1 {
		w.t.Errorf("%s: %d decisions were executed", after, done)
	}
}

// A decision that only advises waits for an operator. It is checked again before it is executed.
func TestAdvice(t *testing.T) {
	termtest.SkipUnderRace(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 4)
		defer func() { w.end() }()
		w.set(balancePolicy, metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
		w.pass(20 * time.Minute)
		all := w.decisions()
		if len(all) != 2 || all[0].State != metasrvpb.DecisionState_DECISION_STATE_PROPOSED || w.replicas()[2] != 0 {
			t.Fatalf("decisions: %v", all)
		}
		review := func(d *metasrvpb.Decision) {
			w.MustPropose(storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION, &storagepb.ReviewDecision{
				DecisionId: d.DecisionId, Approve: true, Reviewer: "a test", WallTimeMs: time.Now().UnixMilli(),
			})
		}
		review(all[0])
		w.pass(5 * time.Minute)
		if got := w.replicas(); got[2] != 1 {
			t.Errorf("after an approval the nodes have %v replicas", got)
		}
		w.MustPropose(storagepb.CommandKind_COMMAND_KIND_SET_NODE_STATE, &storagepb.SetNodeState{NodeId: 2, Drain: metasrvpb.NodeDrain_NODE_DRAIN_DRAINED})
		review(all[1])
		w.pass(time.Minute)
		if d := w.decisions()[1]; d.State != metasrvpb.DecisionState_DECISION_STATE_EXPIRED || d.Note == "" {
			t.Errorf("an approved move to a drained node: %v", d)
		}
		w.pass(3 * time.Hour)
		for _, d := range w.decisions() {
			if !decision.HasEnded(d.State) {
				t.Errorf("an old decision is open: %v", d)
			}
		}
	})
}

// Nothing moves while the cluster reports no load, is halted, or lacks the memory for a plan.
func TestNothingMoves(t *testing.T) {
	termtest.SkipUnderRace(t)
	for name, change := range map[string]func(*world){
		"no load": func(w *world) { w.idle = true },
		"maintenance": func(w *world) {
			w.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, &storagepb.ConfigureCluster{
				Change: &storagepb.ConfigureCluster_BeginMaintenance{BeginMaintenance: &storagepb.MaintenanceMode{Reason: "a test", SinceMs: 1}},
			})
		},
		"quarantine": func(w *world) { w.Quarantined.Store(true) },
		"no memory":  func(w *world) { w.memoryShort.Store(true) },
		"off": func(w *world) {
			w.set(balancePolicy, metasrvpb.PolicyMode_POLICY_MODE_OFF)
			w.set(reliefPolicy, metasrvpb.PolicyMode_POLICY_MODE_OFF)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 4)
				defer func() { w.end() }()
				change(w)
				w.pass(25 * time.Minute)
				if d := w.decisions(); len(d) > 0 {
					t.Errorf("decisions: %v", d)
				}
				if p := w.loop.Policies()[0]; len(p.HeldBack) == 0 {
					t.Error("there is no reason why nothing moves")
				}
			})
		})
	}
}
