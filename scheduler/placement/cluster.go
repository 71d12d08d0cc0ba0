package placement

import (
	"encoding/binary"
	"sync"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Throughput is a rate of reads and writes, in capacity units per second.
type Throughput struct{ RCUs, WCUs float64 }

// Plus returns t + factor × other.
func (t Throughput) Plus(factor float64, other Throughput) Throughput {
	return Throughput{t.RCUs + factor*other.RCUs, t.WCUs + factor*other.WCUs}
}

// Max returns the component-wise maximum of t and other.
func (t Throughput) Max(other Throughput) Throughput {
	return Throughput{max(t.RCUs, other.RCUs), max(t.WCUs, other.WCUs)}
}

// Node is a datanode.
type Node struct {
	// Labels are the node's labels, which placement rules match against. The labels zone, rack and
	// host define failure domains.
	Labels map[string]string
	// Available reports whether the node can accept replicas now. Regions are not required to
	// spread to failure domains without an available node.
	Available bool
	// Draining reports whether the node is draining or drained.
	Draining bool
	// Abilities are the optional features that the node supports.
	Abilities metasrvpb.AbilitySet
	// LacksDataVersion reports whether the node's program doesn't support the data version of its
	// cohort. Such a node supports no region.
	LacksDataVersion bool
	// SharedStore is the store that the node uses, or 0.
	SharedStore metasrv.StoreID
	// Disk is the size of the node's disk, or 0 if it is unknown. DiskUsed has the same unit.
	Disk, DiskUsed float64
	// Capacity is the node's maximum throughput, or 0 if unknown. Reserved is the throughput that
	// tables have reserved on it. Used is the current load, counting reserved throughput as used
	// even when idle.
	Capacity, Reserved, Used Throughput
}

// supports reports whether n has the abilities, the store and the data version that r requires.
func (n *Node) supports(r *Region) bool {
	return r.Abilities&^n.Abilities == 0 && r.SharedStore == n.SharedStore && !n.LacksDataVersion
}

// IsOverbooked reports whether the node's reserved throughput exceeds its capacity.
func (n *Node) IsOverbooked() bool { return n.isOverbookedFor(n.Reserved) }

// isOverbookedFor reports whether n's reservations exceed its capacity in a dimension (reads or
// writes) that r uses.
func (n *Node) isOverbookedFor(r Throughput) bool {
	return r.RCUs > 0 && n.Capacity.RCUs > 0 && n.Reserved.RCUs > n.Capacity.RCUs ||
		r.WCUs > 0 && n.Capacity.WCUs > 0 && n.Reserved.WCUs > n.Capacity.WCUs
}

// hasKnownCapacityFor reports whether n's capacity is known for each dimension (reads or writes)
// that r uses.
func (n *Node) hasKnownCapacityFor(r Throughput) bool {
	return (r.RCUs == 0 || n.Capacity.RCUs > 0) && (r.WCUs == 0 || n.Capacity.WCUs > 0)
}

// Region describes a region's placement. It references nodes and rules by their indexes in a
// Cluster.
type Region struct {
	// Rules lists the indexes of the placement rules that apply to the region.
	Rules []int
	// Abilities are the abilities that the region's table requires of its nodes.
	Abilities metasrvpb.AbilitySet
	// SharedStore is the store with the region's data, or 0.
	SharedStore metasrv.StoreID
	// Replicas lists the indexes of the nodes that host a replica, leader first.
	Replicas []int
	// Size is the size of a replica, in the unit of Node.Disk.
	Size float64
	// Reserved is the throughput that each replica reserves. Load is the load of the replica being
	// added or moved.
	Reserved, Load Throughput
}

// Cluster checks placements against a set of nodes and rules. It is safe for concurrent use as long
// as Nodes is not modified.
type Cluster struct {
	// Nodes lists the datanodes. The caller may update their disk and throughput fields between
	// method calls.
	Nodes []Node

	rules []compiledRule
	// domains maps the nodes to zones, racks and hosts, in that order. It is empty if no node has
	// any of these labels.
	domains []domainLevel

	mu sync.Mutex
	// domainCountCache caches the results of usableDomainsFor, keyed by abilities and rule indexes.
	domainCountCache map[string]*usableDomains
}

// compiledRule is a Rule with its label matches precomputed for each node.
type compiledRule struct {
	*Rule
	// nodeMatches reports, by node index, whether the node's labels match the rule.
	nodeMatches []bool
	// spread groups the nodes by their value of the Rule.Spread label. It is nil if the rule
	// doesn't spread replicas.
	spread domainLevel
}

// domainLevel maps each node index to a failure domain id at one level, such as racks. Ids are less
// than twice the number of nodes.
type domainLevel []int

// New returns a Cluster for the given nodes and rules. It retains both slices.
func New(nodes []Node, rules []Rule) *Cluster {
	c := &Cluster{Nodes: nodes, rules: make([]compiledRule, len(rules))}
	for i := range rules {
		r := compiledRule{Rule: &rules[i], nodeMatches: make([]bool, len(nodes))}
		for n := range nodes {
			r.nodeMatches[n] = r.MatchesLabels(nodes[n].Labels)
		}
		if r.Spread != "" && !r.Leaders {
			r.spread = c.newDomainLevel(func(l map[string]string) domainKey { return domainKey{l[r.Spread]} }, nil)
		}
		c.rules[i] = r
	}
	for i := range nodes {
		if l := nodes[i].Labels; l["zone"] != "" || l["rack"] != "" || l["host"] != "" {
			c.domains = []domainLevel{
				c.newDomainLevel(func(l map[string]string) domainKey { return domainKey{l["zone"]} }, nil),
				c.newDomainLevel(func(l map[string]string) domainKey { return domainKey{l["zone"], l["rack"]} }, func(d domainKey) bool { return d[1] == "" }),
				c.newDomainLevel(func(l map[string]string) domainKey { return domainKey{l["zone"], l["rack"], l["host"]} }, func(d domainKey) bool { return d[2] == "" }),
			}
			break
		}
	}
	return c
}

// domainKey identifies a failure domain by label values: either a single value, or the path zone,
// rack, host.
type domainKey [3]string

// domainLabels and domainConstraints hold the label name and the constraint for each level of
// Cluster.domains.
var (
	domainLabels      = [...]string{"zone", "rack", "host"}
	domainConstraints = [...]Constraints{Zones, Racks, Hosts}
)

// newDomainLevel assigns each node the id of the failure domain that domainOf returns for its
// labels. If the optional isUnlabelled returns true, the node gets a unique id instead.
func (c *Cluster) newDomainLevel(domainOf func(labels map[string]string) domainKey, isUnlabelled func(domainKey) bool) domainLevel {
	known, all := map[domainKey]int{}, make(domainLevel, len(c.Nodes))
	for i := range c.Nodes {
		d := domainOf(c.Nodes[i].Labels)
		if isUnlabelled != nil && isUnlabelled(d) {
			all[i] = len(c.Nodes) + i
			continue
		}
		number, is := known[d]
		if !is {
			number = len(known)
			known[d] = number
		}
		all[i] = number
	}
	return all
}

// countDistinct returns the number of distinct failure domains among the given nodes.
func (l domainLevel) countDistinct(nodes []int) int {
	count := len(nodes)
	for i, n := range nodes {
		for _, other := range nodes[:i] {
			if l[other] == l[n] {
				count--
				break
			}
		}
	}
	return count
}

// DomainLevels returns the failure domain levels for a region with the given rules, most important
// first: the rules' Spread labels, then zones, racks and hosts. Each level maps a node index to a
// domain id, which is less than twice the number of nodes. The caller must not modify the slices.
//
// Nodes without a zone or Spread label share one id. Nodes without a rack or host label each get a
// unique id.
func (c *Cluster) DomainLevels(rules []int) (levels [][]int) {
	for _, i := range rules {
		if spread := c.rules[i].spread; spread != nil {
			levels = append(levels, spread)
		}
	}
	for _, l := range c.domains {
		levels = append(levels, l)
	}
	return levels
}

// usableDomains counts the failure domains that a region could use, considering only available
// nodes that its rules and required abilities allow.
type usableDomains struct {
	// domains holds the number of usable zones, racks and hosts. Unlabelled nodes are not counted,
	// so that a missing label doesn't attract replicas.
	domains [len(domainLabels)]int
	// spreadValues holds the number of usable values of each rule's Spread label, by rule index.
	spreadValues []int
}

func (c *Cluster) usableDomainsFor(r *Region) *usableDomains {
	var buf [32]byte
	key := binary.AppendUvarint(binary.AppendUvarint(buf[:0], uint64(r.Abilities)), uint64(r.SharedStore))
	for _, i := range r.Rules {
		key = binary.AppendVarint(key, int64(i))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if known := c.domainCountCache[string(key)]; known != nil {
		return known
	}
	found := &usableDomains{spreadValues: make([]int, len(c.rules))}
	for k, l := range c.domains {
		found.domains[k] = c.countDomains(l, r, domainLabels[k])
	}
	for _, i := range r.Rules {
		if spread := c.rules[i].spread; spread != nil {
			found.spreadValues[i] = c.countDomains(spread, r, "")
		}
	}
	if c.domainCountCache == nil {
		c.domainCountCache = map[string]*usableDomains{}
	}
	c.domainCountCache[string(key)] = found
	return found
}

// countDomains counts the failure domains in l that contain an available node allowed for r. If
// label is not "", only nodes with that label count.
func (c *Cluster) countDomains(l domainLevel, r *Region, label string) int {
	seen := map[int]bool{}
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Available && n.supports(r) && c.forbiddingRule(r.Rules, i) < 0 && (label == "" || n.Labels[label] != "") {
			seen[l[i]] = true
		}
	}
	return len(seen)
}

// forbiddingRule returns the first element of rules that forbids replicas on the given node, or -1.
func (c *Cluster) forbiddingRule(rules []int, node int) int {
	for _, i := range rules {
		if r := &c.rules[i]; !r.Leaders && !r.nodeMatches[node] {
			return i
		}
	}
	return -1
}
