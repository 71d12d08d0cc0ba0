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
	// maxRebuilds is the number of replicas that are rebuilt at the same time.
	maxRebuilds = 8
)

// lostReplica is a failed node's replica that is waiting to be rebuilt.
type lostReplica struct {
	region, node int
	rebuildAt    int64
}

// simulateNodeLoss simulates the loss of a node and its replicas. It returns the resulting leader
// failovers, which take effect immediately. A region that loses its only replica stays unavailable.
func (c *cluster) simulateNodeLoss(lost int, at int64) (elected []balance.Decision) {
	c.visible.Nodes[lost].Live = false
	c.abortCopies(lost, at)
	constraints := c.placementChecker()
	for i := range c.visible.Regions {
		r := &c.visible.Regions[i]
		k := slices.Index(r.Replicas, lost)
		if k < 0 {
			continue
		}
		r.Replicas = slices.Delete(r.Replicas, k, k+1)
		if len(r.Replicas) == 0 {
			continue
		}
		c.lostReplicas = append(c.lostReplicas, lostReplica{region: i, node: lost, rebuildAt: at + rebuildAfter})
		if k == 0 {
			elected = append(elected, c.failOver(constraints, i, lost, lossReason(lost))...)
		}
	}
	return elected
}

// restartNode takes e.Node offline for e.For seconds and returns the resulting leader failovers.
// The node keeps its replicas unless the outage exceeds rebuildAfter.
func (c *cluster) restartNode(e Event, at int64) (elected []balance.Decision) {
	if c.backAt[e.Node] = e.At + e.For; e.For > rebuildAfter {
		return c.simulateNodeLoss(e.Node, at)
	}
	c.visible.Nodes[e.Node].Live = false
	c.abortCopies(e.Node, at)
	constraints := c.placementChecker()
	for i := range c.visible.Regions {
		if replicas := c.visible.Regions[i].Replicas; len(replicas) > 0 && replicas[0] == e.Node {
			elected = append(elected, c.failOver(constraints, i, e.Node, fmt.Sprintf("node %d restarts", e.Node))...)
		}
	}
	return elected
}

// finishRestarts brings nodes back online whose downtime has elapsed.
func (c *cluster) finishRestarts(at int64) {
	for node, back := range c.backAt {
		if back <= at {
			c.visible.Nodes[node].Live, c.visible.Nodes[node].Returned = true, at
			c.restartCounts[node]++
			delete(c.backAt, node)
		}
	}
}

// failOver immediately makes the best live replica, if any, the leader of the region.
func (c *cluster) failOver(constraints *placement.Cluster, region, from int, why string) []balance.Decision {
	r := &c.visible.Regions[region]
	live := slices.DeleteFunc(slices.Clone(r.Replicas), func(n int) bool { return !c.visible.Nodes[n].Live })
	if len(live) == 0 {
		return nil
	}
	setLeader(r, c.bestNode(live, func(n int) placement.Constraints {
		return constraints.Violations(&placement.Region{Rules: r.Rules, Replicas: []int{n}}) & placement.LeaderRules
	}))
	return []balance.Decision{{Op: balance.Lead, Region: region, From: from, To: r.Replicas[0], Why: why}}
}

// placementChecker returns a placement checker for the current nodes and rules.
func (c *cluster) placementChecker() *placement.Cluster {
	nodes := make([]placement.Node, len(c.visible.Nodes))
	for i, n := range c.visible.Nodes {
		nodes[i] = placement.Node{Labels: n.Labels, Available: n.Live, Disk: n.DiskMB, DiskUsed: n.DiskUsedMB}
	}
	return placement.New(nodes, c.visible.Rules)
}

// abortCopies cancels the copies from and to the lost node. Interrupted rebuilds are queued again.
func (c *cluster) abortCopies(lost int, at int64) {
	c.copies = slices.DeleteFunc(c.copies, func(p replicaCopy) bool {
		if p.source != lost && p.To != lost {
			return false
		}
		c.endCopy(p)
		if p.Op == balance.Add {
			c.lostReplicas = append(c.lostReplicas, lostReplica{region: p.Region, node: p.From, rebuildAt: at})
		}
		return true
	})
}

// startRebuilds starts recreating lost replicas on the least utilised eligible nodes.
func (c *cluster) startRebuilds(at int64) (decided []balance.Decision) {
	if len(c.lostReplicas) == 0 {
		return nil
	}
	running, constraints := 0, c.placementChecker()
	for _, p := range c.copies {
		if p.Op == balance.Add {
			running++
		}
	}
	c.lostReplicas = slices.DeleteFunc(c.lostReplicas, func(l lostReplica) bool {
		r := &c.visible.Regions[l.region]
		if at < l.rebuildAt || running == maxRebuilds || c.busy[l.region] || len(r.Replicas) == 0 || !c.visible.Nodes[r.Replicas[0]].Live {
			return false
		}
		violates := func(n int) placement.Constraints {
			return constraints.Check(&placement.Region{Rules: r.Rules, Replicas: r.Replicas, Size: r.MB}, placement.AddReplica(n)).Violates
		}
		free := slices.DeleteFunc(c.nodesWithoutReplica(r), func(n int) bool {
			return violates(n).HasAny(placement.DiskSpace) || violates(n).HasAny(placement.LabelRules) && len(r.Replicas) > 1
		})
		if len(free) == 0 {
			return false
		}
		d := balance.Decision{Op: balance.Add, Region: l.region, From: l.node, To: c.bestNode(free, violates), Why: lossReason(l.node)}
		c.beginCopy(d, r.Replicas[0])
		decided = append(decided, d)
		running++
		return true
	})
	return decided
}

// nodesWithoutReplica returns the live nodes that host no replica of r.
func (c *cluster) nodesWithoutReplica(r *balance.Region) (nodes []int) {
	for i, n := range c.visible.Nodes {
		if n.Live && !slices.Contains(r.Replicas, i) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// bestNode returns the node with the least severe constraint violations. It breaks ties by the
// lowest expected utilisation.
func (c *cluster) bestNode(nodes []int, violates func(node int) placement.Constraints) int {
	return slices.MinFunc(nodes, func(a, b int) int {
		return cmp.Or(cmp.Compare(violates(a), violates(b)), cmp.Compare(c.expectedUtilisation(a), c.expectedUtilisation(b)))
	})
}

// expectedUtilisation returns the utilisation of a node, including the writes of the replicas that
// are being copied to it.
func (c *cluster) expectedUtilisation(node int) float64 {
	u := c.visible.Nodes[node].Utilisation
	for _, p := range c.copies {
		if p.To == node {
			u += c.loads[p.Region].Write / c.visible.Nodes[node].Capacity
		}
	}
	return u
}

func lossReason(lost int) string { return fmt.Sprintf("node %d is lost", lost) }
