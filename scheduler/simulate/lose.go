package simulate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/placement"
)

const (
	// rebuildAfter is the time from the loss of a node until its replicas are rebuilt, in seconds.
	rebuildAfter = 600
	// rebuildAtOnce is the number of replicas that are rebuilt at the same time.
	rebuildAtOnce = 8
)

// loss is a replica of a lost node that is to be rebuilt.
type loss struct {
	region, node int
	after        int64
}

// lose takes a node away. It returns the leaders that take over, which lead at once. A region whose
// only replica was on the node serves nothing from then on.
func (c *cluster) lose(lost int, at int64) (elected []balance.Decision) {
	c.known.Nodes[lost].Live = false
	c.abandon(lost, at)
	places := c.places()
	for i := range c.known.Regions {
		r := &c.known.Regions[i]
		k := slices.Index(r.Replicas, lost)
		if k < 0 {
			continue
		}
		r.Replicas = slices.Delete(r.Replicas, k, k+1)
		if len(r.Replicas) == 0 {
			continue
		}
		c.lost = append(c.lost, loss{region: i, node: lost, after: at + rebuildAfter})
		if k == 0 {
			elected = append(elected, c.elect(places, i, lost, why(lost))...)
		}
	}
	return elected
}

// restart takes a node away for some time. It keeps its replicas, unless it stays away until they
// are rebuilt. It returns the leaders that take over.
func (c *cluster) restart(e Event, at int64) (elected []balance.Decision) {
	if c.back[e.Node] = e.At + e.For; e.For > rebuildAfter {
		return c.lose(e.Node, at)
	}
	c.known.Nodes[e.Node].Live = false
	c.abandon(e.Node, at)
	places := c.places()
	for i := range c.known.Regions {
		if replicas := c.known.Regions[i].Replicas; len(replicas) > 0 && replicas[0] == e.Node {
			elected = append(elected, c.elect(places, i, e.Node, fmt.Sprintf("node %d restarts", e.Node))...)
		}
	}
	return elected
}

// comeBack ends the restarts that are over.
func (c *cluster) comeBack(at int64) {
	for node, back := range c.back {
		if back <= at {
			c.known.Nodes[node].Live, c.known.Nodes[node].Returned = true, at
			c.starts[node]++
			delete(c.back, node)
		}
	}
}

// elect lets a live replica lead at once, if there is one.
func (c *cluster) elect(places *placement.Cluster, region, from int, why string) []balance.Decision {
	r := &c.known.Regions[region]
	live := slices.DeleteFunc(slices.Clone(r.Replicas), func(n int) bool { return !c.known.Nodes[n].Live })
	if len(live) == 0 {
		return nil
	}
	lead(r, c.best(live, func(n int) placement.Constraints {
		return places.Violated(&placement.Region{Rules: r.Rules, Replicas: []int{n}}) & placement.LeaderRules
	}))
	return []balance.Decision{{Op: balance.Lead, Region: region, From: from, To: r.Replicas[0], Why: why}}
}

// places returns the constraints of placement as they are now.
func (c *cluster) places() *placement.Cluster {
	nodes := make([]placement.Node, len(c.known.Nodes))
	for i, n := range c.known.Nodes {
		nodes[i] = placement.Node{Labels: n.Labels, Available: n.Live, Disk: n.DiskMB, DiskUsed: n.DiskUsedMB}
	}
	return placement.New(nodes, c.known.Rules)
}

// abandon ends the copies from and to a lost node. Replicas that were being rebuilt begin again.
func (c *cluster) abandon(lost int, at int64) {
	c.copies = slices.DeleteFunc(c.copies, func(p copying) bool {
		if p.source != lost && p.To != lost {
			return false
		}
		c.end(p)
		if p.Op == balance.Add {
			c.lost = append(c.lost, loss{region: p.Region, node: p.From, after: at})
		}
		return true
	})
}

// rebuild begins to copy the replicas of lost nodes to the nodes with the lowest utilisation.
func (c *cluster) rebuild(at int64) (decided []balance.Decision) {
	if len(c.lost) == 0 {
		return nil
	}
	under, places := 0, c.places()
	for _, p := range c.copies {
		if p.Op == balance.Add {
			under++
		}
	}
	c.lost = slices.DeleteFunc(c.lost, func(l loss) bool {
		r := &c.known.Regions[l.region]
		if at < l.after || under == rebuildAtOnce || c.busy[l.region] || len(r.Replicas) == 0 || !c.known.Nodes[r.Replicas[0]].Live {
			return false
		}
		violates := func(n int) placement.Constraints {
			return places.Check(&placement.Region{Rules: r.Rules, Replicas: r.Replicas, Size: r.MB}, placement.Add(n)).Violates
		}
		free := slices.DeleteFunc(c.without(r), func(n int) bool {
			return violates(n).Has(placement.DiskSpace) || violates(n).Has(placement.LabelRules) && len(r.Replicas) > 1
		})
		if len(free) == 0 {
			return false
		}
		d := balance.Decision{Op: balance.Add, Region: l.region, From: l.node, To: c.best(free, violates), Why: why(l.node)}
		c.begin(d, r.Replicas[0])
		decided = append(decided, d)
		under++
		return true
	})
	return decided
}

// without returns the live nodes without a replica of a region.
func (c *cluster) without(r *balance.Region) (nodes []int) {
	for i, n := range c.known.Nodes {
		if n.Live && !slices.Contains(r.Replicas, i) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// best returns the node with the lowest expected utilisation, among those that violate least.
func (c *cluster) best(nodes []int, violates func(node int) placement.Constraints) int {
	return slices.MinFunc(nodes, func(a, b int) int {
		return cmp.Or(cmp.Compare(violates(a), violates(b)), cmp.Compare(c.expected(a), c.expected(b)))
	})
}

// expected returns the utilisation of a node with what the regions that it is getting write.
func (c *cluster) expected(node int) float64 {
	u := c.known.Nodes[node].Utilisation
	for _, p := range c.copies {
		if p.To == node {
			u += c.loads[p.Region].Write / c.known.Nodes[node].Capacity
		}
	}
	return u
}

func why(lost int) string { return fmt.Sprintf("node %d is lost", lost) }
