package router

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreHook prepares the routes after a restore or recovery. It must run before the restore hooks
// of the packages catalog and heartbeat.
//
// It advances the replica id sequence and all region epochs and versions, because datanodes reject
// values lower than ones they have seen. It also clears region leaders until the datanodes' reports
// are compared, because leaders and replicas may have changed since the backup.
func RestoreHook(tx state.Tx) error {
	state.IDRate.AdvanceAfterRestore(tx, replicaIDSequenceKey, firstReplicaID)
	gaps, err := readRestoreGaps(tx)
	if err != nil {
		return err
	}
	first := uint64(catalog.NextTableID(tx))
	gaps.Gaps = append(gaps.Gaps, &storagepb.RestoreGap{
		FirstTableId: first, EndTableId: state.TableIDRate.ValueAfterRestore(tx, first), EndReplicaId: uint64(NextReplicaID(tx)),
	})
	tx.Put(restoreIDGapsKey, state.Encode(gaps))
	if err := recordRestoredNodes(tx); err != nil {
		return err
	}
	registered := NodeLookupFunc(heartbeat.Registration).cached(tx)
	logs := storedLogs{}
	for route, err := range Routes(tx) {
		if err != nil {
			return err
		}
		logs.raiseSharedWatermarks(tx, route)
		current := tableState(tx, metasrv.TableID(route.TableId))
		if !isAbortingOrDropping(current) {
			if err := saveBackupRoute(tx, route, current, registered); err != nil {
				return err
			}
		}
		raiseVersions(tx, route)
		putRoute(tx, route)
	}
	return nil
}

// storedLogs caches heartbeat.StoredLogEnds.
type storedLogs map[metasrv.NodeID]map[metasrv.ReplicaID]succession.LogPosition

// raiseSharedWatermarks keeps the last reports of the owners in a shared route. The restore deletes
// these reports, and replaces the owners.
func (l storedLogs) raiseSharedWatermarks(v state.View, route *storagepb.RouteRecord) {
	if !IsShared(route) || v.ClusterVersion() < watermark.SharedMinVersion {
		return
	}
	for _, region := range route.Regions {
		node := metasrv.NodeID(replicaOf(region, region.LeaderReplicaId).GetNodeId())
		if l[node] == nil {
			l[node], _ = heartbeat.StoredLogEnds(v, node) // an unreadable record must not prevent a restore
		}
		if end := l[node][metasrv.ReplicaID(region.LeaderReplicaId)]; end.Sequence > 0 {
			watermark.Raise(region, end)
		}
	}
}

// saveBackupRoute saves the backup's version of route, for later comparison with datanode reports.
// This includes CREATING tables, because they may have been committed after the backup.
func saveBackupRoute(tx state.Tx, route *storagepb.RouteRecord, current metasrvpb.TableState, registered registrationLookup) error {
	id := metasrv.TableID(route.TableId)
	earlier, err := UnreconciledRoute(tx, id) // left by an unfinished earlier restore
	if earlier == nil && err == nil {
		earlier, err = UnverifiedRoute(tx, id)
	}
	if err != nil {
		return err
	}
	backup := &storagepb.RouteRecord{TableId: route.TableId}
	for _, region := range route.Regions {
		backup.Regions = append(backup.Regions, cmp.Or(FindRegion(earlier, metasrv.RegionID(region.RegionId)), proto.CloneOf(region)))
	}
	if current == metasrvpb.TableState_TABLE_STATE_CREATING {
		putUnreconciledRoute(tx, backup)
	} else {
		markForReconciliation(tx, route, backup, registered)
	}
	return nil
}

// registrationLookup looks up a node's registration, and returns false if there is none.
type registrationLookup = func(metasrv.NodeID) (metasrv.Registration, bool)

// markForReconciliation flags a restored PUBLIC table for comparison with datanode reports. If its
// region leaders may have changed since the backup, they are cleared. Otherwise the route stays in
// use, marked as unverified. backup must list all regions. The caller stores route.
func markForReconciliation(tx state.Tx, route, backup *storagepb.RouteRecord, registered registrationLookup) {
	backup.Regions = slices.DeleteFunc(backup.Regions, func(region *storagepb.RegionRecord) bool {
		leader := replicaOf(region, region.LeaderReplicaId)
		current, ok := registered(metasrv.NodeID(leader.GetNodeId()))
		return ok && current.Group != "" && !isLost(leader, current, ok) // the group's writer election handles this region
	})
	deleteBackupRoute(tx, metasrv.TableID(route.TableId))
	mayHaveMoved := func(region *storagepb.RegionRecord) bool {
		return AwaitsRestore(region) || AwaitsRestore(FindRegion(route, metasrv.RegionID(region.RegionId))) || slices.ContainsFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool {
			current, ok := registered(metasrv.NodeID(r.NodeId))
			return current.KeepsLeases || r.ReplicaId == region.LeaderReplicaId && (!ok || isLost(r, current, ok))
		})
	}
	switch {
	case slices.ContainsFunc(backup.Regions, mayHaveMoved):
		clearLeaders(tx, route, backup)
	case len(backup.Regions) > 0:
		tx.Put(unverifiedKey(metasrv.TableID(route.TableId)), state.Encode(backup))
	}
}

// clearLeaders makes the regions listed in backup leaderless in route. It saves backup for later
// reconciliation with datanode reports. The caller stores route.
func clearLeaders(tx state.Tx, route, backup *storagepb.RouteRecord) {
	for _, region := range backup.Regions {
		clearLeader(FindRegion(route, metasrv.RegionID(region.RegionId)))
	}
	putUnreconciledRoute(tx, backup)
}

// clearLeader unsets region's leader, in-sync set and low watermark, and ends its repartition.
func clearLeader(region *storagepb.RegionRecord) {
	region.LeaderReplicaId, region.Demoting, region.Lineage = 0, false, SettledLineage(region.Lineage)
	watermark.Clear(region)
	for _, replica := range region.Replicas {
		outOfSync.storeIn(replica)
	}
}

func raiseVersions(v state.View, route *storagepb.RouteRecord) {
	for _, region := range route.Regions {
		region.LeaderEpoch = state.VersionRate.ValueAfterRestore(v, region.LeaderEpoch)
		region.ConfVersion = state.VersionRate.ValueAfterRestore(v, region.ConfVersion)
	}
	route.RouteVersion = state.VersionRate.ValueAfterRestore(v, route.RouteVersion)
}
