package capacity

import (
	"cmp"
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// tableClass has the pools of the tables with the same rules, abilities and replication factor.
type tableClass struct {
	// tier has the datanodes that the tables may use. leaders has the datanodes that may lead.
	tier, leaders *pool
	// emptyPool has the requirements that only new datanodes can meet, or is nil.
	emptyPool *emptyPool
	// maxCapacity is the capacity of the tier's largest datanode.
	maxCapacity float64
	// slots has a pool for each replica of a region. Spreading confines that replica to it.
	slots []*pool
	// pinned has the failure domain of each datanode, if each domain has exactly one replica.
	pinned map[metasrv.NodeID]*pool
}

func (s *surveyor) newTableClass(rules []int, need *metasrvpb.PoolNeed, factor int) *tableClass {
	all := selector{need: need}
	leaders := all
	var spread []string
	var replicaRules []int
	for _, i := range rules {
		rule := &s.rules[i]
		leaders = leaders.following(rule)
		if !rule.Leaders {
			all, spread = all.following(rule), append(spread, rule.Spread)
			replicaRules = append(replicaRules, i)
		}
	}
	c := &tableClass{tier: s.poolOf(all), leaders: s.poolOf(leaders), pinned: map[metasrv.NodeID]*pool{}}
	c.tier.isTier = true
	if !c.tier.members.includes(c.leaders.members) {
		c.leaders = c.tier
	}
	c.slots = slices.Repeat([]*pool{c.tier}, max(1, factor))
	c.emptyPool = cmp.Or(s.emptyPoolOf(all, replicaRules, len(c.slots)), s.emptyPoolOf(leaders, rules, 1))
	nodes := slices.DeleteFunc(slices.Clone(s.nodes), func(n Node) bool { return !c.tier.members[n.ID] })
	if len(nodes) == 0 {
		return c
	}
	slices.SortStableFunc(nodes, func(a, b Node) int { return cmp.Compare(b.Capacity, a.Capacity) })
	c.maxCapacity = nodes[0].Capacity
	for _, label := range append(spread, zoneLabel, "rack") {
		if values := failureDomains(nodes, label); len(values) > 1 {
			s.spreadOverDomains(c, label, values)
			return c
		}
	}
	s.spreadOverNodes(c, nodes)
	return c
}

// following returns s, narrowed to the datanodes that a rule allows.
func (s selector) following(rule *placement.Rule) selector {
	for name, value := range rule.Require {
		s = s.requiring(name, value)
	}
	for name, value := range rule.Forbid {
		s = s.forbidding(name, value)
	}
	return s
}

// failureDomains returns the values of a label, the value with the most capacity first. Datanodes
// without the label come last. It returns nil if a new datanode is likely a domain of its own.
func failureDomains(nodes []Node, label string) []string {
	capacities := map[string]float64{}
	for _, n := range nodes {
		capacities[n.labels[label]] += n.Capacity
	}
	_, unlabelled := capacities[""]
	if label == "host" || label == "rack" && unlabelled || label != zoneLabel && len(capacities) == len(nodes) {
		return nil
	}
	if unlabelled {
		capacities[""] = -1
	}
	return slices.SortedFunc(maps.Keys(capacities), func(a, b string) int { return cmp.Or(cmp.Compare(capacities[b], capacities[a]), cmp.Compare(a, b)) })
}

// spreadOverDomains sets the slots of c. With enough replicas, each domain has one. With fewer, the
// second replica is outside the largest domain, the third outside the two largest, and so on.
func (s *surveyor) spreadOverDomains(c *tableClass, label string, values []string) {
	tier := c.tier.selectors[0]
	others := tier
	for i, value := range values[:min(len(values), len(c.slots))] {
		if len(values) <= len(c.slots) && value != "" {
			c.slots[i] = s.poolOf(tier.requiring(label, value))
		} else {
			c.slots[i] = s.poolOf(others)
		}
		others = others.forbidding(label, value)
		if len(values) == len(c.slots) {
			for id := range c.slots[i].members {
				c.pinned[id] = c.slots[i]
			}
		}
	}
}

// spreadOverNodes sets the slots of c without failure domains. A large datanode can hold only one
// replica of each region. nodes is sorted by capacity, the largest first.
func (s *surveyor) spreadOverNodes(c *tableClass, nodes []Node) {
	others := c.tier.selectors[0]
	for i := 1; i < min(len(c.slots), len(nodes)); i++ {
		if nodes[i-1].Capacity > nodes[len(nodes)-1].Capacity {
			others.except = append(slices.Clone(others.except), nodes[i-1].ID)
		}
		c.slots[i] = s.poolOf(others)
	}
}

// confine adds the demand of n's leaders or followers to their pools. stored has the writes and the
// data. Reads are not confined to a failure domain, because they move with the leadership.
func (c *tableClass) confine(n Node, leads bool, reads float64, stored demand) {
	c.tier.maxReplicas = max(c.tier.maxReplicas, len(c.slots))
	reading, storing := c.tier, c.slots
	switch hasLeaderRule := len(c.leaders.members) < len(c.tier.members); {
	case hasLeaderRule && leads:
		reading, storing = c.leaders, []*pool{c.leaders}
	case c.pinned[n.ID] != nil:
		storing = []*pool{c.pinned[n.ID]}
	case hasLeaderRule: // the slot that the leader takes is unknown
		storing = []*pool{c.tier}
	}
	reading.confined[n.ID] = reading.confined[n.ID].plus(1, demand{load: reads})
	for _, p := range storing {
		p.confined[n.ID] = p.confined[n.ID].plus(1/float64(len(storing)), stored)
	}
}

// poolOfBusy returns the pool that must serve most of the load of a replica on n.
func (c *tableClass) poolOfBusy(n Node, r replica) *pool {
	switch {
	case r.leads && len(c.leaders.members) < len(c.tier.members):
		return c.leaders
	case r.writes > r.reads:
		return cmp.Or(c.pinned[n.ID], c.tier)
	}
	return c.tier
}
