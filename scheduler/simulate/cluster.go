package simulate

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// cluster is the state of the simulated cluster.
type cluster struct {
	scenario *Scenario
	// visible is the part of the state that the policy sees.
	visible balance.Cluster
	// capacity is the actual capacity of each node. For a slowed node, it is below the reported
	// capacity.
	capacity []float64
	// loads are the loads of the regions in this step.
	loads []Load
	// served holds the load that each node reports in this step.
	served []Load
	// restartCounts counts the restarts of each node. backAt maps each restarting node to the time
	// when it comes back.
	restartCounts []uint64
	backAt        map[int]int64
	// copies lists the replica copies in progress.
	copies []replicaCopy
	// filledSplits lists the regions that are split at the end of this step.
	filledSplits []int
	// pendingTransfers lists the leader transfers that take effect after this step.
	pendingTransfers []balance.Decision
	// busy[i] is true while region i is being copied or is changing its leader.
	busy []bool
	// copyCounts counts the copies under way from and to each node.
	copyCounts []int
	// lostReplicas lists the replicas of failed nodes that are waiting to be rebuilt.
	lostReplicas []lostReplica
	// absentTables has the numbers of the tables that are dropped or not yet created. Their regions
	// have no replicas.
	absentTables map[int]bool
}

func newCluster(s *Scenario) *cluster {
	c := &cluster{
		scenario: s, capacity: make([]float64, len(s.Nodes)), loads: make([]Load, len(s.Regions)),
		busy: make([]bool, len(s.Regions)), copyCounts: make([]int, len(s.Nodes)), absentTables: map[int]bool{},
		served: make([]Load, len(s.Nodes)), restartCounts: make([]uint64, len(s.Nodes)), backAt: map[int]int64{},
	}
	for i, n := range s.Nodes {
		c.visible.Nodes = append(c.visible.Nodes, balance.Node{ID: uint64(i), Live: !n.Absent, Capacity: n.Capacity, Speed: 1, Labels: n.labels(), DiskMB: n.DiskMB})
		c.capacity[i] = n.Capacity
	}
	for _, r := range s.Rules {
		c.visible.Rules = append(c.visible.Rules, balance.Rule{Name: r.Name, Leaders: r.Leaders, Require: r.Require, Forbid: r.Forbid, Spread: r.Spread})
	}
	unknown := new(load.History)
	for _, r := range s.Regions {
		c.visible.Regions = append(c.visible.Regions, balance.Region{
			Table: r.Table, Replicas: slices.Clone(r.Replicas), FollowerReads: r.FollowerReads, MB: r.MB,
			Moved: longAgo, Led: longAgo, History: unknown, Rules: s.rulesOf(r.Table),
		})
	}
	return c
}

// longAgo is a time before all events of a scenario.
const longAgo = -1 << 40

// updateUtilisation calculates the utilisation of each node in this step. It also derives the
// node's speed from its load and its utilisation.
func (c *cluster) updateUtilisation() {
	clear(c.served)
	// cost is each node's overhead for leading regions and copying replicas. Nodes don't report it
	// as load.
	cost, used := make([]float64, len(c.visible.Nodes)), make([]float64, len(c.visible.Nodes))
	for i := range c.visible.Regions {
		r := &c.visible.Regions[i]
		for k, n := range r.Replicas {
			c.served[n].Write += c.loads[i].Write
			c.served[n].Read += c.loads[i].Read * r.ReadShare(k)
			used[n] += r.MB
		}
		if len(r.Replicas) > 1 {
			cost[r.Replicas[0]] += c.scenario.LeadCost * c.loads[i].Write
		}
	}
	for _, p := range c.copies {
		cost[p.source] += c.scenario.CopyCost * c.copyRate(p)
		cost[p.To] += c.scenario.CopyCost * c.copyRate(p)
	}
	for i := range c.visible.Nodes {
		n := &c.visible.Nodes[i]
		served := c.served[i].Write + c.served[i].Read
		n.Utilisation, n.DiskUsedMB = 0, used[i]
		if n.Live {
			n.Utilisation = (served + cost[i]) / c.capacity[i]
		}
		// Update the speed only while no copy runs, because the policy would mistake the copy
		// overhead for a slow node.
		if c.copyCounts[i] == 0 && n.Utilisation > 0 {
			n.Speed = served / n.Capacity / n.Utilisation
		}
	}
}

// pendingDecisions returns the decisions that are being executed.
func (c *cluster) pendingDecisions() []balance.Decision {
	running := slices.Clone(c.pendingTransfers)
	for _, p := range c.copies {
		running = append(running, p.Decision)
	}
	return running
}

// growRegions increases each region's size by the data written in this step.
func (c *cluster) growRegions() {
	for i, r := range c.scenario.Regions {
		c.visible.Regions[i].MB += r.Grow * c.loads[i].Write * float64(c.scenario.Step) / 3600
	}
}

// applyEvent applies e to the cluster and returns the resulting leader failovers.
func (c *cluster) applyEvent(e Event, at int64) []balance.Decision {
	switch e.Kind {
	case EventAdd:
		c.visible.Nodes[e.Node].Live = true
	case EventSlow:
		c.capacity[e.Node] = c.scenario.Nodes[e.Node].Capacity * e.Factor
	case EventLose:
		delete(c.backAt, e.Node)
		return c.simulateNodeLoss(e.Node, at)
	case EventRestart:
		return c.restartNode(e, at)
	}
	return nil
}

// canExecute reports whether d is valid in the current cluster state.
func (c *cluster) canExecute(d balance.Decision) bool {
	if d.Region < 0 || d.Region >= len(c.visible.Regions) || d.To < 0 || d.To >= len(c.visible.Nodes) {
		return false
	}
	replicas := c.visible.Regions[d.Region].Replicas
	if c.busy[d.Region] || !c.visible.Nodes[d.To].Live || !slices.Contains(replicas, d.From) {
		return false
	}
	switch there := slices.Contains(replicas, d.To); d.Op {
	case balance.Move:
		return !there
	case balance.Lead:
		return there && d.From == replicas[0] && d.From != d.To
	}
	return false
}

// labelChecker returns a checker for the placement rules and the failure domains of c.
func labelChecker(c *balance.Cluster) *placement.Cluster {
	nodes := make([]placement.Node, len(c.Nodes))
	for i, n := range c.Nodes {
		nodes[i] = placement.Node{Labels: n.Labels, Available: n.Live}
	}
	return placement.New(nodes, c.Rules)
}

// countViolations returns the number of regions that violate each rule.
func (c *cluster) countViolations() []int {
	constraints, counts := labelChecker(&c.visible), make([]int, len(c.visible.Rules))
	for _, r := range c.visible.Regions {
		for _, rule := range r.Rules {
			if len(r.Replicas) > 0 && constraints.RuleViolations(&placement.Region{Rules: r.Rules, Replicas: r.Replicas}, rule) != 0 {
				counts[rule]++
			}
		}
	}
	return counts
}
