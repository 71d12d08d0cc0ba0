package autoadmin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// clusterModel wraps a balance.Cluster and maps node and region ids to indexes in its slices.
type clusterModel struct {
	balance.Cluster
	// nodeIndexByID maps node ids to indexes in Nodes. The last element of Nodes is a placeholder
	// for all unknown nodes.
	nodeIndexByID map[metasrv.NodeID]int
	// tables is sorted by table id.
	tables []tableRange
	rules  placement.Rules
	// settings provides the list of tables that are excluded from moves.
	settings decision.Settings
	// storageGenerations holds the current storage generation of each node, indexed like Nodes.
	storageGenerations []uint64
	// now is the time of the plan, in Unix seconds.
	now int64
	// latestUnsyncedRejoin is the latest rejoin time, in Unix seconds, among the nodes whose
	// replicas are still opening or catching up. It is 0 if there is no such node.
	latestUnsyncedRejoin int64
	// replicaArena is the shared backing array for the regions' Replicas slices.
	replicaArena []int
	// awaitsReview has the indexes of the regions that are Fixed only because a move is proposed.
	awaitsReview map[int]bool
}

// replicaChunkSize is the number of elements allocated at a time for clusterModel.replicaArena.
const replicaChunkSize = 1 << 16

// tableRange locates a table's regions in clusterModel.Regions. They are contiguous, in route
// order, starting at index first.
type tableRange struct {
	id    metasrv.TableID
	first int
	index router.RegionIndex
}

// regionIndex returns the index of the given region in clusterModel.Regions, or -1 if the table has
// no such region.
func (t tableRange) regionIndex(id metasrv.RegionID) int {
	if i, ok := t.index.Position(id.Number()); ok {
		return t.first + i
	}
	return -1
}

// newClusterModel returns a cluster model with the given nodes and rules, and no regions yet.
func newClusterModel(nodes []balance.Node, r placement.Rules) *clusterModel {
	c := &clusterModel{nodeIndexByID: make(map[metasrv.NodeID]int, len(nodes)), rules: r}
	c.Rules = r.All()
	for i, n := range nodes {
		c.nodeIndexByID[metasrv.NodeID(n.ID)] = i
	}
	c.Nodes = append(slices.Clone(nodes), balance.Node{})
	return c
}

// addTable appends the table's regions to c and returns them. They start out immovable (Fixed) and
// without replicas.
func (c *clusterModel) addTable(id metasrv.TableID, index router.RegionIndex, origins history.Origins, rules []int, loadHistory history.Snapshot) []balance.Region {
	first, histories := len(c.Regions), loadHistory.InheritedHistories(id, index, origins)
	c.tables = append(c.tables, tableRange{id: id, first: first, index: index})
	for i := range index.Len() {
		r := balance.Region{Table: int(id), Fixed: true, History: &noHistory, Rules: rules}
		if i < len(histories) && histories[i].HasObservations() {
			r.History = histories[i]
		}
		c.Regions = append(c.Regions, r)
	}
	return c.Regions[first:]
}

// findTable returns the given table's range in c.Regions. The range is empty for an unknown table.
func (c *clusterModel) findTable(id metasrv.TableID) tableRange {
	i, ok := slices.BinarySearchFunc(c.tables, id, func(t tableRange, id metasrv.TableID) int { return cmp.Compare(t.id, id) })
	if !ok {
		return tableRange{id: id}
	}
	return c.tables[i]
}

// regionIndex returns the index of the given region in c.Regions, or -1.
func (c *clusterModel) regionIndex(id metasrv.RegionID) int {
	return c.findTable(id.Table()).regionIndex(id)
}

// regionID returns the id of c.Regions[position].
func (c *clusterModel) regionID(position int) metasrv.RegionID {
	i, ok := slices.BinarySearchFunc(c.tables, position, func(t tableRange, position int) int { return cmp.Compare(t.first, position) })
	if !ok {
		i--
	}
	t := c.tables[i]
	return metasrv.NewRegionID(t.id, t.index.Number(position-t.first))
}

// nodeIndex returns the index of the given node in c.Nodes. Unknown nodes map to the last element,
// a placeholder.
func (c *clusterModel) nodeIndex(id metasrv.NodeID) int {
	if i, ok := c.nodeIndexByID[id]; ok {
		return i
	}
	return len(c.Nodes) - 1
}

// noHistory is the empty load history shared by regions without load data.
var noHistory load.History

// loadRegions adds the regions of all PUBLIC tables.
func (c *clusterModel) loadRegions(ctx context.Context, view state.View, t *heartbeat.Tracker, loadHistory history.Snapshot) error {
	regions := 0
	for route, err := range router.StoredAfter(view, 0) {
		if err != nil {
			return err
		}
		regions += route.Regions()
	}
	c.Regions = make([]balance.Region, 0, regions) // preallocate: growing doubles peak memory
	for route, err := range router.StoredAfter(view, 0) {
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if !catalog.IsMaintained(catalog.StateIn(catalog.TableValue(view, route.Table))) {
			continue
		}
		if err := c.addRoute(view, route, loadHistory); err != nil {
			return err
		}
	}
	c.fixBlockedRegions(t)
	return c.addReports(ctx, t)
}

