package clustertest

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// RegionID returns the id of the region at the given index in a test table's route. The region
// numbers are deliberately sparse and unordered (3, 0, 9, 6, ...), to expose code that confuses
// numbers with indexes.
func RegionID(table metasrv.TableID, position uint32) metasrv.RegionID {
	return metasrv.NewRegionID(table, 3*(position^1))
}

// RegionIndex is the inverse of RegionID.
func RegionIndex(id metasrv.RegionID) uint32 { return id.Number()/3 ^ 1 }

// putRouteKind is a command kind that no other applier of a Cluster uses.
const putRouteKind = storagepb.CommandKind_COMMAND_KIND_PUT

// putRoute overwrites a stored route.
func putRoute(tx state.Tx, route *storagepb.RouteRecord) (*storagepb.RouteRecord, error) {
	tx.Put(state.IDKey(router.RoutePrefix, route.TableId), state.Encode(route))
	return &storagepb.RouteRecord{}, nil
}

// renumberRegions replaces the region ids in route with the shuffled ids that the RegionID function
// returns.
func (c *Cluster) renumberRegions(route *storagepb.RouteRecord) {
	c.t.Helper()
	for i, region := range route.Regions {
		region.RegionId = uint64(RegionID(metasrv.TableID(route.TableId), uint32(i)))
	}
	c.MustPropose(putRouteKind, route)
}

// RequireAbilities makes a table require abilities, whether or not its nodes have them.
func (c *Cluster) RequireAbilities(table metasrv.TableID, abilities ...metasrvpb.Ability) {
	c.t.Helper()
	route, err := router.Route(c.View(), table)
	if err != nil {
		c.t.Fatal(err)
	}
	route.RequiredAbilities = abilities
	c.MustPropose(putRouteKind, route)
}
