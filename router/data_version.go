package router

import (
	"errors"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// checkPlannedDataVersions refuses a new table if the data version of a planned node's cohort has
// risen beyond that node since the plan.
func checkPlannedDataVersions(v state.View, cmd *storagepb.CreateTable) error {
	checked := map[uint64]bool{}
	for _, region := range cmd.Regions {
		for _, replica := range region.Replicas {
			if checked[replica.NodeId] {
				continue
			}
			checked[replica.NodeId] = true
			err := heartbeat.CheckDataVersion(v, metasrv.NodeID(replica.NodeId))
			if errors.Is(err, metasrv.ErrNodeLacksAbility) {
				return metasrv.ErrStaleIncarnation.With("table %q: planned node %d doesn't support the data version of its cohort. Create the table again",
					catalog.NameOf(cmd.Name), replica.NodeId)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// checkSourceDataVersions returns ErrNodeLacksAbility if a source of rep has a replica on a node
// that lacks the data version of its cohort. That node would get replicas of the new regions.
func checkSourceDataVersions(v state.View, route *storagepb.RouteRecord, rep *storagepb.Repartition) error {
	supports := map[uint64]bool{}
	for region, replica := range allReplicas(route) {
		if supports[replica.NodeId] {
			continue
		}
		err := heartbeat.CheckDataVersion(v, metasrv.NodeID(replica.NodeId))
		if err != nil && slices.Contains(rep.SourceRegionIds, region.RegionId) {
			return err
		}
		supports[replica.NodeId] = err == nil
	}
	return nil
}
