package balance

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"slices"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// selectHotAndColdNodes sets p.hotAndColdNodes to the most and the least loaded nodes of each
// class. The least loaded nodes of the cluster may all be closed to the replicas that must move.
func (p *plan) selectHotAndColdNodes() {
	var live []int
	used := make([]float32, len(p.nodes))
	for i := range p.nodes {
		if n := &p.nodes[i]; n.live {
			live = append(live, i)
			used[i] = (mean(n.load[:load.Points]) + forecastMean(&n.load)) / n.capacity
		}
	}
	p.hotAndColdNodes = p.extremesOfEachClass(live, func(a, b int) int { return cmp.Compare(used[a], used[b]) })
	p.costBuffer = make([]float32, len(p.hotAndColdNodes))
}

// extremesOfEachClass returns the first and the last nodes of each class in the given order. If
// those are too many, it returns the extremes of the cluster and of some classes.
func (p *plan) extremesOfEachClass(nodes []int, order func(a, b int) int) []int {
	if len(nodes) <= 2*hotAndColdNodeLimit {
		return nodes
	}
	classes := p.classify(nodes)
	for i, class := range classes {
		classes[i] = extremes(class, max(minNodesPerClass, hotAndColdNodeLimit*len(class)/len(nodes)), order)
	}
	if all := slices.Concat(classes...); len(all) <= maxFocusNodes {
		return all
	}
	chosen := extremes(nodes, hotAndColdNodeLimit, order)
	for _, i := range p.newRandom().Perm(len(classes)) {
		more := slices.DeleteFunc(classes[i], func(n int) bool { return slices.Contains(chosen, n) })
		if len(chosen)+len(more) <= maxFocusNodes {
			chosen = append(chosen, more...)
		}
	}
	return chosen
}

// extremes sorts nodes, and keeps only limit of them at each end.
func extremes(nodes []int, limit int, order func(a, b int) int) []int {
	slices.SortStableFunc(nodes, order)
	if len(nodes) <= 2*limit {
		return nodes
	}
	return slices.Delete(nodes, limit, len(nodes)-limit)
}

// newRandom returns a generator that depends only on the time of the plan. A rotation by that time
// would skip samples for ever, because plans come at fixed intervals.
func (p *plan) newRandom() *rand.Rand { return rand.New(rand.NewPCG(uint64(p.now), 0)) }

// nodeClass is equal for nodes that are open to the same replicas.
type nodeClass struct {
	// rules has a byte for each placement rule, and domains the node's large failure domains.
	rules, domains string
	abilities      metasrvpb.AbilitySet
	store          metasrv.StoreID
	// restricted means that the node takes few replicas or none, however low its load is.
	restricted bool
}

// classify groups nodes by their class.
func (p *plan) classify(nodes []int) (classes [][]int) {
	positions, levels := map[nodeClass]int{}, p.coarseDomainLevels()
	for _, i := range nodes {
		n := &p.cluster.Nodes[i]
		rules := make([]byte, len(p.cluster.Rules))
		for k := range rules {
			if p.cluster.Rules[k].MatchesLabels(n.Labels) {
				rules[k] = 1
			}
		}
		var domains []byte
		for _, level := range levels {
			domains = binary.AppendVarint(domains, int64(level[i]))
		}
		class := nodeClass{string(rules), string(domains), n.Abilities, n.SharedStore, n.LacksDataVersion || p.isRestricted(i)}
		if _, known := positions[class]; !known {
			positions[class] = len(classes)
			classes = append(classes, nil)
		}
		classes[positions[class]] = append(classes[positions[class]], i)
	}
	return classes
}

// coarseDomainLevels returns the levels of failure domains that have so few domains that a replica
// may have no choice among them.
func (p *plan) coarseDomainLevels() [][]int {
	rules := make([]int, len(p.cluster.Rules))
	for i := range rules {
		rules[i] = i
	}
	return slices.DeleteFunc(p.constraints.DomainLevels(rules), func(level []int) bool {
		return len(slices.Compact(slices.Sorted(slices.Values(level)))) > maxCoarseDomains
	})
}

// isRestricted reports whether a node is on probation or slow, or has no room for a typical
// replica.
func (p *plan) isRestricted(node int) bool {
	typical := placement.Region{Size: float64(p.meanMB / p.meanReplicas)}
	if n := &p.constraints.Nodes[node]; n.Reserved != (placement.Throughput{}) {
		typical.Load = typical.Load.Plus(1/float64(p.meanReplicas), n.Used)
	}
	n := &p.cluster.Nodes[node]
	return n.OnProbation || n.Unsettled || n.isTooSlowToLead() || p.constraints.Check(&typical, placement.AddReplica(node)).Violates != 0
}
