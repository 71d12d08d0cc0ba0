package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// shortage is the advice for one pool.
type shortage struct {
	Advice
	pool *pool
	// count is the number of datanodes to add.
	count int
	// typical has the mean capacity and disk size of the pool's datanodes.
	typical Node
}

// adviseAdd returns advice to add datanodes, or false if none is needed. It ignores c.Max. The
// cause and the figures are those of the most urgent pool.
func (c Cluster) adviseAdd(now time.Time, times Timing, slack float64) (Advice, bool) {
	all := c.shortages(now, times, slack)
	if len(all) == 0 {
		return Advice{}, false
	}
	urgency := []metasrvpb.AdviceCause{causeBusyReplicas, causeLoad, causeDisks, causeNodeCount}
	slices.SortStableFunc(all, func(a, b shortage) int {
		return cmp.Or(cmp.Compare(slices.Index(urgency, a.Cause), slices.Index(urgency, b.Cause)), cmp.Compare(b.Before, a.Before))
	})
	a, size := all[0].Advice, 0
	for _, s := range all {
		need := s.pool.selectors[0].newNeed()
		if i := indexOfPool(a.Pools, need); i >= 0 {
			a.Pools[i].Count += uint32(s.count)
			continue
		}
		need.Count, need.Cause = uint32(s.count), s.Cause
		nodes := c.servingNodesOf(need)
		need.Datanodes, need.Capacity = uint32(len(nodes)), c.usableCapacity(nodes, s.Cause)
		if size += proto.Size(need); size > decision.MaxBytes/2 {
			break // later advice has the other pools
		}
		a.Pools = append(a.Pools, need)
	}
	return a, true
}

// shortages returns the pools that need datanodes. A datanode that is added to a pool also counts
// for the pools that include it.
func (c Cluster) shortages(now time.Time, times Timing, slack float64) (all []shortage) {
	if c.withoutPoolNeeds {
		c.survey = survey{}
	}
	pools, added := c.pools(), 0
	for _, p := range pools {
		var joining []Node
		for _, s := range all {
			if p.members.includes(s.pool.members) {
				joining = append(joining, slices.Repeat([]Node{s.typical}, s.count)...)
			}
		}
		if s := c.within(p).shortageOf(now, p, joining, times, slack); s.count > 0 {
			all, added = append(all, s), added+s.count
		}
	}
	if a, count := c.adviseAddForNumber(now); count > added {
		all = append(all, shortage{Advice: a, pool: pools[len(pools)-1], count: count - added})
	}
	// The platform may have no such datanodes, so they count for no other shortage.
	for _, p := range c.survey.emptyPools {
		if s := c.shortageOfEmpty(now, p); s.count > 0 {
			all = append(all, s)
		}
	}
	return all
}

// asksForTooMany reports whether the pools of d now need less than half of its datanodes.
func (c Cluster) asksForTooMany(d *metasrvpb.Decision, times Timing, now time.Time) bool {
	if len(d.NeededPools) == 0 {
		return false
	}
	var asked []Node
	for _, need := range d.NeededPools {
		asked = append(asked, c.nodesOf(need)...)
	}
	needed := 0
	for _, s := range c.shortages(now, times, hysteresis) {
		if slices.ContainsFunc(asked, s.pool.contains) || indexOfPool(d.NeededPools, s.pool.selectors[0].need) >= 0 {
			needed += s.count
		}
	}
	return 2*needed < int(d.NeededNodes)
}

// indexOfPool returns the index of the need for the same pool as need, or -1.
func indexOfPool(all []*metasrvpb.PoolNeed, need *metasrvpb.PoolNeed) int {
	return slices.IndexFunc(all, func(other *metasrvpb.PoolNeed) bool { return other.Phrase() == need.Phrase() })
}

// nodesOf returns the datanodes that need accepts and that aren't leaving.
func (c Cluster) nodesOf(need *metasrvpb.PoolNeed) []Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n Node) bool { return n.Leaving || !need.Accepts(n.labels, n.abilities) })
}

// servingNodesOf is nodesOf without the datanodes that are out of service.
func (c Cluster) servingNodesOf(need *metasrvpb.PoolNeed) []Node {
	return slices.DeleteFunc(c.nodesOf(need), func(n Node) bool { return n.outOfService })
}

// lostNodes counts the datanodes that are silent, dead or out of service. They return or are
// replaced.
func (c Cluster) lostNodes() int {
	lost := c.Silent + len(c.Dead)
	for _, n := range c.Nodes {
		if n.outOfService {
			lost++
		}
	}
	return lost
}

// count returns the number of datanodes to add.
func (a Advice) count() (sum int) {
	for _, p := range a.Pools {
		sum += int(p.Count)
	}
	return sum
}

// limitTo lowers the number of datanodes to add to limit, which is at least 1. It takes from the
// largest need, and then from the least urgent one.
func (a *Advice) limitTo(limit int) {
	for range a.count() - limit {
		largest := a.Pools[0]
		for _, p := range a.Pools {
			if p.Count >= largest.Count {
				largest = p
			}
		}
		largest.Count--
	}
	a.Pools = slices.DeleteFunc(a.Pools, func(p *metasrvpb.PoolNeed) bool { return p.Count == 0 })
}

// reason returns a.Why, and what is needed unless that is any one datanode.
func (a Advice) reason() string {
	if len(a.Pools) == 0 || a.count() == 1 && a.Pools[0].Phrase() == "" {
		return a.Why
	}
	var needs []string
	for _, p := range a.Pools {
		needs = append(needs, strings.TrimSpace(fmt.Sprintf("%d more %s", p.Count, p.Phrase())))
	}
	return a.Why + "; the cluster needs " + strings.Join(needs, ", ")
}
