package observed

import (
	"errors"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// CountFills counts at least one copy for each node that fills new regions in the table of
// procedure r. The CPU usage of such a node says little about its load or its speed.
func CountFills(v state.View, r *storagepb.ProcedureRecord, copies map[metasrv.NodeID]int) error {
	if r.Spec.Repartition == nil {
		return nil
	}
	route, err := router.Route(v, metasrv.TableID(r.Spec.Repartition.TableId))
	if errors.Is(err, metasrv.ErrTableNotFound) {
		return nil
	}
	for _, region := range route.GetRegions() {
		for _, replica := range region.Replicas {
			if node := metasrv.NodeID(replica.NodeId); len(region.GetLineage().GetTargets()) > 0 {
				copies[node] = max(1, copies[node])
			}
		}
	}
	return err
}
