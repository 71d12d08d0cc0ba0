package observed

import (
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/procedure"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// PendingReservations returns the throughput to reserve for the replicas that running procedures
// are about to add. A Counter misses these replicas, because they are not in the routes yet. Only
// Count.Reserved is set in the result.
func PendingReservations(v state.View) (Counts, error) {
	promised := Counts{}
	for r, err := range procedure.Running(v) {
		if err != nil {
			return nil, err
		}
		if !procedure.IsCopyingReplica(r) {
			continue
		}
		id, target := metasrv.RegionID(r.Spec.RegionId), r.Spec.TargetNodeId
		reserved := catalog.ThroughputIn(catalog.TableValue(v, id.Table()))
		if reserved == (catalog.Throughput{}) {
			continue
		}
		route, err := router.Route(v, id.Table())
		if errors.Is(err, metasrv.ErrTableNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, region := range route.Regions {
			if region.RegionId == uint64(id) && ReplicaOn(region, target) == nil {
				promised.Add(Counts{target: {Reserved: reserved.PerRegion(len(route.Regions))}})
			}
		}
	}
	return promised, nil
}
