package simulate

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/internal/repair"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// startRebuilds starts recreating lost replicas, in the order and within the limits of real
// repairs.
func (c *cluster) startRebuilds(at int64) (decided []balance.Decision) {
	if len(c.lostReplicas) == 0 {
		return nil
	}
	constraints, tasks := c.placementChecker(), c.dueRepairs(at)
	bottlenecks := repair.Bottlenecks(tasks, len(c.nodesWithoutReplica(&balance.Region{})))
	for _, task := range tasks {
		region, source := int(task.Region), int(task.Source)
		if c.busy[region] || c.isAtCopyLimit(source) {
			continue
		}
		to, found := c.rebuildTarget(constraints, region, bottlenecks)
		if !found {
			continue
		}
		i := slices.IndexFunc(c.lostReplicas, func(l lostReplica) bool { return l.region == region && l.rebuildAt <= at })
		d := balance.Decision{Op: balance.Add, Region: region, From: c.lostReplicas[i].node, To: to, Why: lossReason(c.lostReplicas[i].node)}
		c.beginCopy(d, source)
		constraints.Nodes[to].DiskUsed += c.visible.Regions[region].MB
		c.lostReplicas, decided = slices.Delete(c.lostReplicas, i, i+1), append(decided, d)
	}
	return decided
}

func (c *cluster) isAtCopyLimit(node int) bool {
	return c.copyCounts[node] >= decision.DefaultCopiesPerNode
}

// dueRepairs returns a task for each lost replica that can be rebuilt now. The ids are indexes.
func (c *cluster) dueRepairs(at int64) (tasks []repair.Task) {
	for _, l := range c.lostReplicas {
		if r := &c.visible.Regions[l.region]; l.rebuildAt <= at && len(r.Replicas) > 0 && c.visible.Nodes[r.Replicas[0]].Live {
			tasks = append(tasks, repair.Task{
				Region: metasrv.RegionID(l.region), Source: metasrv.NodeID(r.Replicas[0]), Copies: len(r.Replicas), Missing: 1, Bytes: uint64(r.MB * 1e6),
			})
		}
	}
	repair.Sort(tasks)
	return tasks
}

// rebuildTarget returns the least utilised of the best nodes for a new replica. It returns false if
// no node has the capacity, or if the best ones are at their limit of copies.
func (c *cluster) rebuildTarget(constraints *placement.Cluster, region int, spared []metasrv.NodeID) (node int, found bool) {
	r := &c.visible.Regions[region]
	violates := func(n int) placement.Constraints {
		return constraints.Check(&placement.Region{Rules: r.Rules, Replicas: r.Replicas, Size: r.MB}, placement.AddReplica(n)).Violates
	}
	for _, ceiling := range repair.Ceilings(len(r.Replicas) == 1) {
		free := slices.DeleteFunc(c.nodesWithoutReplica(r), func(n int) bool {
			fits := ceiling.AllowsDisk(constraints.Nodes[n].DiskUsed+r.MB, constraints.Nodes[n].Disk) &&
				ceiling.AllowsWrites(c.served[n].Write+c.incomingWrites(n), c.loads[region].Write, c.visible.Nodes[n].Capacity)
			return !fits || violates(n).HasAny(placement.LabelRules) && len(r.Replicas) > 1
		})
		if len(free) == 0 {
			continue
		}
		fewest := violates(c.bestNode(free, violates))
		if free = slices.DeleteFunc(free, func(n int) bool { return violates(n) != fewest || c.isAtCopyLimit(n) }); len(free) == 0 {
			return 0, false
		}
		if others := slices.DeleteFunc(slices.Clone(free), func(n int) bool { return slices.Contains(spared, metasrv.NodeID(n)) }); len(others) > 0 {
			free = others
		}
		return c.bestNode(free, violates), true
	}
	return 0, false
}

// countLosses returns the number of regions without any replica, and of other regions that lack
// some.
func (c *cluster) countLosses() (lost, short int) {
	lacking := map[int]bool{}
	for _, l := range c.lostReplicas {
		lacking[l.region] = true
	}
	for _, p := range c.copies {
		lacking[p.Region] = lacking[p.Region] || p.Op == balance.Add
	}
	for i, r := range c.visible.Regions {
		if len(r.Replicas) == 0 && !c.absentTables[r.Table] {
			lost++
		} else if lacking[i] {
			short++
		}
	}
	return lost, short
}
