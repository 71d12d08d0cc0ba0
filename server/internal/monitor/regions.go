package monitor

import (
	"cmp"
	"context"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// countRegions sets the counts of regions in resp, and their remedies.
func (m *Monitor) countRegions(
	ctx context.Context, index *observed.Index, cluster *observed.Cluster, inSilentZone map[uint64]bool, resp *metasrvpb.StatsResponse,
) error {
	regions, fewest := index.Totals()
	counter, route := cluster.NewRegionHealthCounter(m.member.PauseReason(index.View) != ""), &storagepb.RouteRecord{}
	counter.AddHealthyTables(fewest)
	counter.AddSharedStores(index)
	var lost, waiting, readOnly affectedTables
	for stored, err := range index.PossiblyUnhealthyRoutes(cluster, 0) {
		if err = cmp.Or(err, admit.Yield(ctx)); err == nil {
			err = stored.Decode(route)
		}
		if err != nil {
			return err
		}
		counter.Add(route)
		lost.update(index.View, stored.Table, counter.Lost)
		waiting.update(index.View, stored.Table, counter.Regions-counter.Lost)
		readOnly.update(index.View, stored.Table, counter.ReadOnly)
	}
	resp.Regions, resp.UnservedRegions, resp.LostRegions, resp.ShortRegions = regions, counter.Regions, counter.Lost, counter.Short
	resp.LostRemedy = bestRemedy(counter.ForLost, &lost.names, inSilentZone)
	resp.UnservedRemedy = bestRemedy(counter.ForWaiting, &waiting.names, inSilentZone)
	resp.ShortRemedy = bestRemedy(counter.ForShort, nil, inSilentZone)
	if counter.ReadOnly > 0 {
		resp.ReadOnlyRegions, resp.ReadOnlyRemedy = new(counter.ReadOnly), bestRemedy(counter.ForReadOnly, &readOnly.names, inSilentZone)
		if counter.ReadsMayFail && resp.ReadOnlyRemedy != nil {
			resp.ReadOnlyRemedy.ReadsMayFail = new(true)
		}
	}
	if counter.Fewest >= 0 {
		resp.DatanodeFailures = new(uint32(max(0, counter.Fewest-1)))
	}
	return nil
}

// affectedTables collects the public tables that have regions in one condition.
type affectedTables struct {
	regions uint64
	names   metasrvpb.NameSample
}

// update adds the table id if it has raised the number of regions in the condition.
func (a *affectedTables) update(v state.View, id metasrv.TableID, regions uint64) {
	if regions == a.regions {
		return
	}
	a.regions = regions
	if table, err := catalog.GetStoredTable(v, id); err == nil && table.State == metasrvpb.TableState_TABLE_STATE_PUBLIC {
		health.AddName(&a.names, table.Name)
	}
}

// remedies are the operator actions for the regions in one condition.
type remedies interface {
	Best() *metasrvpb.RegionRemedy
	NodesToStart() []metasrv.NodeID
}

// bestRemedy returns the best remedy with its tables and datanodes, or nil if there is none.
func bestRemedy(all remedies, tables *metasrvpb.NameSample, inSilentZone map[uint64]bool) *metasrvpb.RegionRemedy {
	r := all.Best()
	if r == nil {
		return nil
	}
	r.Tables = tables
	if r.Step != metasrvpb.RegionStep_REGION_STEP_START_NODE {
		return r
	}
	nodes := all.NodesToStart()
	if !slices.ContainsFunc(nodes, func(id metasrv.NodeID) bool { return !inSilentZone[uint64(id)] }) {
		r.InSilentZones = new(true)
	}
	if len(nodes) > 1 {
		r.Nodes = &metasrvpb.NameSample{}
		for _, id := range nodes {
			health.AddName(r.Nodes, id)
		}
	}
	return r
}
