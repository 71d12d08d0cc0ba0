package simulate

import (
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Lifetime is the period in which a table exists. Outside it, the table has no replicas, no load
// and no history.
type Lifetime struct {
	Table int `json:"table"`
	// At is when the table is created. It may be negative. After time 0, metasrv's placement
	// chooses the nodes, and the first region's Replicas give only their number.
	At int64 `json:"at"`
	// For is the number of seconds until the table is dropped, or 0 if it stays.
	For int64 `json:"for,omitempty"`
}

func (l Lifetime) includes(at int64) bool { return at >= l.At && (l.For == 0 || at-l.At < l.For) }

func (s *Scenario) checkLifetimes() error {
	for i, l := range s.Lifetimes {
		switch {
		case !slices.ContainsFunc(s.Regions, func(r Region) bool { return r.Table == l.Table }):
			return fmt.Errorf("lifetimes[%d] has table %d, which has no regions", i, l.Table)
		case slices.ContainsFunc(s.Lifetimes[:i], func(other Lifetime) bool { return other.Table == l.Table }):
			return fmt.Errorf("lifetimes has table %d twice", l.Table)
		case l.For < 0:
			return fmt.Errorf("lifetimes[%d].for is %d; it can't be negative", i, l.For)
		}
	}
	return nil
}

// applyLifetimes creates and drops the tables that are due.
func (p *simulation) applyLifetimes(at int64) {
	for _, l := range p.scenario.Lifetimes {
		switch absent := p.absentTables[l.Table]; {
		case absent && l.includes(at):
			p.createTable(l)
		case !absent && !l.includes(at):
			p.dropTable(l.Table)
		}
	}
}

// table returns the id and the region indexes of the table with the given number.
func (m *historyRecorder) table(number int) (metasrv.TableID, []int) {
	k, _ := slices.BinarySearch(m.tableNumbers, number)
	return tableID(k), m.tables[k]
}

func (p *simulation) createTable(l Lifetime) {
	id, regions := p.histories.table(l.Table)
	if l.At > 0 && p.placeTable(regions, len(p.scenario.Regions[regions[0]].Replicas)) != nil {
		p.unplaced[l.Table] += p.scenario.Step
		return // there are too few nodes, so the next step tries again
	}
	for _, i := range regions {
		p.visible.Regions[i].MB = p.scenario.Regions[i].MB
		if l.At <= 0 {
			p.visible.Regions[i].Replicas = slices.Clone(p.scenario.Regions[i].Replicas)
		}
	}
	delete(p.absentTables, l.Table)
	p.histories.recorder.CreateTable(id, len(regions))
}

// dropTable removes the replicas of a table, and cancels their copies and repairs.
func (p *simulation) dropTable(number int) {
	id, regions := p.histories.table(number)
	for _, i := range regions {
		p.visible.Regions[i].Replicas = nil
	}
	p.copies = slices.DeleteFunc(p.copies, func(c replicaCopy) bool {
		dropped := slices.Contains(regions, c.Region)
		if dropped {
			p.endCopy(c)
		}
		return dropped
	})
	p.lostReplicas = slices.DeleteFunc(p.lostReplicas, func(l lostReplica) bool { return slices.Contains(regions, l.region) })
	p.absentTables[number] = true
	p.histories.recorder.DropTable(id)
}

// placeTable gives replicas to the regions of one table, with metasrv's default placement policy.
func (c *cluster) placeTable(regions []int, replicas int) error {
	first := &c.visible.Regions[regions[0]]
	var rules []placement.Rule
	for _, i := range first.Rules {
		rules = append(rules, c.visible.Rules[i])
	}
	request := scheduler.Request{Regions: len(regions), Replicas: replicas, Rotation: uint64(first.Table)}
	placed, err := scheduler.Policy{}.Place(c.placementInput(), request.WithRules(rules))
	if err != nil {
		return err
	}
	for k, assignments := range placed {
		r := &c.visible.Regions[regions[k]]
		for _, a := range assignments {
			r.Replicas = append(r.Replicas, int(a.Node))
		}
	}
	return nil
}

// placementInput describes the live nodes as of the last call of updateUtilisation.
func (c *cluster) placementInput() []scheduler.NodeLoad {
	nodes, unit := make([]scheduler.NodeLoad, len(c.visible.Nodes)), capacityUnitsPerLoad(c.scenario)
	for i, n := range c.visible.Nodes {
		nodes[i] = scheduler.NodeLoad{
			ID: metasrv.NodeID(i), Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, State: metasrvpb.NodeState_NODE_STATE_LIVE,
			Info: &metasrvpb.NodeInfo{Labels: n.Labels}, DiskUsed: uint64(n.DiskUsedMB * 1e6), DiskBytes: uint64(n.DiskMB * 1e6),
			Measured: true, RCUs: c.served[i].Read * unit, WCUs: c.served[i].Write * unit, CPU: min(n.Utilisation, 1),
		}
		if !c.scenario.Nodes[i].Unstated {
			nodes[i].RCUsPerSecond, nodes[i].WCUsPerSecond = uint64(n.Capacity*unit), uint64(n.Capacity*unit)
		}
	}
	for _, r := range c.visible.Regions {
		for k, n := range r.Replicas {
			nodes[n].Replicas++
			if k == 0 {
				nodes[n].Leaders++
			}
		}
	}
	return slices.DeleteFunc(nodes, func(n scheduler.NodeLoad) bool { return !c.visible.Nodes[n.ID].Live })
}
