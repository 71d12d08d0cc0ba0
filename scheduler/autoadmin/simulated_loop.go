package autoadmin

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/copies"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/load"
)

// SimulatedLoop is the simulator's counterpart of Loop, with the default settings. The caller
// supplies the time and the cluster, and decisions are kept in memory.
type SimulatedLoop struct {
	balancer
	loadHistory *history.Store
	settings    decision.Settings
	bandwidth   copies.BandwidthLimiter
	// regionCount is the number of regions in the last plan.
	regionCount int
	// decisions lists all decisions, oldest first. open is the unfinished subset.
	decisions, open []*metasrvpb.Decision
	// running lists the procedures that were running in the previous round.
	running         []Procedure
	downgradeReason string
	overloads       []health.Overload
}

// Procedure is a running replica copy in the simulator.
type Procedure struct {
	*storagepb.ProcedureRecord
	// Leader is the node that leads the region.
	Leader metasrv.NodeID
}

// Table is a simulated table whose regions are numbered 0 to n-1. Of each Region, only Replicas
// (node indexes), FollowerReads, Fixed and MB are used.
type Table struct {
	ID      metasrv.TableID
	Name    metasrv.TableName
	Regions []balance.Region
	// Index and Origins describe other region numbers, after a split.
	Index   router.RegionIndex
	Origins history.Origins
}

// NewSimulatedLoop returns a SimulatedLoop whose simulated leader term starts at now.
func NewSimulatedLoop(loadHistory *history.Store, rules []*metasrvpb.PlacementRule, now time.Time) *SimulatedLoop {
	settings := decision.WithDefaults(&storagepb.SchedulerRecord{Settings: &metasrvpb.SchedulerSettings{Rules: rules}})
	return &SimulatedLoop{balancer: newBalancer(load.Window*time.Second, now), loadHistory: loadHistory, settings: settings}
}

// SplitAutomatically sets the policy split to auto. A size limit of 0 selects the default.
func (o *SimulatedLoop) SplitAutomatically(splitBytes uint64) {
	o.settings = decision.WithDefaults(&storagepb.SchedulerRecord{Settings: &metasrvpb.SchedulerSettings{
		Rules: o.settings.Rules, SplitBytes: splitBytes, Policies: []*metasrvpb.PolicySetting{{Policy: splitPolicy, Mode: metasrvpb.PolicyMode_POLICY_MODE_AUTO}},
	}})
}

// TurnBalanceOff sets the policy balance to off. Call it after SplitAutomatically.
func (o *SimulatedLoop) TurnBalanceOff() {
	o.skipsBalance = true
	for _, p := range o.settings.Policies {
		if p.Policy == metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE {
			p.Mode = metasrvpb.PolicyMode_POLICY_MODE_OFF
		}
	}
}

// Refuse fails a decision that Round has just returned.
func (o *SimulatedLoop) Refuse(d *metasrvpb.Decision, why string) {
	d.State, d.Note, d.EndedAtMs = metasrvpb.DecisionState_DECISION_STATE_FAILED, why, d.DecidedAtMs
	o.open = slices.DeleteFunc(o.open, func(open *metasrvpb.Decision) bool { return open == d })
}

// Observe samples the nodes' load without planning. nodes must be sorted by id.
func (o *SimulatedLoop) Observe(now time.Time, nodes []heartbeat.NodeStatus) {
	o.collectRoundState(now, nodes, nil)
}

