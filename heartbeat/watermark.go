package heartbeat

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Log returns the position of the last entry in the replica's log.
func (r RegionReport) Log() succession.LogPosition {
	return succession.LogPosition{Epoch: r.LogEpoch, Sequence: r.LogSequence}
}

func (ns *nodeState) progressOf(r RegionReport) succession.Progress {
	return succession.Progress{Epoch: r.LeaderEpoch, Leads: r.Leads(), Log: r.Log(), HasRows: r.Rows > 0, ReportsLog: ns.disk.reportsLogs}
}

// replicaWatermarks has the watermarks of one node's replicas.
type replicaWatermarks map[metasrv.ReplicaID]succession.Watermark

// reachedWatermarks returns ns.watermarks, raised to the latest reports. A process that starts next
// must reach them (docs/correctness.md, rule 21). ns.mu is held.
func (ns *nodeState) reachedWatermarks() replicaWatermarks {
	reached := replicaWatermarks{}
	maps.Copy(reached, ns.watermarks)
	for _, reports := range []regionReports{ns.reports, ns.unlisted} {
		for _, r := range reports {
			if r.Log() == (succession.LogPosition{}) {
				continue
			}
			w := reached[r.Replica]
			w.Raise(ns.progressOf(r))
			reached[r.Replica] = w
		}
	}
	return reached
}

// isGivenUp reports whether w is from before an election that has accepted the loss of writes. A
// follower learns of that election before it discards them.
func isGivenUp(w succession.Watermark, recoveredEpoch uint64) bool {
	reached, _ := w.State()
	return reached.Log.Epoch < recoveredEpoch && (reached.Epoch < recoveredEpoch || !reached.Leads)
}

// detectLogRollbacks flags the table's in-sync replicas whose logs are shorter than before the node
// restarted. They get no promotion or lease, and failover removes them from the in-sync set. ns.mu
// is held.
func (ns *nodeState) detectLogRollbacks(rules Rules, view state.View, table metasrv.TableID, replicas regionReports, a *ComparisonResult) error {
	var shorter replicaWatermarks
	for _, line := range replicas {
		w, known := ns.watermarks[line.Replica]
		if !known || line.LeaderEpoch == 0 { // without an epoch, the process has not read the replica yet
			continue
		}
		delete(ns.watermarks, line.Replica)
		_, wasRolledBack := w.State()
		if w.DetectRollback(ns.progressOf(line)) {
			if !wasRolledBack {
				ns.disk.checkedAt = time.Time{}
			}
			if shorter == nil {
				shorter = replicaWatermarks{}
			}
			shorter[line.Replica] = w
		}
	}
	if shorter == nil {
		return nil
	}
	// Flag only in-sync replicas. An out-of-sync replica must catch up from its leader anyway.
	return rules.PlacementsOf(view, table, func(p Placement) {
		if w, is := shorter[p.Report.Replica]; is && !p.OutOfSync && !isGivenUp(w, p.RecoveredEpoch) {
			ns.watermarks[p.Report.Replica] = w
			a.markRolledBack(replicas, p.Report.Region, p.Report.Replica)
		}
	})
}

// markRolledBack marks a replica as rolled back: it denies the lease, and lists the replica as
// absent. It cancels PromoteRegion and CatchUpRegion: in a newer epoch, the next metasrv leader
// would take the short log for a normal truncation.
func (a *ComparisonResult) markRolledBack(replicas regionReports, region metasrv.RegionID, replica metasrv.ReplicaID) {
	if i, _ := replicas.search(region, replica); replicas[i].Leads() {
		a.Standings[i] = Refused
	}
	a.Instructions = slices.DeleteFunc(a.Instructions, func(i *metasrvpb.Instruction) bool {
		return i.GetPromoteRegion().GetReplicaId() == uint64(replica) || i.GetCatchUpRegion().GetReplicaId() == uint64(replica)
	})
	a.Absent = slices.DeleteFunc(a.Absent, func(absent Absence) bool { return absent.Replica == replica })
	a.Absent = append(a.Absent, Absence{Region: region, Replica: replica, SetBack: true})
	a.Waits = true // the table is not marked dirty when the log grows, so poll it
}

// mayBeRolledBack reports whether the region leader that asks for c has not reached its watermark.
// It could remove the complete replicas from the in-sync set, or add one with its own short log.
func (ns *nodeState) mayBeRolledBack(c *metasrvpb.InSyncChange) bool {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	w, pending := ns.watermarks[metasrv.ReplicaID(c.GetReplicaId())]
	if !pending || ns.load.stat.GetUnlistedReplicas() == 0 {
		return pending
	}
	// A leader with a failing disk is never compared, but must be able to add its successor.
	i, named := ns.unlisted.search(metasrv.RegionID(c.GetRegionId()), metasrv.ReplicaID(c.GetReplicaId()))
	return named && w.DetectRollback(ns.progressOf(ns.unlisted[i]))
}
