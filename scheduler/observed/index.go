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

// Index selects the tables of one state that a list must decode. It may select more tables than
// the list needs, so the caller must still filter their regions. An Index never changes.
type Index struct {
	// View is the state that the index describes.
	View state.View

	tables *btree.Map[metasrv.TableID, summary]
	// storages has the storages that have replicas.
	storages []nodeStorage
	// pending has the tables that are not PUBLIC.
	pending map[metasrv.TableID]bool
}

// Index returns the index of the current state. Searches of the index don't delay other users of
// the Counter.
func (p *Counter) Index(ctx context.Context) (*Index, error) {
	x, err := p.copyIndex(ctx)
	if err != nil {
		return nil, err
	}
	for id, err := range catalog.PendingIDs(x.View) {
		if err != nil {
			return nil, err
		}
		x.pending[id] = true
	}
	return x, nil
}

// copyIndex returns an Index without its pending tables. The tree is copied on write.
func (p *Counter) copyIndex(ctx context.Context) (*Index, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v, err := p.advanceToCurrent(ctx)
	if err != nil {
		return nil, err
	}
	return &Index{View: v, tables: p.summaries.tables.Copy(), storages: p.summaries.storages(), pending: map[metasrv.TableID]bool{}}, nil
}

// Totals returns the number of regions of the PUBLIC tables, and the lowest number of replicas that
// one of these regions has. fewest is -1 without regions.
func (x *Index) Totals() (regions uint64, fewest int) {
	fewest = -1
	x.tables.Scan(func(id metasrv.TableID, table summary) bool {
		if !x.pending[id] && table.regions > 0 {
			regions += uint64(table.regions)
			fewest = minKnown(fewest, int(table.minReplicas))
		}
		return true
	})
	return regions, fewest
}

// OnNode returns the routes of the tables in any state that may have a replica on a node, even a
// dropped one. Like router.StoredAfter, it begins after an id.
func (x *Index) OnNode(node metasrv.NodeID, after metasrv.TableID) iter.Seq2[router.StoredRoute, error] {
	hash := hashOf(node)
	return x.routes(after, func(id metasrv.TableID, table summary) bool {
		// A summary lacks dropped replicas, which only tables that are not PUBLIC can have.
		return x.pending[id] || slices.Contains(table.nodes, hash)
	})
}

// OnNodes returns the routes of the PUBLIC tables that may have a replica on one of the nodes.
func (x *Index) OnNodes(nodes []metasrv.NodeID) iter.Seq2[router.StoredRoute, error] {
	var hashes hashSet
	for _, node := range nodes {
		hashes.add(hashOf(node))
	}
	return x.routes(0, func(id metasrv.TableID, table summary) bool {
		return !x.pending[id] && slices.ContainsFunc(table.nodes, hashes.has)
	})
}

// Doubtful returns the routes of the PUBLIC tables whose regions may have a problem in an
// observation. Like router.StoredAfter, it begins after an id. c.Nodes must be called first.
//
// In the other PUBLIC tables, each region has a leader and all its replicas. The replicas are in
// sync, and their nodes serve them.
func (x *Index) Doubtful(c *Cluster, after metasrv.TableID) iter.Seq2[router.StoredRoute, error] {
	doubts := c.suspects(x.storages)
	return x.routes(after, func(id metasrv.TableID, table summary) bool {
		return !x.pending[id] && (!table.settled || doubts.includes(id, table))
	})
}

// routes returns the routes after an id for which selects returns true.
func (x *Index) routes(after metasrv.TableID, selects func(metasrv.TableID, summary) bool) iter.Seq2[router.StoredRoute, error] {
	return func(yield func(router.StoredRoute, error) bool) {
		x.tables.Ascend(after, func(id metasrv.TableID, table summary) bool {
			return id == after || !selects(id, table) || yield(router.Stored(x.View, id), nil)
		})
	}
}

// suspects has the tables and nodes that may have a problem that their routes don't show.
type suspects struct {
	// tables has the tables in which a single replica or region may have a problem.
	tables map[metasrv.TableID]bool
	// nodes has the nodes on which all replicas may have a problem.
	nodes hashSet
	// anyNode is false if nodes is empty.
	anyNode bool
}

// includes reports whether a table may have one of the problems.
func (d *suspects) includes(id metasrv.TableID, table summary) bool {
	return d.tables[id] || d.anyNode && slices.ContainsFunc(table.nodes, d.nodes.has)
}

// suspects returns the tables and nodes that may have a problem. It checks the given storages.
func (c *Cluster) suspects(storages []nodeStorage) *suspects {
	d := &suspects{tables: map[metasrv.TableID]bool{}}
	for _, absent := range c.Absent {
		d.tables[absent.Region.Table()] = true
	}
	for _, unable := range c.Unable {
		d.tables[unable.Region.Table()] = true
	}
	for _, storage := range storages {
		node, silent := metasrv.NodeID(storage.node), false
		if c.Tracker != nil {
			var withheld []metasrv.RegionID
			withheld, silent = c.Tracker.MayWait(node, c.Now)
			for _, region := range withheld {
				d.tables[region.Table()] = true
			}
		}
		if silent || !c.Condition(&storagepb.ReplicaRecord{NodeId: storage.node, StorageGeneration: storage.generation}).MayLead() {
			d.nodes.add(hashOf(node))
			d.anyNode = true
		}
	}
	return d
}
