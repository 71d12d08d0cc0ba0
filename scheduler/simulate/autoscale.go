package simulate

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/capacity"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// nodeStartTime is how long the platform takes to start a node.
const nodeStartTime = 5 * time.Minute

// platform follows the advice of the policy capacity. A nil platform does nothing.
type platform struct {
	*productionPolicy
	advisor *capacity.SimulatedLoop
	// registered is true for the nodes that metasrv knows. spare is true for the nodes that the
	// platform may start.
	registered, spare []bool
	jobs              []*platformJob
	// statuses is a buffer for the heartbeats of the registered nodes.
	statuses []heartbeat.NodeStatus
}

// platformJob is a decision that the platform executes.
type platformJob struct {
	*metasrvpb.Decision
	starting []int
}

func newPlatform(live *productionPolicy) *platform {
	s := live.scenario
	if !s.Autoscale {
		return nil
	}
	p := &platform{productionPolicy: live, registered: make([]bool, len(s.Nodes))}
	for i, n := range s.Nodes {
		p.spare = append(p.spare, n.Absent && !p.hasEvents(i))
	}
	cluster := capacity.SimulatedCluster{Rules: p.visible.Rules, Replicas: p.replicasOn, CanDrain: p.canDrain}
	p.advisor = capacity.NewSimulatedLoop(cluster, p.histories.wallTime(-s.History))
	return p
}

func (p *platform) hasEvents(node int) bool {
	return slices.ContainsFunc(p.scenario.Events, func(e Event) bool { return e.Node == node })
}

func (p *platform) downgradeReason() string {
	if p == nil {
		return ""
	}
	return p.advisor.DowngradeReason()
}

// follow gives the heartbeats of a step to the policy, and advances its decisions. In the warm-up
// period, it only records the loads.
func (p *platform) follow(at int64, heartbeats []heartbeat.NodeStatus) {
	if p == nil {
		return
	}
	nodes, copies := p.registeredNodes(heartbeats), map[metasrv.NodeID]int{}
	for i, count := range p.copyCounts {
		if count > 0 {
			copies[metasrv.NodeID(i)] = count
		}
	}
	end := p.histories.wallTime(at + p.scenario.Step)
	for now := p.histories.wallTime(at).Truncate(time.Minute).Add(time.Minute); !now.After(end); now = now.Add(time.Minute) {
		if at < 0 {
			p.advisor.Observe(now, nodes)
		} else if d := p.advisor.Round(now, nodes, copies); d != nil {
			p.accept(d)
			p.scaling = append(p.scaling, describeScaling(at, d))
		}
	}
	for _, job := range p.jobs {
		if p.advance(job, at, end) {
			job.State, job.EndedAtMs = metasrvpb.DecisionState_DECISION_STATE_DONE, end.UnixMilli()
		}
	}
	p.jobs = slices.DeleteFunc(p.jobs, func(job *platformJob) bool { return job.EndedAtMs != 0 })
}

func (p *platform) registeredNodes(heartbeats []heartbeat.NodeStatus) []heartbeat.NodeStatus {
	replicas := make([]int, len(heartbeats))
	for i := range p.visible.Regions {
		for _, n := range p.visible.Regions[i].Replicas {
			replicas[n]++
		}
	}
	p.statuses = p.statuses[:0]
	for i, s := range heartbeats {
		p.registered[i] = p.registered[i] || s.Heard
		if p.registered[i] {
			s.Replicas = replicas[i]
			p.statuses = append(p.statuses, s)
		}
	}
	return p.statuses
}

// accept reserves the spare nodes for d, or refuses d if none fits.
func (p *platform) accept(d *metasrvpb.Decision) {
	job, needs := &platformJob{Decision: d}, d.NeededPools
	if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE {
		needs = []*metasrvpb.PoolNeed{{Count: 1, Labels: p.visible.Nodes[d.FromNodeId].Labels}}
	}
	for _, need := range needs {
		missing := need.Count
		for i, n := range p.visible.Nodes {
			if missing > 0 && p.spare[i] && need.Accepts(n.Labels, 0) {
				p.spare[i], job.starting = false, append(job.starting, i)
				missing--
			}
		}
	}
	if len(needs) > 0 && len(job.starting) == 0 {
		d.State, d.EndedAtMs = metasrvpb.DecisionState_DECISION_STATE_REJECTED, d.DecidedAtMs
		return
	}
	p.jobs = append(p.jobs, job)
}

