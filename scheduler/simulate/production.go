package simulate

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/autoadmin"
	"github.com/metasrv/metasrv/scheduler/balance"
)

// productionPolicy adapts the real scheduler to a simulator Policy. The scheduler sees only what
// heartbeats would report.
type productionPolicy struct {
	*simulation
	scheduler *autoadmin.SimulatedLoop
	// records holds the registration record of each node.
	records []*storagepb.NodeRecord
	noise   *rand.Rand
	// platform is nil without Scenario.Autoscale.
	platform *platform
}

func newProductionPolicy(p *simulation) *productionPolicy {
	var rules []*metasrvpb.PlacementRule
	for _, r := range p.scenario.Rules {
		names := []*metasrvpb.TableName{nil}
		if len(r.Tables) > 0 {
			names = nil
		}
		for _, table := range r.Tables {
			names = append(names, &metasrvpb.TableName{TableName: strconv.Itoa(table)})
		}
		for _, name := range names {
			rules = append(rules, &metasrvpb.PlacementRule{
				Name: r.Name, TableName: name, Leaders: r.Leaders, Require: r.Require, Forbid: r.Forbid, Spread: r.Spread,
			})
		}
	}
	live := &productionPolicy{simulation: p, scheduler: autoadmin.NewSimulatedLoop(p.histories.store, rules, p.histories.wallTime(-p.scenario.History))}
	live.noise = rand.New(rand.NewPCG(1, 1))
	var abilities []metasrvpb.Ability
	if p.scenario.Split {
		abilities = []metasrvpb.Ability{metasrvpb.Ability_ABILITY_REPARTITION}
		live.scheduler.SplitAutomatically(uint64(p.scenario.SplitMB * 1e6))
	}
	for _, n := range p.scenario.Nodes {
		capacity := &metasrvpb.Capacity{DiskBytes: uint64(n.DiskMB * 1e6)}
		if !n.Unstated {
			capacity.RcusPerSecond = uint64(math.Round(n.Capacity * p.histories.unitsPerLoad))
			capacity.WcusPerSecond = capacity.RcusPerSecond
		}
		live.records = append(live.records, &storagepb.NodeRecord{Info: &metasrvpb.NodeInfo{KeepsLeases: true, Labels: n.labels(), Capacity: capacity, Abilities: abilities}})
	}
	live.platform = newPlatform(live)
	return live
}

// heartbeats returns the simulated heartbeat status of each node for this step.
func (p *productionPolicy) heartbeats() []heartbeat.NodeStatus {
	all := make([]heartbeat.NodeStatus, len(p.records))
	for i, n := range p.visible.Nodes {
		s := &all[i]
		s.ID, s.Record, s.State = metasrv.NodeID(n.ID), p.records[i], metasrvpb.NodeState_NODE_STATE_UNSPECIFIED
		if !n.Live {
			continue
		}
		s.Record.Incarnation = p.restartCounts[i]
		cpu := (p.scenario.Nodes[i].BaseCPU + n.Utilisation) * (1 + p.scenario.Noise*p.noise.NormFloat64())
		s.State, s.Heard = metasrvpb.NodeState_NODE_STATE_LIVE, true
		s.Stat = &metasrvpb.NodeStat{CpuUsage: min(max(cpu, 0), 1), DiskUsedBytes: uint64(n.DiskUsedMB * 1e6)}
		s.Rates = heartbeat.Rates{RCUs: p.served[i].Read * p.histories.unitsPerLoad, WCUs: p.served[i].Write * p.histories.unitsPerLoad}
		s.ReadLoad = s.Rates.RCUs
	}
	return all
}

// observe feeds the scheduler the heartbeats of one warm-up step, without planning.
func (p *productionPolicy) observe(at int64) {
	heartbeats := p.heartbeats()
	p.platform.follow(at, heartbeats)
	p.scheduler.Observe(p.histories.wallTime(at+p.scenario.Step), heartbeats)
}

// decide implements Policy. It passes the step's end as the scheduler's current time, because the
// load history already covers the whole step.
func (p *productionPolicy) decide(at int64, _ *balance.Cluster) (decided []balance.Decision) {
	heartbeats := p.heartbeats()
	p.platform.follow(at, heartbeats)
	var running []autoadmin.Procedure
	for _, c := range p.copies {
		spec := &storagepb.ProcedureSpec{
			Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION, Automatic: true,
			RegionId: uint64(p.histories.ids[c.Region]), NodeId: p.visible.Nodes[c.source].ID, TargetNodeId: p.visible.Nodes[c.To].ID,
		}
		switch c.Op {
		case balance.Split:
			spec.Kind = metasrvpb.ProcedureKind_PROCEDURE_KIND_SPLIT_REGION
		case balance.Add:
			spec.Kind = metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA
		}
		running = append(running, autoadmin.Procedure{
			ProcedureRecord: &storagepb.ProcedureRecord{Id: spec.RegionId, Spec: spec}, Leader: metasrv.NodeID(spec.NodeId),
		})
	}
	for _, d := range p.scheduler.Round(p.histories.wallTime(at+p.scenario.Step), heartbeats, running, p.tables) {
		if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION {
			p.split(at, d)
			continue
		}
		op := balance.Move
		if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER {
			op = balance.Lead
		}
		from, to := int(d.FromNodeId), int(d.ToNodeId)
		decided = append(decided, balance.Decision{Op: op, Region: p.histories.regionIndex(metasrv.RegionID(d.RegionId)), From: from, To: to, Why: d.Reason})
	}
	return decided
}

// tables yields each table with the current state of its regions.
func (p *productionPolicy) tables(yield func(autoadmin.Table) bool) {
	var regions []balance.Region
	for k, positions := range p.histories.tables {
		if p.absentTables[p.histories.tableNumbers[k]] {
			continue
		}
		regions = regions[:0]
		for _, i := range positions {
			r := p.visible.Regions[i]
			r.Fixed = len(r.Replicas) == 0 || slices.ContainsFunc(p.lostReplicas, func(l lostReplica) bool { return l.region == i })
			regions = append(regions, r)
		}
		index, origins := p.histories.recorder.Regions(tableID(k))
		if !yield(autoadmin.Table{ID: tableID(k), Name: metasrv.TableName{Table: strconv.Itoa(p.histories.tableNumbers[k])}, Regions: regions, Index: index, Origins: origins}) {
			return
		}
	}
}
