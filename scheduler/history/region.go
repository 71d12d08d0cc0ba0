package history

import (
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// past is the history of a region or a node.
type past struct {
	load.History
	// samples is the number of samples since the first observation.
	samples uint8
}

func (p *past) observe(at int64, l load.Load) { observe(&p.History, &p.samples, at, l) }

// observe adds the mean load until a time. Loads from within a load.Window, which only tests and
// demonstrations record, change nothing but the present load.
func observe(h *load.History, samples *uint8, at int64, l load.Load) {
	if h.Begun() && at%load.Window != 0 {
		h.Refresh(l)
		return
	}
	h.Observe(at, l)
	if load.IsSample(at) && *samples < load.Samples {
		*samples++
	}
}

// idleHistory is the history of a region that has never had any load, whenever it began. noHistory
// is the history of a region whose load isn't known yet. Most regions of a large cluster have one
// of the two. They share it, because a history takes 320 bytes. Nobody may change them.
var (
	noHistory   load.History
	idleHistory = func() (h load.History) {
		h.Observe(load.Window, load.Load{})
		return h
	}()
)

// kept returns an equal history to keep. It returns a copy of h, unless h is a shared one.
func kept(h *load.History) *load.History {
	switch *h {
	case noHistory:
		return &noHistory
	case idleHistory:
		return &idleHistory
	}
	own := *h
	return &own
}

// table has the histories of a table's regions, in the order of the route.
type table struct {
	index     router.RegionIndex
	histories []*load.History
	samples   []uint8
	// since is the time from which on the load is known, and observed is the end of the last
	// load.Window, in Unix seconds.
	since, observed int64
	// number is the number of the last record.
	number uint64
}

// reindex replaces the slices by copies in the order of another index. Regions keep their
// histories, and new regions have none.
func (t *table) reindex(index router.RegionIndex) {
	histories, samples := make([]*load.History, index.Len()), make([]uint8, index.Len())
	for i := range histories {
		histories[i] = &noHistory
		if old, ok := t.index.Position(index.Number(i)); ok {
			histories[i], samples[i] = t.histories[old], t.samples[old]
		}
	}
	t.index, t.histories, t.samples = index, histories, samples
}

// tableUnits has the capacity units that the regions of a table have served.
type tableUnits struct {
	index   router.RegionIndex
	regions []served
}

func newTableUnits(index router.RegionIndex) tableUnits {
	return tableUnits{index, make([]served, index.Len())}
}

// served has the capacity units that a region has served since the last call of takeRegions.
type served struct {
	rcus, wcus float64
	// reported says that a node with a replica has sent reports.
	reported bool
}

// registeredNode has the capacity units that a node has served since the last call of takeRegions.
type registeredNode struct {
	heartbeat.NodeUnits
	// reported says that the node has replicas, and has sent reports.
	reported bool
}

// takeRegions returns what all regions have served since the last call, by their tables and
// numbers. The result has all PUBLIC tables of the view. It also returns what each registered node
// has served.
//
// Each replica counts the writes that it stores, so the region has served as many as the replica
// with the most. Reads are counted by the replica that answers them.
func (l *Loop) takeRegions(ctx context.Context, view state.View) (tables map[metasrv.TableID]tableUnits, registered []registeredNode, err error) {
	tables = map[metasrv.TableID]tableUnits{}
	for route, err := range router.StoredBehind(view, 0) {
		if err != nil {
			return nil, nil, err
		}
		if catalog.StateIn(catalog.TableValue(view, route.Table)) == metasrvpb.TableState_TABLE_STATE_PUBLIC {
			tables[route.Table] = newTableUnits(route.Index())
		}
	}
	nodes, err := heartbeat.Nodes(view)
	if err != nil {
		return nil, nil, err
	}
	var (
		units   []heartbeat.RegionUnits
		id      metasrv.TableID
		current tableUnits
	)
	for _, n := range nodes {
		if ctx.Err() != nil {
			return nil, nil, ctx.Err()
		}
		node := heartbeat.NodeUnits{Node: metasrv.NodeID(n.GetPeer().GetId())}
		units = l.term.Tracker.TakeRegionUnits(units[:0], node.Node, l.regionsTaken)
		for _, u := range units {
			node.RCUs, node.WCUs = node.RCUs+uint64(u.RCUs), node.WCUs+uint64(u.WCUs)
			if u.Region.Table() != id {
				id = u.Region.Table()
				current = tables[id]
			}
			if i, ok := current.index.Position(u.Region.Number()); ok {
				r := &current.regions[i]
				r.rcus, r.wcus, r.reported = r.rcus+float64(u.RCUs), max(r.wcus, float64(u.WCUs)), true
			}
		}
		registered = append(registered, registeredNode{node, len(units) > 0})
	}
	return tables, registered, nil
}
