package autoadmin

import (
	"cmp"
	"context"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// cluster is a balance.Cluster with the ids that belong to its positions.
type cluster struct {
	balance.Cluster
	// nodes has the position of each node. The last position is for all replicas on unknown nodes.
	nodes map[metasrv.NodeID]int
	// tables has the tables in the order of their ids.
	tables []placedTable
	rules  placement.Rules
	// settings say which tables are excluded.
	settings decision.Settings
	// storages has the number of the present storage of each node, by positions.
	storages []uint64
	// now is the time of the plan, in Unix seconds.
	now int64
	// awaited is the latest return of a node with a replica that isn't open, or whose region isn't
	// settled, in Unix seconds, or 0.
	awaited int64
	// replicas is memory for the replicas of the next regions.
	replicas []int
}

// replicasAtOnce is for how many replicas memory is allocated.
const replicasAtOnce = 1 << 16

// placedTable is the range of cluster.Regions that belongs to a table. It begins at first, and has
// the order of the route.
type placedTable struct {
	id    metasrv.TableID
	first int
	index router.RegionIndex
}

// position returns the position of one of the table's regions in cluster.Regions, or -1.
func (t placedTable) position(id metasrv.RegionID) int {
	if i, ok := t.index.Position(id.Number()); ok {
		return t.first + i
	}
	return -1
}

// newCluster returns a cluster without regions.
func newCluster(nodes []balance.Node, r placement.Rules) *cluster {
	c := &cluster{nodes: make(map[metasrv.NodeID]int, len(nodes)), rules: r}
	c.Rules = r.All()
	for i, n := range nodes {
		c.nodes[metasrv.NodeID(n.ID)] = i
	}
	c.Nodes = append(slices.Clone(nodes), balance.Node{})
	return c
}

// addTable adds the regions of a table, without replicas, and returns them. They are fixed.
func (c *cluster) addTable(id metasrv.TableID, index router.RegionIndex, rules []int, past history.Lent) []balance.Region {
	first, histories := len(c.Regions), past.Histories(id, index)
	c.tables = append(c.tables, placedTable{id: id, first: first, index: index})
	for i := range index.Len() {
		r := balance.Region{Table: int(id), Fixed: true, History: &noHistory, Rules: rules}
		if i < len(histories) && histories[i].Begun() {
			r.History = histories[i]
		}
		c.Regions = append(c.Regions, r)
	}
	return c.Regions[first:]
}

// table returns the range of a table. It is empty if the cluster lacks the table.
func (c *cluster) table(id metasrv.TableID) placedTable {
	i, ok := slices.BinarySearchFunc(c.tables, id, func(t placedTable, id metasrv.TableID) int { return cmp.Compare(t.id, id) })
	if !ok {
		return placedTable{id: id}
	}
	return c.tables[i]
}

// region returns the position of a region, or -1.
func (c *cluster) region(id metasrv.RegionID) int { return c.table(id.Table()).position(id) }

// regionID returns the id of the region at a position.
func (c *cluster) regionID(position int) metasrv.RegionID {
	i, ok := slices.BinarySearchFunc(c.tables, position, func(t placedTable, position int) int { return cmp.Compare(t.first, position) })
	if !ok {
		i--
	}
	t := c.tables[i]
	return metasrv.NewRegionID(t.id, t.index.Number(position-t.first))
}

// node returns the position of a node.
func (c *cluster) node(id metasrv.NodeID) int {
	if i, ok := c.nodes[id]; ok {
		return i
	}
	return len(c.Nodes) - 1
}

// noHistory is the history of regions of which nothing is known.
var noHistory load.History

// gather adds the regions of all PUBLIC tables.
func (c *cluster) gather(ctx context.Context, view state.View, t *heartbeat.Tracker, past history.Lent) error {
	regions := 0
	for route, err := range router.StoredBehind(view, 0) {
		if err != nil {
			return err
		}
		regions += route.Regions()
	}
	c.Regions = make([]balance.Region, 0, regions) // a growing slice would need twice the memory
	for route, err := range router.StoredBehind(view, 0) {
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if catalog.StateIn(catalog.TableValue(view, route.Table)) != metasrvpb.TableState_TABLE_STATE_PUBLIC {
			continue
		}
		if err := c.add(view, route, past); err != nil {
			return err
		}
	}
	return c.measure(ctx, t)
}

// add adds the regions of a table. They are fixed unless their route says more.
func (c *cluster) add(view state.View, route router.StoredRoute, past history.Lent) error {
	var apply []int
	excluded := false
	if len(c.rules) > 0 || len(c.settings.GetExcludedTables()) > 0 {
		table, err := catalog.Stored(view, route.Table)
		if err != nil {
			return err
		}
		apply, excluded = c.rules.Positions(table.Name), len(c.settings.GetExcludedTables()) > 0 && c.settings.Excludes(table.Name)
	}
	for _, n := range c.Nodes[len(c.storages):] {
		present, _ := heartbeat.Registration(view, metasrv.NodeID(n.ID))
		c.storages = append(c.storages, present.StorageGeneration)
	}
	regions, wanted := c.addTable(route.Table, route.Index(), apply, past), route.Wanted()
	each := catalog.ThroughputIn(catalog.TableValue(view, route.Table)).ForEach(max(1, len(regions)))
	return route.Layouts(func(l router.Layout) {
		if cap(c.replicas)-len(c.replicas) < len(l.Nodes) {
			c.replicas = make([]int, 0, max(len(l.Nodes), replicasAtOnce))
		}
		first := len(c.replicas)
		for _, n := range l.Nodes {
			c.replicas = append(c.replicas, c.node(n))
		}
		r := &regions[0]
		regions = regions[1:]
		r.Replicas, r.Fixed = c.replicas[first:len(c.replicas):len(c.replicas)], excluded || !l.Settled
		for i, n := range r.Replicas {
			r.Fixed = r.Fixed || l.Storages[i] != c.storages[n] // the node has another disk now
			if !l.Settled && c.Nodes[n].Live {
				c.awaited = max(c.awaited, c.Nodes[n].Returned)
			}
		}
		if len(r.Replicas) < wanted {
			r.Moved = c.now // a move would delay the repair
		}
		r.Reserved = placement.Throughput{RCUs: float64(each.RCUs), WCUs: float64(each.WCUs)}
	})
}

// measure adds what the nodes report of their replicas: whether they are open, their sizes, and
// who answers reads.
func (c *cluster) measure(ctx context.Context, t *heartbeat.Tracker) error {
	// ledReads has the reads that leaders answer less those that followers answer, by table.
	ledReads := map[metasrv.TableID]int64{}
	var reports []heartbeat.RegionReport
	// A node without any report may only be unheard in this term.
	reporting, opened := make([]bool, len(c.Nodes)), make([]uint16, len(c.Regions))
	for position, n := range c.Nodes {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		reports = t.AppendRegions(reports[:0], metasrv.NodeID(n.ID))
		reporting[position] = len(reports) > 0
		var table placedTable
		reads := int64(0)
		for _, r := range reports {
			if id := r.Region.Table(); id != table.id {
				ledReads[table.id] += reads
				reads, table = 0, c.table(id)
			}
			if r.Leads() {
				reads += int64(r.RCUs)
			} else {
				reads -= int64(r.RCUs)
			}
			if i := table.position(r.Region); i >= 0 {
				region := &c.Regions[i]
				region.MB = max(region.MB, float64(r.Size)/1e6)
				if k := slices.Index(region.Replicas, position); k >= 0 {
					opened[i] |= 1 << k
				}
			}
		}
		ledReads[table.id] += reads
	}
	c.noteUnopened(reporting, opened)
	for _, table := range c.tables {
		if ledReads[table.id] >= 0 {
			continue
		}
		regions := c.Regions[table.first : table.first+table.index.Len()]
		for i := range regions {
			regions[i].FollowerReads = true
		}
	}
	return nil
}

// noteUnopened marks the replicas that reporting nodes have not opened. opened has a bit for each
// reported replica of each region.
func (c *cluster) noteUnopened(reporting []bool, opened []uint16) {
	for i := range c.Regions {
		r := &c.Regions[i]
		for k, n := range r.Replicas {
			if opened[i]&(1<<k) == 0 && reporting[n] && c.Nodes[n].Live {
				r.Unopened |= 1 << k
				c.awaited = max(c.awaited, c.Nodes[n].Returned)
			}
		}
	}
}