// fixBlockedRegions keeps the regions with a blocked replica where they are.
func (c *clusterModel) fixBlockedRegions(t *heartbeat.Tracker) {
	for _, blocked := range t.BlockedReplicas(time.Now()) {
		for _, b := range blocked {
			if i := c.regionIndex(b.Region); i >= 0 {
				c.Regions[i].Fixed = true
			}
		}
	}
}

// addRoute adds the regions and replicas of route to c. Regions that must not move are marked as
// Fixed.
func (c *clusterModel) addRoute(view state.View, route router.StoredRoute, loadHistory history.Snapshot) error {
	var apply []int
	excluded := false
	if len(c.rules) > 0 || len(c.settings.GetExcludedTables()) > 0 {
		table, err := catalog.GetStoredTable(view, route.Table)
		if err != nil {
			return err
		}
		apply, excluded = c.rules.IndexesFor(table.ID, table.Name), len(c.settings.GetExcludedTables()) > 0 && c.settings.Excludes(table.Name)
	}
	for _, n := range c.Nodes[len(c.storageGenerations):] {
		current, _ := heartbeat.Registration(view, metasrv.NodeID(n.ID))
		c.storageGenerations = append(c.storageGenerations, current.StorageGeneration)
	}
	index := route.Index()
	origins, err := loadHistory.Origins(route, index)
	if err != nil {
		return err
	}
	regions, wanted := c.addTable(route.Table, index, origins, apply, loadHistory), route.ReplicationFactor()
	each := catalog.ThroughputIn(catalog.TableValue(view, route.Table)).PerRegion(max(1, len(regions)))
	abilities, store := route.RequiredAbilities(), route.SharedStore()
	return route.Layouts(func(l router.Layout) {
		if cap(c.replicaArena)-len(c.replicaArena) < len(l.Nodes) {
			c.replicaArena = make([]int, 0, max(len(l.Nodes), replicaChunkSize))
		}
		first := len(c.replicaArena)
		for _, n := range l.Nodes {
			c.replicaArena = append(c.replicaArena, c.nodeIndex(n))
		}
		r := &regions[0]
		regions = regions[1:]
		r.Replicas, r.Fixed = c.replicaArena[first:len(c.replicaArena):len(c.replicaArena)], excluded || !l.Settled
		for i, n := range r.Replicas {
			r.Fixed = r.Fixed || l.Storages[i] != c.storageGenerations[n] // the node's disk was replaced
			if !l.Settled && c.Nodes[n].Live {
				c.latestUnsyncedRejoin = max(c.latestUnsyncedRejoin, c.Nodes[n].Returned)
			}
		}
		if len(r.Replicas) < wanted {
			r.Moved = c.now // start a cooldown, because a move would delay the repair
		}
		r.Abilities, r.SharedStore = abilities, store
		r.Reserved = placement.Throughput{RCUs: float64(each.RCUs), WCUs: float64(each.WCUs)}
	})
}

// addReports adds heartbeat data to the regions: which replicas are open, their sizes, and whether
// followers serve reads.
func (c *clusterModel) addReports(ctx context.Context, t *heartbeat.Tracker) error {
	// netLeaderReads is the number of leader reads minus follower reads, by table.
	netLeaderReads := map[metasrv.TableID]int64{}
	var reports []heartbeat.RegionReport
	// Track which nodes report any replica. A node without reports may not have sent its first
	// heartbeat yet, so its replicas must not count as unopened.
	reporting, opened := make([]bool, len(c.Nodes)), make([]uint16, len(c.Regions))
	for position, n := range c.Nodes {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		reports = t.AppendRegions(reports[:0], metasrv.NodeID(n.ID))
		reporting[position] = len(reports) > 0
		var table tableRange
		reads := int64(0)
		for _, r := range reports {
			if id := r.Region.Table(); id != table.id {
				netLeaderReads[table.id] += reads
				reads, table = 0, c.findTable(id)
			}
			if r.Leads() {
				reads += int64(r.RCUs)
			} else {
				reads -= int64(r.RCUs)
			}
			if i := table.regionIndex(r.Region); i >= 0 {
				region := &c.Regions[i]
				region.MB = max(region.MB, float64(r.Size)/1e6)
				if k := slices.Index(region.Replicas, position); k >= 0 {
					opened[i] |= 1 << k
				}
			}
		}
		netLeaderReads[table.id] += reads
	}
	c.markUnopenedReplicas(reporting, opened)
	for _, table := range c.tables {
		if netLeaderReads[table.id] >= 0 {
			continue
		}
		regions := c.Regions[table.first : table.first+table.index.Len()]
		for i := range regions {
			regions[i].FollowerReads = true
		}
	}
	return nil
}

// markUnopenedReplicas sets Region.Unopened for the replicas that are missing from their node's
// heartbeat. opened[i] is a bitmask of the reported replicas of region i. Nodes for which reporting
// is false are skipped.
func (c *clusterModel) markUnopenedReplicas(reporting []bool, opened []uint16) {
	for i := range c.Regions {
		r := &c.Regions[i]
		for k, n := range r.Replicas {
			if opened[i]&(1<<k) == 0 && reporting[n] && c.Nodes[n].Live {
				r.Unopened |= 1 << k
				c.latestUnsyncedRejoin = max(c.latestUnsyncedRejoin, c.Nodes[n].Returned)
			}
		}
	}
}
