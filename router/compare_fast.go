package router

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
)

// matchesState is the fast path of CompareReport, for PUBLIC tables on nodes that use leases. If
// report matches the route exactly, it returns each replica's lease status and true. It avoids
// decoding records, because a new metasrv leader must compare all tables within a second.
func matchesState(regions []byte, reporter heartbeat.Reporter, report []heartbeat.RegionReport) ([]heartbeat.LeaseEligibility, bool) {
	statuses, matched := make([]heartbeat.LeaseEligibility, len(report)), 0
	it := regionIterator{rest: regions}
	for it.next() {
		if it.region.demoting {
			return nil, false
		}
		for _, replica := range it.replicas() {
			if replica.node != reporter.Node {
				continue
			}
			i, ok := findReportedReplica(report, matched, it.region.id, replica.id)
			if !ok || replica.storageGeneration != reporter.StorageGeneration || reporter.IsOpening(&report[i]) {
				return nil, false
			}
			if statuses[i], ok = matchReplica(&it.region, replica, &report[i]); !ok {
				return nil, false
			}
			matched++
		}
	}
	return statuses, it.err == nil && matched == len(report)
}

// findReportedReplica returns the index of the replica in report, which is sorted by region id. It
// tries report[hint] first, because routes usually list regions in the same order.
func findReportedReplica(report []heartbeat.RegionReport, hint int, region metasrv.RegionID, replica metasrv.ReplicaID) (int, bool) {
	if hint < len(report) && report[hint].Replica == replica {
		return hint, true
	}
	i, ok := slices.BinarySearchFunc(report, region, func(r heartbeat.RegionReport, id metasrv.RegionID) int { return cmp.Compare(r.Region, id) })
	return i, ok && report[i].Replica == replica
}

// matchReplica returns the lease status of a reported replica, and whether the report matches the
// state.
func matchReplica(region *storedRegion, replica storedReplica, r *heartbeat.RegionReport) (heartbeat.LeaseEligibility, bool) {
	if region.leader == 0 { // leaderless after a restore, so accept any report
		if r.Leads() {
			return heartbeat.Refused, true
		}
		return heartbeat.Idle, true
	}
	matches := r.Role == region.role(replica) && !r.Demoted && r.LeaderEpoch == region.leaderEpoch && r.ConfVersion == region.confVersion
	if replica.id == region.leader {
		return heartbeat.Leading, matches && r.Log().Compare(region.watermark) >= 0
	}
	return heartbeat.Idle, matches
}
