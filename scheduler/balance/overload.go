package balance

import (
	"cmp"
	"maps"
	"slices"

	"github.com/metasrv/metasrv/scheduler/placement"
)

const (
	// OverloadedUtilisation is the utilisation above which a node is overloaded.
	OverloadedUtilisation = 0.9
	// minRelief is the decrease of the utilisation that matters even if the overload remains.
	minRelief = 0.05
	// minExcess is the smallest decrease of the utilisation that counts as ending an overload.
	minExcess = 0.02
	// A plan examines the busiest replicas of the busiest overloaded nodes, up to these numbers.
	maxDiagnosedNodes, maxDiagnosedReplicas = 64, 256
	// minExplainedLoad is the part of a node's utilisation that its regions must account for.
	minExplainedLoad = 0.5
	// maxLoadScale caps the correction of load histories that lag behind a node's utilisation.
	maxLoadScale = 1.5
)

// OverloadStage is how long a node has been overloaded.
type OverloadStage uint8

// The stages of an overload.
const (
	// NoOverload includes an overload that has just begun.
	NoOverload OverloadStage = iota
	// RecentOverload is diagnosed, but may still be a burst.
	RecentOverload
	// LastingOverload also justifies a split.
	LastingOverload
)

// OverloadCause is why a plan does no more for an overloaded node.
type OverloadCause int

// The causes of an overload.
const (
	// NodesFull means that the nodes that the replicas may use have no room.
	NodesFull OverloadCause = iota
	// ChangeNotChosen means that a change would help now, but the plan has not chosen it.
	ChangeNotChosen
	// ChangeInCooldown means that a change would help, but its region has changed recently.
	ChangeInCooldown
	// ChangeThrottled means that a change would help, but its nodes are at their limit of copies.
	ChangeThrottled
	// RegionFixed means that a change would help, but its region is fixed or needs a repair.
	RegionFixed
	// RegionTooBusy means that other nodes have room, but only for a part of a region.
	RegionTooBusy
	// LoadUnexplained means that the node's regions account for little of its utilisation.
	LoadUnexplained
)

// Overload is the diagnosis of an overloaded node.
type Overload struct {
	// Node is an index into Cluster.Nodes.
	Node int
	// Planned lists the pending and new changes that unload the node, unless they hardly matter.
	Planned []Decision
	Cause   OverloadCause
	// Change is the move, leader transfer or split that would help. It is unset for NodesFull and
	// LoadUnexplained.
	Change Decision
	// Labels are the labels that a further node needs to take the busiest replica. Obstacle is what
	// keeps that replica from a node with room, if there is such a node. Both are for NodesFull.
	Labels   map[string]string
	Obstacle placement.Constraints
}

// Overloads returns the diagnoses of the last plan, the busiest node first.
func (p *Planner) Overloads() []Overload {
	if p.lastAssessment == nil {
		return nil
	}
	return p.lastAssessment.plan.overloads
}

// busyReplica is a replica with its current load.
type busyReplica struct {
	region, replica int
	load            float32
}

// overloadedNode collects the replicas of an overloaded node.
type overloadedNode struct {
	index    int
	replicas []busyReplica
	// load is the current load of all its replicas.
	load float32
}

// keepBusiest sorts the replicas, the busiest first, and drops those beyond the limit.
func (n *overloadedNode) keepBusiest() {
	slices.SortStableFunc(n.replicas, func(a, b busyReplica) int { return cmp.Compare(b.load, a.load) })
	n.replicas = n.replicas[:min(len(n.replicas), maxDiagnosedReplicas)]
}

