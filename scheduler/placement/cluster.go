package placement

import (
	"encoding/binary"
	"sync"
)

// Throughput is a rate of reads and writes, in capacity units per second.
type Throughput struct{ RCUs, WCUs float64 }

// Plus returns t + times × more.
func (t Throughput) Plus(times float64, more Throughput) Throughput {
	return Throughput{t.RCUs + times*more.RCUs, t.WCUs + times*more.WCUs}
}

// Max returns the higher reads and the higher writes of two throughputs.
func (t Throughput) Max(other Throughput) Throughput {
	return Throughput{max(t.RCUs, other.RCUs), max(t.WCUs, other.WCUs)}
}

// Node is a datanode.
type Node struct {
	// Labels are what placement rules ask for. The labels zone, rack and host are failure domains.
	Labels map[string]string
	// Available says that the node could get replicas now. A region needn't use the failure domains
	// of unavailable nodes.
	Available bool
	// Draining says that the node is drained, or being drained.
	Draining bool
	// Disk is the size of the node's disk, or 0 if it is unknown. DiskUsed has the same unit.
	Disk, DiskUsed float64
	// Capacity is what the node can serve, or 0 if it is unknown. Reserved is what tables have
	// reserved on the node. Used is the load, in which reservations count even if they are idle.
	Capacity, Reserved, Used Throughput
}

// Overbooked reports whether more is reserved on the node than it can serve.
func (n *Node) Overbooked() bool { return n.overbookedBy(n.Reserved) }

// overbookedBy reports whether a reservation contributes to overbooking the node.
func (n *Node) overbookedBy(r Throughput) bool {
	return r.RCUs > 0 && n.Capacity.RCUs > 0 && n.Reserved.RCUs > n.Capacity.RCUs ||
		r.WCUs > 0 && n.Capacity.WCUs > 0 && n.Reserved.WCUs > n.Capacity.WCUs
}

// knowsCapacityFor reports whether the node states its capacity for each kind of throughput in r.
func (n *Node) knowsCapacityFor(r Throughput) bool {
	return (r.RCUs == 0 || n.Capacity.RCUs > 0) && (r.WCUs == 0 || n.Capacity.WCUs > 0)
}

// Region is a region with its replicas. Nodes and rules are named by their positions in a Cluster.
type Region struct {
	// Rules are the rules that apply to the region.
	Rules []int
	// Replicas are the nodes with a replica. The first one leads.
	Replicas []int
	// Size is the size of a replica, in the unit of Node.Disk.
	Size float64
	// Reserved is what each replica reserves. Load is the load of the replica that is placed.
	Reserved, Load Throughput
}

// Cluster has nodes and placement rules. Any number of goroutines may use it while Nodes doesn't
// change.
type Cluster struct {
	// Nodes are the nodes. The caller may change their disks and throughputs between two calls.
	Nodes []Node

	rules []rule
	// domains has the zones, the racks and the hosts. It is empty if no node has such a label.
	domains []level

	mu sync.Mutex
	// options has the results of spreadOptionsOf, by the rules of a region.
	options map[string]*spreadOptions
}

// rule is a Rule, evaluated for each node.
type rule struct {
	*Rule
	// fit says for each node whether it has the labels that the rule asks for.
	fit []bool
	// spread has each node's value of the label Spread. It is nil if the rule has no such label.
	spread level
}

// level is one level of failure domains, such as racks. It has the domain number of each node. The
// numbers are below twice the number of nodes.
type level []int

// New returns a cluster. It doesn't copy the slices.
func New(nodes []Node, rules []Rule) *Cluster {
	c := &Cluster{Nodes: nodes, rules: make([]rule, len(rules))}
	for i := range rules {
		r := rule{Rule: &rules[i], fit: make([]bool, len(nodes))}
		for n := range nodes {
			r.fit[n] = r.Fits(nodes[n].Labels)
		}
		if r.Spread != "" && !r.Leaders {
			r.spread = c.level(func(l map[string]string) domain { return domain{l[r.Spread]} }, nil)
		}
		c.rules[i] = r
	}
	for i := range nodes {
		if l := nodes[i].Labels; l["zone"] != "" || l["rack"] != "" || l["host"] != "" {
			c.domains = []level{
				c.level(func(l map[string]string) domain { return domain{l["zone"]} }, nil),
				c.level(func(l map[string]string) domain { return domain{l["zone"], l["rack"]} }, func(d domain) bool { return d[1] == "" }),
				c.level(func(l map[string]string) domain { return domain{l["zone"], l["rack"], l["host"]} }, func(d domain) bool { return d[2] == "" }),
			}
			break
		}
	}
	return c
}

// domain is the value of a label, or a zone with a rack and a host.
type domain [3]string

// domainLabels has the label of each level in Cluster.domains, and domainConstraints its
// constraint.
var (
	domainLabels      = [...]string{"zone", "rack", "host"}
	domainConstraints = [...]Constraints{Zones, Racks, Hosts}
)

// level numbers the domains of the nodes. A node shares a domain with no other node if alone says
// so. alone may be nil.
func (c *Cluster) level(of func(labels map[string]string) domain, alone func(domain) bool) level {
	known, all := map[domain]int{}, make(level, len(c.Nodes))
	for i := range c.Nodes {
		d := of(c.Nodes[i].Labels)
		if alone != nil && alone(d) {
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

// distinct returns how many domains some nodes are in.
func (l level) distinct(nodes []int) int {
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

// Levels returns what the replicas of a region are spread over, the most important first: the
// labels of its rules, then zones, racks and hosts. Each level has a number for each node, which is
// below twice the number of nodes. The caller must not change the lists.
//
// All nodes without a zone, or without the label of a rule, share one number. A node without a rack
// or a host shares it with no other node.
func (c *Cluster) Levels(rules []int) (levels [][]int) {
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

// spreadOptions says how far the replicas of a region can be spread, on the available nodes that
// its rules allow.
type spreadOptions struct {
	// domains has the numbers of zones, racks and hosts. Only nodes with the label count. So
	// replicas don't crowd onto a node whose labels were forgotten.
	domains [len(domainLabels)]int
	// values has the number of values for each rule of the cluster that spreads the region.
	values []int
}

func (c *Cluster) spreadOptionsOf(rules []int) *spreadOptions {
	var buf [32]byte
	key := buf[:0]
	for _, i := range rules {
		key = binary.AppendVarint(key, int64(i))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if known := c.options[string(key)]; known != nil {
		return known
	}
	found := &spreadOptions{values: make([]int, len(c.rules))}
	for k, l := range c.domains {
		found.domains[k] = c.countDomains(l, rules, domainLabels[k])
	}
	for _, i := range rules {
		if spread := c.rules[i].spread; spread != nil {
			found.values[i] = c.countDomains(spread, rules, "")
		}
	}
	if c.options == nil {
		c.options = map[string]*spreadOptions{}
	}
	c.options[string(key)] = found
	return found
}

// countDomains returns the number of domains with an available node that some rules allow. Unless
// label is "", the node must have the label.
func (c *Cluster) countDomains(l level, rules []int, label string) int {
	seen := map[int]bool{}
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Available && c.forbiddingRule(rules, i) < 0 && (label == "" || n.Labels[label] != "") {
			seen[l[i]] = true
		}
	}
	return len(seen)
}

// forbiddingRule returns the first of some rules that allows no replica on a node, or -1.
func (c *Cluster) forbiddingRule(rules []int, node int) int {
	for _, i := range rules {
		if r := &c.rules[i]; !r.Leaders && !r.fit[node] {
			return i
		}
	}
	return -1
}
