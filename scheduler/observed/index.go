package observed

import (
	"context"
	"iter"
	"slices"

	"github.com/tidwall/btree"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// Index narrows down the tables that a list request must decode. Its results may include false
// positives, so the caller must still filter the regions. An Index is immutable.
type Index struct {
	// View is the state that the index describes.
	View state.View

	tables *btree.Map[metasrv.TableID, routeSummary]
	// storages lists the datanode storages (data folders) that hold at least one replica.
	storages []nodeStorage
	// nonPublic is the set of tables that are neither PUBLIC nor RETAINED.
	nonPublic map[metasrv.TableID]bool
}

// Index returns an Index of the current state. It is a snapshot, so searching it doesn't block
// other users of the Counter.
func (p *Counter) Index(ctx context.Context) (*Index, error) {
	x, err := p.copyIndex(ctx)
	if err != nil {
		return nil, err
	}
	for id, err := range catalog.PendingIDs(x.View) {
		if err != nil {
			return nil, err
		}
		x.nonPublic[id] = true
	}
	return x, nil
}

// copyIndex returns an Index with a copy-on-write clone of the route summaries. The caller must
// fill in Index.nonPublic.
func (p *Counter) copyIndex(ctx context.Context) (*Index, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v, err := p.advanceToCurrent(ctx)
	if err != nil {
		return nil, err
	}
	return &Index{View: v, tables: p.summaries.tables.Copy(), storages: p.summaries.storages(), nonPublic: map[metasrv.TableID]bool{}}, nil
}

// Totals returns the number of regions in PUBLIC tables, and the minimum replica count among them.
// The replicas that each write needs count as one. The minimum leaves out shared tables, and is -1
// if there are no others.
func (x *Index) Totals() (regions uint64, minReplicas int) {
	minReplicas = -1
	x.tables.Scan(func(id metasrv.TableID, table routeSummary) bool {
		if x.nonPublic[id] || table.regions == 0 {
			return true
		}
		if regions += uint64(table.regions); !table.shared {
			minReplicas = minIgnoringUnknown(minReplicas, failuresToStopWrites(int(table.minReplicas), uint32(table.minInSync)))
		}
		return true
	})
	return regions, minReplicas
}

// OnNode iterates over the routes that may have a replica on node, for table ids greater than
// after. It includes non-PUBLIC tables and dropped replicas.
func (x *Index) OnNode(node metasrv.NodeID, after metasrv.TableID) iter.Seq2[router.StoredRoute, error] {
	hash := hashNodeID(node)
	return x.routes(after, func(id metasrv.TableID, table routeSummary) bool {
		// Always include non-PUBLIC tables, because they may have dropped replicas, which summaries
		// omit.
		return x.nonPublic[id] || slices.Contains(table.nodes, hash)
	})
}

// RoutesOnNodes returns the routes of the PUBLIC tables that may have a replica on one of the
// nodes.
func (x *Index) RoutesOnNodes(nodes []metasrv.NodeID) iter.Seq2[router.StoredRoute, error] {
	var hashes hashSet
	for _, node := range nodes {
		hashes.add(hashNodeID(node))
	}
	return x.routes(0, func(id metasrv.TableID, table routeSummary) bool {
		return !x.nonPublic[id] && slices.ContainsFunc(table.nodes, hashes.has)
	})
}

// PossiblyUnhealthyRoutes iterates over the routes of the PUBLIC tables that may have an unhealthy
// region according to c, for table ids greater than after. c.Nodes must be called first.
//
// In the omitted PUBLIC tables, every region has a leader and a full set of available, in-sync
// replicas.
func (x *Index) PossiblyUnhealthyRoutes(c *Cluster, after metasrv.TableID) iter.Seq2[router.StoredRoute, error] {
	doubts := c.findSuspectTablesAndNodes(x.storages)
	return x.routes(after, func(id metasrv.TableID, table routeSummary) bool {
		return !x.nonPublic[id] && (!table.settled || doubts.includes(id, table))
	})
}

// routes iterates over the routes that pass filter, for table ids greater than after.
func (x *Index) routes(after metasrv.TableID, filter func(metasrv.TableID, routeSummary) bool) iter.Seq2[router.StoredRoute, error] {
	return func(yield func(router.StoredRoute, error) bool) {
		x.tables.Ascend(after, func(id metasrv.TableID, table routeSummary) bool {
			return id == after || !filter(id, table) || yield(router.Stored(x.View, id), nil)
		})
	}
}

// suspectSet holds the tables and nodes that may be unhealthy for reasons not visible in the
// routes, such as missed heartbeats.
type suspectSet struct {
	// tables is the set of tables with an individual replica or region that may be unhealthy.
	tables map[metasrv.TableID]bool
	// nodes is the set of nodes whose replicas may all be unhealthy.
	nodes hashSet
	// hasNodes reports whether nodes is non-empty.
	hasNodes bool
}

// includes reports whether the table is suspect itself, or may have a replica on a suspect node.
func (d *suspectSet) includes(id metasrv.TableID, table routeSummary) bool {
	return d.tables[id] || d.hasNodes && slices.ContainsFunc(table.nodes, d.nodes.has)
}

// findSuspectTablesAndNodes returns the tables and nodes that may be unhealthy. It checks only the
// nodes listed in storages.
func (c *Cluster) findSuspectTablesAndNodes(storages []nodeStorage) *suspectSet {
	d := &suspectSet{tables: map[metasrv.TableID]bool{}}
	for _, absent := range c.Absent {
		d.tables[absent.Region.Table()] = true
	}
	for _, unable := range c.Unable {
		d.tables[unable.Region.Table()] = true
	}
	for region := range c.differences {
		d.tables[region.Table()] = true
	}
	for _, region := range c.regionsWithBlockedReplicas() {
		d.tables[region.Table()] = true
	}
	for region := range c.failing {
		d.tables[region.Table()] = true
	}
	for _, f := range c.verdict.Findings {
		d.tables[f.Region.Table()] = true
	}
	for _, storage := range storages {
		node, silent := metasrv.NodeID(storage.node), false
		if c.Tracker != nil {
			var withheld []metasrv.RegionID
			withheld, silent = c.Tracker.WithheldRegions(node, c.Now)
			for _, region := range withheld {
				d.tables[region.Table()] = true
			}
		}
		replica := &storagepb.ReplicaRecord{NodeId: storage.node, StorageGeneration: storage.generation}
		if silent || c.expiredLeases[node] || c.fullDisks[node] || c.nodes[node].Fault.Cause != 0 || !c.Condition(replica).MayLead() {
			d.nodes.add(hashNodeID(node))
			d.hasNodes = true
		}
	}
	return d
}