// overloadedNodes returns the overloaded nodes with their busiest replicas.
func (p *plan) overloadedNodes() (all []*overloadedNode) {
	nodes := p.cluster.Nodes
	for i := range nodes {
		if p.nodes[i].live && nodes[i].Overload != NoOverload {
			all = append(all, &overloadedNode{index: i})
		}
	}
	if len(all) == 0 || p.cluster.IgnoreLoad {
		return nil
	}
	slices.SortStableFunc(all, func(a, b *overloadedNode) int {
		return cmp.Compare(nodes[b.index].Utilisation, nodes[a.index].Utilisation)
	})
	all = all[:min(len(all), maxDiagnosedNodes)]
	byIndex := make([]*overloadedNode, len(nodes))
	for _, n := range all {
		byIndex[n.index] = n
	}
	for i := range p.cluster.Regions {
		r := &p.cluster.Regions[i]
		for k, node := range r.Replicas {
			n := byIndex[node]
			if n == nil {
				continue
			}
			l := p.cluster.currentLoadOn(r, node)
			n.load += l
			if n.replicas = append(n.replicas, busyReplica{i, k, l}); len(n.replicas) == 2*maxDiagnosedReplicas {
				n.keepBusiest()
			}
		}
	}
	for _, n := range all {
		n.keepBusiest()
	}
	return all
}

// diagnoseOverloads finds out why nodes stay overloaded, and adds the splits that they need.
func (p *plan) diagnoseOverloads() {
	for _, n := range p.overloadedNodes() {
		o := p.diagnoseOverload(n)
		if o.Cause == ChangeNotChosen && !p.frozenRegions[o.Change.Region] && p.cluster.Nodes[n.index].Recent > OverloadedUtilisation && len(o.Planned) == 0 {
			o.Planned = append(o.Planned, p.relieve(n.index, o.Change))
		}
		p.overloads = append(p.overloads, o)
	}
}

// relieve plans d whatever its price. The histories expect the overload of the node to pass, but it
// hasn't.
func (p *plan) relieve(node int, d Decision) Decision {
	r := &p.cluster.Regions[d.Region]
	l := p.replicaLoadDelta(r, slices.Index(r.Replicas, d.From))
	if d.Op == Lead {
		l = p.transferCandidate(d.Region, d.To).delta
	}
	d = p.withUtilisation(d, &l)
	d.Why = cmp.Or(p.presentReason(d), p.nodeName(node)+" stays overloaded")
	p.addDecision(d, &l)
	p.deferred = true // the next change follows when this one is done
	return d
}

func (p *plan) diagnoseOverload(n *overloadedNode) Overload {
	node, trial := &p.cluster.Nodes[n.index], p.newShedding(n)
	o := Overload{Node: n.index, Planned: trial.applyPlanned()}
	excess := max(minExcess, float32(node.Utilisation)-OverloadedUtilisation)
	planned := trial.relief
	if planned < minExcess {
		o.Planned = nil
	}
	for _, cause := range []OverloadCause{ChangeNotChosen, ChangeThrottled, ChangeInCooldown, RegionFixed} {
		if first := trial.shed(cause); o.Cause == NodesFull && trial.relief-planned >= min(excess, minRelief) {
			o.Cause, o.Change = cause, first
		}
	}
	if float64(n.load) <= minExplainedLoad*node.Utilisation*node.Capacity {
		o.Cause = cmp.Or(o.Cause, LoadUnexplained)
		return o
	}
	if b, found := trial.replicaToSplit(); found {
		split := p.packingSplit(n.index, b)
		if o.Cause == NodesFull {
			o.Cause, o.Change = RegionTooBusy, split
		}
		if node.Overload == LastingOverload && trial.relief < excess {
			p.addSplit(split)
		}
	}
	if o.Cause == NodesFull {
		o.Labels, o.Obstacle = trial.describeUsableNodes(&p.cluster.Regions[n.replicas[0].region])
	}
	return o
}

// describeUsableNodes returns the labels that all nodes share that r's replica may use. It also
// returns the least severe violation of a move to a node with room.
func (s *shedding) describeUsableNodes(r *Region) (labels map[string]string, obstacle placement.Constraints) {
	p, from := s.plan, s.node.index
	labels = maps.Clone(p.cluster.Nodes[from].Labels)
	delete(labels, "host")
	for to, n := range p.cluster.Nodes {
		if !p.acceptsReplica(r, to) {
			continue
		}
		switch violates := p.checkMove(r, from, to).Violates; {
		case violates == 0:
			maps.DeleteFunc(labels, func(name, value string) bool { return n.Labels[name] != value })
		case s.levels[to] < splitThreshold && (obstacle == 0 || violates < obstacle):
			obstacle = violates
		}
	}
	return labels, obstacle
}
