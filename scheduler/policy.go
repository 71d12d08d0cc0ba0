package scheduler

import (
	"math"
	"strings"

	"github.com/metasrv/metasrv"
)

// Policy decides which of two live datanodes is better for a replica.
type Policy struct {
	name  string
	score func(n *node) int64
}

// Names of the policies.
const (
	// PolicyDefault considers the replicas of the table, the replicas of the cluster and the
	// measured load, each relative to the node's capacity.
	PolicyDefault = "default"
	// PolicyLoadBased considers only the measured load. It assumes that a new replica causes as
	// much load as an average replica of the cluster.
	PolicyLoadBased = "load_based"
	// PolicyRoundRobin distributes the replicas of a table evenly. It ignores the load and the
	// capacity of the nodes.
	PolicyRoundRobin = "round_robin"
)

var policies = []Policy{
	{name: PolicyDefault, score: (*node).defaultScore},
	{name: PolicyLoadBased, score: (*node).loadScore},
	{name: PolicyRoundRobin, score: func(n *node) int64 { return int64(n.replicas) }},
}

// PolicyByName returns the policy with the given name. An empty name means the default policy. If
// the name is unknown, PolicyByName returns ErrInvalidArgument with the known names.
func PolicyByName(name string) (Policy, error) {
	if name == "" {
		name = PolicyDefault
	}
	for _, p := range policies {
		if p.name == name {
			return p, nil
		}
	}
	return Policy{}, metasrv.InvalidArgument("placement_policy", "%q is unknown; there are %s", name, strings.Join(PolicyNames(), ", "))
}

// PolicyNames returns the names of all policies. The default policy is the first.
func PolicyNames() []string {
	names := make([]string, len(policies))
	for i, p := range policies {
		names[i] = p.name
	}
	return names
}

// Name returns the policy's name.
func (p Policy) Name() string { return p.name }

// unit represents 1 in the fixed-point numbers of this package. Integers are used because the sum
// of floats depends on their order. Integers also make it easy to verify a score by hand.
const unit = 1000

// scoreInputs has the inputs for the score of a node, in thousandths.
type scoreInputs struct {
	// weight is the node's capacity relative to the average.
	weight int64
	// fairShare is the node's fair share of this table's replicas, at least one replica.
	fairShare int64
	// replicaDensity is the number of replicas of all tables on the node, relative to the average
	// for the node's weight.
	replicaDensity int64
	// load is how busy the node is: the average of the mean and the maximum over all dimensions.
	load int64
	// replicaLoad is the estimated load of one more replica.
	replicaLoad int64
}

// defaultScore returns the score for the default policy. A node with its fair share of the table
// gets 2 for the table. It gets 1 for an average number of replicas from all tables, and 2 if it is
// fully loaded. So a new, empty node gets at most about half more than its fair share of a table. A
// busy node gets less than its share, and no replicas of a small table.
func (n *node) defaultScore() int64 {
	table := 2 * int64(n.replicas) * unit * unit / n.model.fairShare
	return table + n.model.replicaDensity + 2*n.model.load
}

func (n *node) loadScore() int64 { return n.model.load + int64(n.replicas)*n.model.replicaLoad }

// computeModels computes the models of all candidates, for a table with total replicas.
func computeModels(nodes []*node, total int) {
	computeWeights(nodes)
	computeLoads(nodes)
	var weights, replicas, load int64
	for _, n := range nodes {
		weights += n.model.weight
		replicas += int64(n.load.Replicas)
		load += n.model.load
	}
	// If the cluster has few replicas, most of the measured load has other causes. So one replica
	// counts as at most a tenth of a node.
	step := min(max(unit/50, load/max(1, replicas)), unit/minReplicasPerNode)
	if replicas == 0 {
		step = unit / 50
	}
	for _, n := range nodes {
		m := &n.model
		m.fairShare = max(unit, int64(total)*unit*m.weight/weights)
		m.replicaLoad = step * unit / m.weight
		if replicas > 0 {
			m.replicaDensity = min(3*unit, int64(n.load.Replicas)*unit*weights/(replicas*m.weight))
		}
	}
}

// computeWeights computes the weights of the nodes from their capacities. It uses only the
// dimensions that are known for all nodes.
func computeWeights(nodes []*node) {
	dimensions := [](func(*NodeLoad) float64){
		func(l *NodeLoad) float64 { return float64(l.RCUsPerSecond) },
		func(l *NodeLoad) float64 { return float64(l.WCUsPerSecond) },
		func(l *NodeLoad) float64 { return float64(l.CPUCores) },
		func(l *NodeLoad) float64 { return float64(l.MemoryBytes) },
		func(l *NodeLoad) float64 { return float64(l.DiskBytes) },
	}
	known := int64(0)
	for _, capacity := range dimensions {
		total := 0.0
		for _, n := range nodes {
			c := capacity(n.load)
			if c <= 0 {
				total = 0
				break
			}
			total += c
		}
		if total == 0 {
			continue
		}
		known++
		for _, n := range nodes {
			n.model.weight += int64(capacity(n.load) / total * float64(len(nodes)) * unit)
		}
	}
	for _, n := range nodes {
		if known == 0 {
			n.model.weight = unit
			continue
		}
		n.model.weight = min(max(n.model.weight/known, unit/4), 4*unit)
	}
}

