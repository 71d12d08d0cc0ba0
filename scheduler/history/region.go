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

// sampledHistory is a load.History plus a count of the samples recorded in it so far.
type sampledHistory struct {
	load.History
	// samples is the number of samples since the first observation.
	samples uint8
}

func (p *sampledHistory) observe(at int64, l load.Load) { addWindowLoad(&p.History, &p.samples, at, l) }

// addWindowLoad adds l, the mean load of the window ending at the given Unix time, to h. If that
// time is not on a load.Window boundary, as in tests and demos, only the current load is updated.
func addWindowLoad(h *load.History, samples *uint8, at int64, l load.Load) {
	if h.HasObservations() && at%load.Window != 0 {
		h.Refresh(l)
		return
	}
	h.Observe(at, l)
	if load.IsSample(at) && *samples < load.Samples {
		*samples++
	}
}

// noHistory is shared by all regions without load data, and idleHistory by all regions that have
// always been idle. Sharing saves 320 bytes for most regions of a large cluster. Neither may be
// modified.
var (
	noHistory   load.History
	idleHistory = func() (h load.History) {
		h.Observe(load.Window, load.Load{})
		return h
	}()
)

// internHistory returns &noHistory or &idleHistory if either equals h, and a copy of h otherwise.
func internHistory(h *load.History) *load.History {
	switch *h {
	case noHistory:
		return &noHistory
	case idleHistory:
		return &idleHistory
	}
	own := *h
	return &own
}

// tableHistory holds the load histories of a table's regions, in route order.
type tableHistory struct {
	index     router.RegionIndex
	histories []*load.History
	samples   []uint8
	// since is the start of the history, and lastWindowEnd is the end of its last load.Window, in
	// Unix seconds.
	since, lastWindowEnd int64
	// lastRecord is the sequence number of the last LoadRecord applied to this table.
	lastRecord uint64
}

// reindex reallocates t's slices in the region order given by index. Existing regions keep their
// histories, and new regions start empty.
func (t *tableHistory) reindex(index router.RegionIndex) {
	histories, samples := make([]*load.History, index.Len()), make([]uint8, index.Len())
	for i := range histories {
		histories[i] = &noHistory
		if old, ok := t.index.Position(index.Number(i)); ok {
			histories[i], samples[i] = t.histories[old], t.samples[old]
		}
	}
	t.index, t.histories, t.samples = index, histories, samples
}

// tableLoadCounters counts the capacity units served by each region of a table.
type tableLoadCounters struct {
	index   router.RegionIndex
	regions []regionLoadCounter
	origins Origins
}

func newTableLoadCounters(index router.RegionIndex) tableLoadCounters {
	return tableLoadCounters{index: index, regions: make([]regionLoadCounter, index.Len())}
}

// regionLoadCounter counts the capacity units that a region has served since the last
// collectRegionLoads.
type regionLoadCounter struct {
	rcus, wcus float64
	// reported is true if any replica of the region appeared in a heartbeat.
	reported bool
}

// nodeLoadCounter counts the capacity units that a node has served since the last
// collectRegionLoads.
type nodeLoadCounter struct {
	heartbeat.NodeUnits
	// reported is true if the node's heartbeats included at least one replica.
	reported bool
}

// collectRegionLoads returns the capacity units that each region and each registered node has
// served since the last call. The result has all PUBLIC tables of the view.
//
// Every replica counts each write, so a region's writes are the maximum over its replicas. Only one
// replica counts each read, so reads are summed.
func (l *Loop) collectRegionLoads(ctx context.Context, view state.View) (tables map[metasrv.TableID]tableLoadCounters, registered []nodeLoadCounter, err error) {
	tables = map[metasrv.TableID]tableLoadCounters{}
	for route, err := range router.StoredAfter(view, 0) {
		if err != nil {
			return nil, nil, err
		}
		if catalog.StateIn(catalog.TableValue(view, route.Table)) == metasrvpb.TableState_TABLE_STATE_PUBLIC {
			t := newTableLoadCounters(route.Index())
			if t.origins, err = l.origins(route, t.index); err != nil {
				return nil, nil, err
			}
			tables[route.Table] = t
		}
	}
	nodes, err := heartbeat.Nodes(view)
	if err != nil {
		return nil, nil, err
	}
	var (
		units   []heartbeat.RegionUnits
		id      metasrv.TableID
		current tableLoadCounters
	)
	for _, n := range nodes {
		if ctx.Err() != nil {
			return nil, nil, ctx.Err()
		}
		node := heartbeat.NodeUnits{Node: metasrv.NodeID(n.GetPeer().GetId())}
		units = l.term.Tracker.TakeRegionUnits(units[:0], node.Node, l.regionsCollectedAt)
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
		registered = append(registered, nodeLoadCounter{node, len(units) > 0})
	}
	return tables, registered, nil
}
