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
	// known is what the policy may see.
	known balance.Cluster
	// capacity is what each node can do now. A slow node has less than it says.
	capacity []float64
	// loads are the loads of the regions in this step.
	loads []Load
	// served has what each node counts in this step.
	served []Load
	// starts counts the restarts of each node. back has the times at which restarting nodes are
	// back.
	starts []uint64
	back   map[int]int64
	// copies are the copies in progress.
	copies []copying
	// elected are the leaders that take over after this step.
	elected []balance.Decision
	// busy regions have a change under way.
	busy []bool
	// ends counts the copies under way from and to each node.
	ends []int
	// lost are the replicas of lost nodes that are to be rebuilt.
	lost []loss
}

func newCluster(s *Scenario) *cluster {
	c := &cluster{
		scenario: s, capacity: make([]float64, len(s.Nodes)), loads: make([]Load, len(s.Regions)),
		busy: make([]bool, len(s.Regions)), ends: make([]int, len(s.Nodes)),
		served: make([]Load, len(s.Nodes)), starts: make([]uint64, len(s.Nodes)), back: map[int]int64{},
	}
	for i, n := range s.Nodes {
		c.known.Nodes = append(c.known.Nodes, balance.Node{ID: uint64(i), Live: !n.Absent, Capacity: n.Capacity, Speed: 1, Labels: n.Labels, DiskMB: n.DiskMB})
		c.capacity[i] = n.Capacity
	}
	for _, r := range s.Rules {
		c.known.Rules = append(c.known.Rules, balance.Rule{Name: r.Name, Leaders: r.Leaders, Require: r.Require, Forbid: r.Forbid, Spread: r.Spread})
	}
	unknown := new(load.History)
	for _, r := range s.Regions {
		c.known.Regions = append(c.known.Regions, balance.Region{
			Table: r.Table, Replicas: slices.Clone(r.Replicas), FollowerReads: r.FollowerReads, MB: r.MB,
			Moved: longAgo, Led: longAgo, History: unknown, Rules: s.rulesOf(r.Table),
		})
	}
	return c
}

// longAgo is a time before which nothing is known.
const longAgo = -1 << 40

// serve calculates the utilisation of each node in this step. It also compares what the regions
// load a node with what the node measures.
func (c *cluster) serve() {
	clear(c.served)
	// cost is the load that no node counts.
	cost, used := make([]float64, len(c.known.Nodes)), make([]float64, len(c.known.Nodes))
	for i := range c.known.Regions {
		r := &c.known.Regions[i]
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
		cost[p.source] += c.scenario.CopyCost * c.rate(p)
		cost[p.To] += c.scenario.CopyCost * c.rate(p)
	}
	for i := range c.known.Nodes {
		n := &c.known.Nodes[i]
		served := c.served[i].Write + c.served[i].Read
		n.Utilisation, n.DiskUsedMB = 0, used[i]
		if n.Live {
			n.Utilisation = (served + cost[i]) / c.capacity[i]
		}
		// The policy doesn't know what copies cost.
		if c.ends[i] == 0 && n.Utilisation > 0 {
			n.Speed = served / n.Capacity / n.Utilisation
		}
	}
}

// pending returns the decisions that are being executed.
func (c *cluster) pending() []balance.Decision {
	under := slices.Clone(c.elected)
	for _, p := range c.copies {
		under = append(under, p.Decision)
	}
	return under
}

// grow makes the regions larger by what was written in this step.
func (c *cluster) grow() {
	for i, r := range c.scenario.Regions {
		c.known.Regions[i].MB += r.Grow * c.loads[i].Write * float64(c.scenario.Step) / 3600
	}
}

// happen executes an event. It returns the leaders that take over.
func (c *cluster) happen(e Event, at int64) []balance.Decision {
	switch e.Kind {
	case EventAdd:
		c.known.Nodes[e.Node].Live = true
	case EventSlow:
		c.capacity[e.Node] = c.scenario.Nodes[e.Node].Capacity * e.Factor
	case EventLose:
		return c.lose(e.Node, at)
	case EventRestart:
		return c.restart(e, at)
	}
	return nil
}

// possible reports whether a decision of a policy can be executed now.
func (c *cluster) possible(d balance.Decision) bool {
	if d.Region < 0 || d.Region >= len(c.known.Regions) || d.To < 0 || d.To >= len(c.known.Nodes) {
		return false
	}
	replicas := c.known.Regions[d.Region].Replicas
	if c.busy[d.Region] || !c.known.Nodes[d.To].Live || !slices.Contains(replicas, d.From) {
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

// violations returns the number of regions that violate each rule.
func (c *cluster) violations() []int {
	nodes := make([]placement.Node, len(c.known.Nodes))
	for i, n := range c.known.Nodes {
		nodes[i] = placement.Node{Labels: n.Labels, Available: n.Live}
	}
	places, counts := placement.New(nodes, c.known.Rules), make([]int, len(c.known.Rules))
	for _, r := range c.known.Regions {
		for _, rule := range r.Rules {
			if len(r.Replicas) > 0 && places.ViolatedRule(&placement.Region{Rules: r.Rules, Replicas: r.Replicas}, rule) != 0 {
				counts[rule]++
			}
		}
	}
	return counts
}
