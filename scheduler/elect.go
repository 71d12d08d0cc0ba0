package scheduler

import (
	"cmp"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Elector chooses new region leaders, one region at a time. It counts its earlier choices, so that
// the regions of a failed node are spread over all eligible nodes.
type Elector struct {
	nodes map[metasrv.NodeID]*node
	// meanLeaders is the average number of regions that a node leads, at least 1.
	meanLeaders int64
}

// NewElector returns an Elector for the registered nodes.
func NewElector(nodes []NodeLoad) *Elector {
	e := &Elector{nodes: make(map[metasrv.NodeID]*node, len(nodes))}
	var list []*node
	leaders := int64(0)
	for i := range nodes {
		if nodes[i].Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
			continue
		}
		n := &node{load: &nodes[i], leaders: nodes[i].Leaders}
		e.nodes[n.load.ID] = n
		list = append(list, n)
		leaders += int64(n.leaders)
	}
	if len(list) == 0 {
		return e
	}
	computeWeights(list)
	computeLoads(list)
	e.meanLeaders = max(1, leaders/int64(len(list)))
	return e
}

// Choose returns the index of the candidate that should lead a region next, or -1 if none can. It
// is ChooseWithRules without placement rules.
func (e *Elector) Choose(previousLeader metasrv.NodeID, candidates []metasrv.NodeID) int {
	return e.ChooseWithRules(nil, previousLeader, candidates)
}

// ChooseWithRules returns the index of the candidate that should lead a region next, or -1 if none
// can. The placement rules are only preferences, so that they never leave the region without a
// leader. Candidates are compared by these criteria, in order:
//
//   - fitness: a node should be live, able to execute instructions, not draining, and not in an
//     avoided zone
//   - rules: the placement rules should allow a leader on the node
//   - failure domain: the node should share neither host, rack nor zone with previousLeader
//   - cost: the node should lead few regions for its capacity, and have a low load
func (e *Elector) ChooseWithRules(rules []placement.Rule, previousLeader metasrv.NodeID, candidates []metasrv.NodeID) int {
	return e.ChooseWithAbilities(0, rules, previousLeader, candidates)
}

// ChooseWithAbilities is like ChooseWithRules, but first prefers nodes with the required abilities.
// A replica is on a node without them only if that node was downgraded.
func (e *Elector) ChooseWithAbilities(required metasrvpb.AbilitySet, rules []placement.Rule, previousLeader metasrv.NodeID, candidates []metasrv.NodeID) int {
	best, from := -1, e.nodes[previousLeader]
	var found leaderRank
	for i, id := range candidates {
		n := e.nodes[id]
		if n == nil || !canLead(n.load.State) {
			continue
		}
		r := e.rank(n, from, rules)
		if required.MissingIn(n.load.Info) != 0 {
			r.penalty += missingAbilityPenalty
		}
		if best < 0 || r.compare(found) < 0 {
			best, found = i, r
		}
	}
	if best >= 0 {
		e.nodes[candidates[best]].leaders++
	}
	return best
}

// missingAbilityPenalty is greater than every healthPenalty.
const missingAbilityPenalty = 100

// canLead reports whether a node in state s is eligible as a region leader. Suspect nodes qualify,
// because they usually recover soon.
func canLead(s metasrvpb.NodeState) bool {
	return s == metasrvpb.NodeState_NODE_STATE_LIVE || s == metasrvpb.NodeState_NODE_STATE_SUSPECT
}

// leaderRank is the sort key of a node that could lead a region. The node with the lowest rank is
// chosen.
type leaderRank struct {
	penalty int
	// violates is the set of placement rules that a leader on this node would violate.
	violates placement.Constraints
	// sharedDomainLevel is the smallest failure domain that the node shares with the previous
	// leader: 1 is the zone, 2 the rack, and 3 the host. It is 0 if they share none.
	sharedDomainLevel int
	cost              int64
	id                metasrv.NodeID
}

func (e *Elector) rank(n, from *node, rules []placement.Rule) leaderRank {
	var violates placement.Constraints
	if len(rules) > 0 {
		c, region := NewPlacementCluster([]NodeLoad{*n.load}, rules)
		violates = c.Check(&region, placement.AddReplica(0)).Violates & placement.AllRules
	}
	return leaderRank{
		violates:          violates,
		penalty:           healthPenalty(n.load),
		sharedDomainLevel: sharedDomainLevel(n, from),
		cost:              int64(n.leaders)*fixedPointScale*fixedPointScale/(n.inputs.weight*e.meanLeaders) + n.inputs.load,
		id:                n.load.ID,
	}
}

// healthPenalty returns a sort key for n's fitness as a region leader, where 0 is best. Draining
// nodes rank ahead of suspect or failing nodes, because they can still serve.
func healthPenalty(n *NodeLoad) int {
	switch {
	case n.Unable:
		return 4
	case n.State != metasrvpb.NodeState_NODE_STATE_LIVE:
		return 3
	case n.Draining:
		return 2
	case n.InAvoidedZone:
		return 1
	}
	return 0
}

func (r leaderRank) compare(o leaderRank) int {
	return cmp.Or(cmp.Compare(r.penalty, o.penalty), cmp.Compare(r.violates, o.violates),
		cmp.Compare(r.sharedDomainLevel, o.sharedDomainLevel), cmp.Compare(r.cost, o.cost), cmp.Compare(r.id, o.id))
}

// sharedDomainLevel returns the smallest failure domain that two nodes share: 3 for the host, 2 for
// the rack, 1 for the zone, 0 for none. Empty labels never match.
func sharedDomainLevel(n, from *node) int {
	if from == nil {
		return 0
	}
	same := func(a, b string) bool { return a != "" && a == b }
	switch {
	case same(n.load.Host, from.load.Host):
		return 3
	case same(n.load.Rack, from.load.Rack):
		return 2
	case same(n.load.Zone, from.load.Zone):
		return 1
	}
	return 0
}
