package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// comparedKey is the key of a RouteRecord with the regions that the last restore has elected. Each
// has only its id, and the highest conf_version that the restore found on the datanodes.
func comparedKey(id metasrv.TableID) string { return state.IDKey(comparedPrefix, uint64(id)) }

func addComparedRegions(tx state.Tx, id metasrv.TableID, regions []*storagepb.RegionRecord) {
	if tx.ClusterVersion() >= watermark.MinVersion {
		earlier, _ := tx.Get(comparedKey(id)) // concatenated messages have the regions of both
		tx.Put(comparedKey(id), slices.Concat(earlier, state.Encode(&storagepb.RouteRecord{Regions: regions})))
	}
}

// IsNewerThanRestore reports whether a replica from before the last restore shows that the restore
// has compared old disks. Then no region gets its rows, however long their logs grow.
func IsNewerThanRestore(v state.View, r heartbeat.RegionReport) bool {
	if !hasRowsFromBeforeRestore(v, r) {
		return false
	}
	compared, isLaterRegion := v.Get(comparedKey(r.Region.Table()))
	for it := (regionIterator{rest: compared}); it.next(); {
		if it.region.id == r.Region {
			return it.region.confVersion < r.ConfVersion
		}
		isLaterRegion = isLaterRegion && it.region.id < r.Region
	}
	return isLaterRegion
}

func hasRowsFromBeforeRestore(v state.View, r heartbeat.RegionReport) bool {
	isEarlier := uint64(r.Replica) < state.IDRate.MinAfterRestore(v) && r.ConfVersion < state.VersionRate.MinAfterRestore(v)
	return isEarlier && r.Role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER && r.LogSequence > 0
}

// mayHaveLostForks reports whether the region of r was replaced before the last restore. No
// datanode could tell that restore of its forks.
func mayHaveLostForks(v state.View, r heartbeat.RegionReport) bool {
	if !hasRowsFromBeforeRestore(v, r) || IsNewerThanRestore(v, r) {
		return false
	}
	compared, _ := v.Get(comparedKey(r.Region.Table()))
	it := regionIterator{rest: compared}
	return !it.seek(r.Region)
}
