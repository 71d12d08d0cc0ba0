package scheduler

import (
	"cmp"
	"math"
	"strings"

	"github.com/metasrv/metasrv"
)

// Policy is a scoring strategy that ranks live datanodes for a new replica.
type Policy struct {
	name  string
	score func(n *node) int64
}

// Names of the policies.
const (
	// PolicyDefault scores a node by its replicas of this table, its total replicas and its
	// measured load, each relative to its capacity.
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
	name = cmp.Or(name, PolicyDefault)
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

// fixedPointScale is 1.0 in this package's fixed-point arithmetic. Unlike floats, integers sum to
// the same result in any order, and make scores easy to verify by hand.
const fixedPointScale = 1000

// scoreInputs holds the inputs of a node's placement score, in thousandths.
type scoreInputs struct {
	// weight is the node's capacity relative to the average.
	weight int64
	// fairShare is the node's fair share of this table's replicas, at least one replica.
	fairShare int64
	// replicaDensity is the node's total replica count per capacity, relative to the cluster
	// average.
	replicaDensity int64
	// load is the node's utilisation: the midpoint of the mean and the maximum over its resources
	// (CPU, memory and so on).
	load int64
	// replicaLoad is the estimated load of one more replica.
	replicaLoad int64
	// partnerBias reorders nearly equal nodes, so that each gets many partners.
	partnerBias int64
}

// defaultScore returns n's score under the default policy; lower is better. The score is a weighted
// sum of three terms: the used fraction of n's fair share of this table (weight 2), n's replica
// density (weight 1), and n's load (weight 2).
//
// With these weights, a new, empty node receives at most about 1.5 times its fair share of a table.
// A busy node receives less than its share, and no replicas of a small table.
func (n *node) defaultScore() int64 {
	table := 2 * int64(n.replicas) * fixedPointScale * fixedPointScale / n.inputs.fairShare
	return table + n.inputs.replicaDensity + 2*n.inputs.load + n.inputs.partnerBias
}

func (n *node) loadScore() int64 { return n.inputs.load + int64(n.replicas)*n.inputs.replicaLoad }

// computeScoreInputs fills in the scoreInputs of nodes. total is the number of replicas to place.
func computeScoreInputs(nodes []*node, total int) {
	computeWeights(nodes)
	computeLoads(nodes)
	var weights, replicas, load int64
	for _, n := range nodes {
		weights += n.inputs.weight
		replicas += int64(n.load.Replicas)
		load += n.inputs.load
	}
	// In a cluster with few replicas, most of the measured load is background work. So cap the
	// estimated load per replica at a tenth of a node's capacity.
	step := min(max(fixedPointScale/50, load/max(1, replicas)), fixedPointScale/minReplicasPerNode)
	if replicas == 0 {
		step = fixedPointScale / 50
	}
	for _, n := range nodes {
		m := &n.inputs
		m.fairShare = max(fixedPointScale, int64(total)*fixedPointScale*m.weight/weights)
		m.replicaLoad = step * fixedPointScale / m.weight
		if replicas > 0 {
			m.replicaDensity = min(3*fixedPointScale, int64(n.load.Replicas)*fixedPointScale*weights/(replicas*m.weight))
		}
	}
}

// computeWeights sets each node's weight to its capacity relative to the average. It uses only the
// resources whose capacity all nodes report.
func computeWeights(nodes []*node) {
	dimensions := [](func(*NodeLoad) float64){
		func(l *NodeLoad) float64 { return float64(l.RCUsPerSecond) },
		func(l *NodeLoad) float64 { return float64(l.WCUsPerSecond) },
		func(l *NodeLoad) float64 { return cmp.Or(l.ExactCores, float64(l.CPUCores)) },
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
			n.inputs.weight += int64(capacity(n.load) / total * float64(len(nodes)) * fixedPointScale)
		}
	}
	for _, n := range nodes {
		if known == 0 {
			n.inputs.weight = fixedPointScale
			continue
		}
		n.inputs.weight = min(max(n.inputs.weight/known, fixedPointScale/4), 4*fixedPointScale)
	}
}

// computeLoads sets each node's utilisation. It uses only the resources whose capacity all nodes
// report, so that missing data can't make a node look idle. A node without any measurement is
// assumed to have the average load.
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
	for _, d := range resources {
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
			s := usedPermille(used, capacity)
			n.inputs.load += s
			peaks[i] = max(peaks[i], s)
		}
	}
	for i, n := range nodes {
		n.inputs.load = (n.inputs.load/counted + peaks[i]) / 2
		if n.load.Measured {
			sum += n.inputs.load
		}
	}
	for _, n := range nodes {
		if !n.load.Measured {
			n.inputs.load = sum / measured
		}
	}
}

// resource describes how to measure one resource of a node, such as CPU or disk space.
type resource struct {
	usage func(*NodeLoad) (used, capacity float64)
	// growsWithReplicas reports whether a new replica raises the usage of this resource right away.
	growsWithReplicas bool
	// reserved returns how much of the resource is reserved on a node. It is nil if the resource
	// can't be reserved.
	reserved func(*NodeLoad) float64
}

var resources = []resource{
	{usage: func(l *NodeLoad) (float64, float64) { return l.CPU, 1 }, growsWithReplicas: true},
	{
		usage:    func(l *NodeLoad) (float64, float64) { return l.expectedReads(), float64(l.RCUsPerSecond) },
		reserved: func(l *NodeLoad) float64 { return float64(l.ReservedRCUs) }, growsWithReplicas: true,
	},
	{
		usage:    func(l *NodeLoad) (float64, float64) { return l.expectedWrites(), float64(l.WCUsPerSecond) },
		reserved: func(l *NodeLoad) float64 { return float64(l.ReservedWCUs) }, growsWithReplicas: true,
	},
	{usage: func(l *NodeLoad) (float64, float64) { return float64(l.MemoryUsed), float64(l.MemoryBytes) }},
	{usage: func(l *NodeLoad) (float64, float64) { return float64(l.DiskUsed), float64(l.DiskBytes) }},
}

// expectedReads returns the node's forecast read rate, or its current rate if there is no forecast.
func (n *NodeLoad) expectedReads() float64 {
	if n.ExpectedRCUs > 0 {
		return n.ExpectedRCUs
	}
	return n.RCUs
}

// expectedWrites is like expectedReads, for the write rate.
func (n *NodeLoad) expectedWrites() float64 {
	if n.ExpectedWCUs > 0 {
		return n.ExpectedWCUs
	}
	return n.WCUs
}

// minReplicasPerNode caps the estimated load of one replica at 1/minReplicasPerNode of a node's
// capacity. Without the cap, a cluster with few replicas would attribute its background load to
// them.
const minReplicasPerNode = 10

// meanReplicaLoad returns the mean usage of resource d per replica, or 0 unless d.growsWithReplicas
// is set.
func (d *resource) meanReplicaLoad(nodes []*node) float64 {
	if !d.growsWithReplicas {
		return 0
	}
	sum, replicas := 0.0, 0.0
	for _, n := range nodes {
		if n.load.Measured {
			if used, _ := d.usage(n.load); used > 0 { // false for NaN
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

// usedPermille returns used/capacity in thousandths, at most 2000. It returns 0 if a number is
// missing or invalid.
func usedPermille(used, capacity float64) int64 {
	s := used / capacity * fixedPointScale
	if capacity <= 0 || math.IsNaN(s) || s < 0 {
		return 0
	}
	return int64(min(s, 2*fixedPointScale))
}