// computeLoads computes how busy each node is. It ignores dimensions whose capacity is not known
// for all nodes, because a node must not look idle only because it reports less. A node without a
// report gets the average load.
func computeLoads(nodes []*node) {
	var measured, sum int64
	for _, n := range nodes {
		if n.load.Measured {
			measured++
		}
	}
	if measured == 0 {
		return
	}
	counted := int64(0)
	peaks := make([]int64, len(nodes))
	for _, d := range dimensions {
		if !capacityKnownForAll(nodes, d.usage) {
			continue
		}
		counted++
		each := d.meanReplicaLoad(nodes)
		for i, n := range nodes {
			used, capacity := d.usage(n.load)
			used += n.load.Arrived * min(each, capacity/minReplicasPerNode)
			if d.reserved != nil {
				used = max(used, d.reserved(n.load))
			}
			s := share(used, capacity)
			n.model.load += s
			peaks[i] = max(peaks[i], s)
		}
	}
	for i, n := range nodes {
		n.model.load = (n.model.load/counted + peaks[i]) / 2
		if n.load.Measured {
			sum += n.model.load
		}
	}
	for _, n := range nodes {
		if !n.load.Measured {
			n.model.load = sum / measured
		}
	}
}

// dimension is a kind of load.
type dimension struct {
	usage func(*NodeLoad) (used, capacity float64)
	// growsWithReplicas means that a new replica soon adds to this kind of load.
	growsWithReplicas bool
	// reserved returns the reserved amount. It may be nil.
	reserved func(*NodeLoad) float64
}

var dimensions = []dimension{
	{usage: func(l *NodeLoad) (float64, float64) { return l.CPU, 1 }, growsWithReplicas: true},
	{
		usage:    func(l *NodeLoad) (float64, float64) { return l.reads(), float64(l.RCUsPerSecond) },
		reserved: func(l *NodeLoad) float64 { return float64(l.ReservedRCUs) }, growsWithReplicas: true,
	},
	{
		usage:    func(l *NodeLoad) (float64, float64) { return l.writes(), float64(l.WCUsPerSecond) },
		reserved: func(l *NodeLoad) float64 { return float64(l.ReservedWCUs) }, growsWithReplicas: true,
	},
	{usage: func(l *NodeLoad) (float64, float64) { return float64(l.MemoryUsed), float64(l.MemoryBytes) }},
	{usage: func(l *NodeLoad) (float64, float64) { return float64(l.DiskUsed), float64(l.DiskBytes) }},
}

// reads and writes return the rates that the node is expected to serve.
func (n *NodeLoad) reads() float64 {
	if n.ExpectedRCUs > 0 {
		return n.ExpectedRCUs
	}
	return n.RCUs
}

func (n *NodeLoad) writes() float64 {
	if n.ExpectedWCUs > 0 {
		return n.ExpectedWCUs
	}
	return n.WCUs
}

// One replica counts as at most 1/minReplicasPerNode of a node's capacity. If the cluster has few
// replicas, most of the load has other causes.
const minReplicasPerNode = 10

// meanReplicaLoad returns the mean load of a replica, or 0 if a new replica doesn't soon add to
// this dimension.
func (d *dimension) meanReplicaLoad(nodes []*node) float64 {
	if !d.growsWithReplicas {
		return 0
	}
	sum, replicas := 0.0, 0.0
	for _, n := range nodes {
		if n.load.Measured {
			if used, _ := d.usage(n.load); used > 0 { // not NaN
				sum += used
			}
			replicas += max(0, float64(n.load.Replicas)-n.load.Arrived)
		}
	}
	return sum / max(1, replicas)
}

func capacityKnownForAll(nodes []*node, dimension func(*NodeLoad) (used, capacity float64)) bool {
	for _, n := range nodes {
		if _, capacity := dimension(n.load); n.load.Measured && capacity <= 0 {
			return false
		}
	}
	return true
}

// share returns used/capacity in thousandths, at most 2000. It returns 0 if a number is missing or
// invalid.
func share(used, capacity float64) int64 {
	s := used / capacity * unit
	if capacity <= 0 || math.IsNaN(s) || s < 0 {
		return 0
	}
	return int64(min(s, 2*unit))
}
