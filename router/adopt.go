package router

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Adopt prepares the routes of a restored or recovered state. It must run before catalog.Adopt.
//
// It raises the sequence of replica ids, and the epochs and versions of all regions, because
// datanodes refuse lower numbers than they know. Regions may have had other leaders and replicas
// since the state was copied. So they have no leader until their replicas have been compared.
func Adopt(tx state.Tx) error {
	state.IDs.Raise(tx, sequenceKey, firstReplicaID)
	gaps, err := gapsOf(tx)
	if err != nil {
		return err
	}
	first := uint64(catalog.NextTableID(tx))
	gaps.Gaps = append(gaps.Gaps, &storagepb.RestoreGap{
		FirstTableId: first, EndTableId: state.TableIDs.After(tx, first), EndReplicaId: uint64(NextReplicaID(tx)),
	})
	tx.Put(gapsKey, state.Encode(gaps))
	registered := Registered(heartbeat.Registration).once(tx)
	for route, err := range Routes(tx) {
		if err != nil {
			return err
		}
		present := tableState(tx, metasrv.TableID(route.TableId))
		if !isRetired(present) {
			if err := suspend(tx, route, present, registered); err != nil {
				return err
			}
		}
		raiseVersions(tx, route)
		putRoute(tx, route)
	}
	return nil
}

// suspend records the regions of a route that may have changed since the state was copied. In a
// PUBLIC table, it takes their leaders away. Any table that was being created may have been
// committed since.
func suspend(
	tx state.Tx, route *storagepb.RouteRecord, present metasrvpb.TableState, registered func(metasrv.NodeID) (metasrv.Registration, bool),
) error {
	waiting, err := WaitingRoute(tx, metasrv.TableID(route.TableId))
	if err != nil {
		return err
	}
	earlier := waiting.GetRegions() // of an earlier restore
	waiting = &storagepb.RouteRecord{TableId: route.TableId}
	for _, region := range route.Regions {
		switch i := slices.IndexFunc(earlier, func(r *storagepb.RegionRecord) bool { return r.RegionId == region.RegionId }); {
		case i >= 0:
			waiting.Regions = append(waiting.Regions, earlier[i])
		case present == metasrvpb.TableState_TABLE_STATE_CREATING, mayHaveMoved(region, registered):
			waiting.Regions = append(waiting.Regions, proto.CloneOf(region))
		default:
			continue
		}
		if present == metasrvpb.TableState_TABLE_STATE_PUBLIC {
			depose(region)
		}
	}
	putWaiting(tx, waiting)
	return nil
}

// mayHaveMoved reports whether metasrv could have given a region another leader by itself. It
// doesn't for groups, nor for nodes without leases.
func mayHaveMoved(region *storagepb.RegionRecord, registered func(metasrv.NodeID) (metasrv.Registration, bool)) bool {
	leader := replicaOf(region, region.LeaderReplicaId)
	present, ok := registered(metasrv.NodeID(leader.GetNodeId()))
	return !ok || present.KeepsLeases || isLost(leader, present, ok)
}

// depose leaves a region without a leader and without an in-sync set.
func depose(region *storagepb.RegionRecord) {
	region.LeaderReplicaId, region.Demoting = 0, false
	for _, replica := range region.Replicas {
		replica.InSync = false
	}
}

func raiseVersions(v state.View, route *storagepb.RouteRecord) {
	for _, region := range route.Regions {
		region.LeaderEpoch = state.Versions.After(v, region.LeaderEpoch)
		region.ConfVersion = state.Versions.After(v, region.ConfVersion)
	}
	route.RouteVersion = state.Versions.After(v, route.RouteVersion)
}
