package simulate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// rebuildAfter is the time from the loss of a node until its replicas are rebuilt, in seconds.
const rebuildAfter = 600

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
		if _, returns := c.backAt[lost]; k < 0 || returns && len(r.Replicas) == 1 { // a last copy is never given up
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
	for _, p := range c.copies {
		nodes[p.To].DiskUsed += c.visible.Regions[p.Region].MB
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
	return c.visible.Nodes[node].Utilisation + c.incomingWrites(node)/c.visible.Nodes[node].Capacity
}

// incomingWrites returns the write load of the replicas that are being copied to node.
func (c *cluster) incomingWrites(node int) (writes float64) {
	for _, p := range c.copies {
		if p.To == node {
			writes += c.loads[p.Region].Write
		}
	}
	return writes
}

func lossReason(lost int) string { return fmt.Sprintf("node %d is lost", lost) }