// Round runs one planning round and returns the decisions to start now. running lists the
// unfinished procedures; an earlier decision whose region has none is marked as done. tables must
// be sorted by id.
func (o *SimulatedLoop) Round(now time.Time, nodes []heartbeat.NodeStatus, running []Procedure, tables iter.Seq[Table]) []*metasrvpb.Decision {
	m := o.collectRoundState(now, nodes, running)
	for i, p := range o.settings.Policies {
		o.settings.Policies[i] = cmp.Or(o.planRetry(now, p, true), p)
	}
	if _, policy, why, _ := o.measureEffects(m, o.decisionsNewestFirst); why != "" {
		o.downgradeReason = "policy " + policyName(policy) + " only advises: " + why
		for _, p := range o.settings.Policies {
			if p.Policy == policy {
				p.Mode, p.SetBack, p.Reason = metasrvpb.PolicyMode_POLICY_MODE_ADVISE, true, why
			}
		}
	}
	loadHistory := o.loadHistory.Snapshot()
	defer loadHistory.Release()
	blocked, forLoad := o.blockReasons(m, loadHistory)
	defer func() { o.overloads = o.currentOverloads(m, cmp.Or(blocked, forLoad)) }()
	what := o.duePlanScope(m, forLoad == "")
	if blocked != "" || what == scopeNone {
		return nil
	}
	budget := copies.New(o.settings.SchedulerSettings, &o.bandwidth, now)
	for _, p := range running {
		budget.AddCopy(p.Leader, metasrv.NodeID(p.Spec.TargetNodeId), 0)
	}
	lim, _ := o.buildLimits(m, budget, o.decisionsNewestFirst) // the in-memory iterator never fails
	c := newClusterModel(m.nodes, m.Rules)
	c.Regions = make([]balance.Region, 0, o.regionCount)
	for t := range tables {
		if t.Index.IsSequential() {
			t.Index = router.SequentialIndex(len(t.Regions))
		}
		regions := c.addTable(t.ID, t.Index, t.Origins, c.rules.IndexesForTable(t.Name), loadHistory)
		for i, r := range t.Regions {
			regions[i].Replicas, regions[i].FollowerReads, regions[i].Fixed, regions[i].MB = r.Replicas, r.FollowerReads, r.Fixed, r.MB
		}
	}
	o.regionCount = len(c.Regions)
	_, a := o.planChanges(m, what, c, lim, loadHistory)
	var begun []*metasrvpb.Decision
	for _, d := range a.accepted {
		d.DecisionId = uint64(len(o.decisions)) + 1
		o.decisions, o.open = append(o.decisions, d), append(o.open, d)
		if d.State == metasrvpb.DecisionState_DECISION_STATE_ADMITTED {
			d.State, begun = metasrvpb.DecisionState_DECISION_STATE_RUNNING, append(begun, d)
		}
	}
	return begun
}

// DowngradeReason returns why a policy was last switched to "advise" mode, or "" if none ever was.
func (o *SimulatedLoop) DowngradeReason() string { return o.downgradeReason }

// collectRoundState closes finished and expired decisions, and returns the input of a round.
func (o *SimulatedLoop) collectRoundState(now time.Time, nodes []heartbeat.NodeStatus, running []Procedure) *roundState {
	m, changing := newRoundState(now, o.settings), map[uint64]bool{}
	for _, p := range running {
		m.procedures, changing[p.Spec.RegionId] = append(m.procedures, p.ProcedureRecord), true
		m.outgoingCopies[p.Leader]++
	}
	for _, p := range o.running {
		if !changing[p.Spec.RegionId] {
			o.lastChanges.add(now, p.Spec.RegionId, procedureChangeKind(p.Spec), now.UnixMilli())
		}
	}
	o.running = running
	o.open = slices.DeleteFunc(o.open, func(d *metasrvpb.Decision) bool {
		switch {
		case d.State == metasrvpb.DecisionState_DECISION_STATE_RUNNING && !changing[d.RegionId]:
			d.State = metasrvpb.DecisionState_DECISION_STATE_DONE
		case expiryReason(d, now) != "":
			d.State = metasrvpb.DecisionState_DECISION_STATE_EXPIRED
		default:
			m.addOpenDecision(d)
			return false
		}
		d.EndedAtMs = now.UnixMilli()
		return true
	})
	o.addNodes(m, nodes)
	return m
}

// decisionsNewestFirst yields the decisions, the latest first.
func (o *SimulatedLoop) decisionsNewestFirst(yield func(*metasrvpb.Decision, error) bool) {
	for _, d := range slices.Backward(o.decisions) {
		if !yield(d, nil) {
			return
		}
	}
}