// advance starts the job's new nodes, and then drains and stops its old node. It reports whether
// the job is done.
func (p *platform) advance(job *platformJob, at int64, now time.Time) bool {
	if len(job.starting) > 0 && now.Sub(time.UnixMilli(job.DecidedAtMs)) < nodeStartTime {
		return false
	}
	for _, i := range job.starting {
		p.visible.Nodes[i].Live = true
		p.records[i].Drain = metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
	}
	job.starting = nil
	if job.Kind == metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE {
		return true
	}
	old := int(job.FromNodeId)
	if p.visible.Nodes[old].Live && !p.drain(old, at) {
		return false
	}
	p.visible.Nodes[old].Live, p.registered[old], p.spare[old] = false, false, !p.hasEvents(old)
	return true
}

// drain starts moves off a node, within the limit of copies. It reports whether the node is empty.
func (p *platform) drain(node int, at int64) bool {
	p.records[node].Drain = metasrvpb.NodeDrain_NODE_DRAIN_DRAINING
	constraints, empty := p.placementChecker(), p.copyCounts[node] == 0
	for i := range p.regionsOn(node) {
		empty = false
		if p.busy[i] || p.isAtCopyLimit(node) {
			continue
		}
		if to, found := p.drainTarget(constraints, i, node); found && !p.isAtCopyLimit(to) {
			d := balance.Decision{Op: balance.Move, Region: i, From: node, To: to, Why: fmt.Sprintf("node %d is drained", node)}
			p.beginCopy(d, node)
			p.logDecisions(at, d)
		}
	}
	return empty
}

// drainTarget returns the least utilised node that may take a region's replica from a node.
func (p *platform) drainTarget(constraints *placement.Cluster, region, from int) (node int, found bool) {
	r := &p.visible.Regions[region]
	violates := func(n int) placement.Constraints {
		return constraints.Check(&placement.Region{Rules: r.Rules, Replicas: r.Replicas, Size: r.MB}, placement.MoveReplica(from, n)).Violates
	}
	allowed := slices.DeleteFunc(p.nodesWithoutReplica(r), func(n int) bool { return violates(n) != 0 })
	if len(allowed) == 0 {
		return 0, false
	}
	return p.bestNode(allowed, violates), true
}

// canDrain reports whether a node can be removed. A node stays for its events.
func (p *platform) canDrain(id metasrv.NodeID) bool {
	constraints := p.placementChecker()
	for i := range p.regionsOn(int(id)) {
		if _, found := p.drainTarget(constraints, i, int(id)); !found {
			return false
		}
	}
	return !p.hasEvents(int(id))
}

// regionsOn yields the index of each region with a replica on node, and that replica's position.
func (p *platform) regionsOn(node int) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		for i := range p.visible.Regions {
			if k := slices.Index(p.visible.Regions[i].Replicas, node); k >= 0 && !yield(i, k) {
				return
			}
		}
	}
}

func (p *platform) replicasOn(id metasrv.NodeID) iter.Seq[capacity.SimulatedReplica] {
	return func(yield func(capacity.SimulatedReplica) bool) {
		for i, k := range p.regionsOn(int(id)) {
			r, unit := &p.visible.Regions[i], p.histories.unitsPerLoad
			if !yield(capacity.SimulatedReplica{
				Region: p.histories.ids[i], Rules: r.Rules, ReplicationFactor: len(r.Replicas), Leads: k == 0, Bytes: r.MB * 1e6,
				Rates: heartbeat.Rates{RCUs: p.loads[i].Read * r.ReadShare(k) * unit, WCUs: p.loads[i].Write * unit},
			}) {
				return
			}
		}
	}
}

func describeScaling(at int64, d *metasrvpb.Decision) string {
	outcome := "followed"
	if d.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED {
		outcome = "had no spare node for"
	}
	return fmt.Sprintf("At second %d, the platform %s this advice: %s", at, outcome, d.Reason)
}
