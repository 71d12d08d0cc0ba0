package reconcile

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	"github.com/metasrv/metasrv/heartbeat/succession"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ReplicaWatermarks has the watermarks of one node's replicas.
type ReplicaWatermarks map[metasrv.ReplicaID]succession.Watermark

// ReachedWatermarks returns c.watermarks, raised to the latest reports. A process that starts next
// must reach them (docs/correctness.md, rule 21).
func (c *Node) ReachedWatermarks() ReplicaWatermarks {
	reached := ReplicaWatermarks{}
	maps.Copy(reached, c.watermarks)
	for _, reports := range []reports.List{c.reported.Replicas, c.reported.Unlisted} {
		for _, r := range reports {
			if r.Log() == (succession.LogPosition{}) {
				continue
			}
			w := reached[r.Replica]
			w.Raise(c.reported.ProgressOf(r))
			reached[r.Replica] = w
		}
	}
	return reached
}

// detectLogRollbacks flags the table's in-sync replicas whose logs are shorter than before the node
// restarted. They get no promotion or lease, and failover removes them from the in-sync set.
func (c *Node) detectLogRollbacks(rules Rules, view state.View, table metasrv.TableID, replicas reports.List, a *ComparisonResult) error {
	var shorter ReplicaWatermarks
	for _, line := range replicas {
		w, known := c.watermarks[line.Replica]
		if !known || line.LeaderEpoch == 0 { // without an epoch, the process has not read the replica yet
			continue
		}
		delete(c.watermarks, line.Replica)
		_, wasRolledBack := w.State()
		if w.DetectRollback(c.reported.ProgressOf(line)) {
			if !wasRolledBack {
				c.disk.checkedAt = time.Time{}
			}
			if shorter == nil {
				shorter = ReplicaWatermarks{}
			}
			shorter[line.Replica] = w
		}
	}
	if shorter == nil {
		return nil
	}
	// Flag only in-sync replicas. An out-of-sync replica must catch up from its leader anyway.
	return rules.PlacementsOf(view, table, func(p Placement) {
		if w, is := shorter[p.Report.Replica]; is && !p.OutOfSync && !registry.IsGivenUp(w, p.RecoveredEpoch) {
			c.watermarks[p.Report.Replica] = w
			a.markRolledBack(replicas, p.Report.Region, p.Report.Replica)
		}
	})
}

// markRolledBack marks a replica as rolled back: it denies the lease, and lists the replica as
// absent. It cancels PromoteRegion and CatchUpRegion: in a newer epoch, the next metasrv leader
// would take the short log for a normal truncation.
func (a *ComparisonResult) markRolledBack(replicas reports.List, region metasrv.RegionID, replica metasrv.ReplicaID) {
	if i, _ := replicas.Search(region, replica); replicas[i].Leads() {
		a.Standings[i] = Refused
	}
	a.Instructions = slices.DeleteFunc(a.Instructions, func(i *metasrvpb.Instruction) bool {
		return i.GetPromoteRegion().GetReplicaId() == uint64(replica) || i.GetCatchUpRegion().GetReplicaId() == uint64(replica)
	})
	a.Absent = slices.DeleteFunc(a.Absent, func(absent Absence) bool { return absent.Replica == replica })
	a.Absent = append(a.Absent, Absence{Region: region, Replica: replica, SetBack: true})
	a.Waits = true // the table is not marked dirty when the log grows, so poll it
}

// MayBeRolledBack reports whether the region leader that asks for change has not reached its
// watermark. It could remove the complete replicas from the in-sync set, or add one with its own
// short log.
func (c *Node) MayBeRolledBack(change *metasrvpb.InSyncChange) bool {
	w, pending := c.watermarks[metasrv.ReplicaID(change.GetReplicaId())]
	if !pending || c.reported.Load.Stat.GetUnlistedReplicas() == 0 {
		return pending
	}
	// A leader with a failing disk is never compared, but must be able to add its successor.
	i, named := c.reported.Unlisted.Search(metasrv.RegionID(change.GetRegionId()), metasrv.ReplicaID(change.GetReplicaId()))
	return named && w.DetectRollback(c.reported.ProgressOf(c.reported.Unlisted[i]))
}

// IsRolledBack reports whether the last comparison has found that a replica's log has shrunk.
func (c *Node) IsRolledBack(region metasrv.RegionID, replica metasrv.ReplicaID) bool {
	d := c.differences[region.Table()]
	return d != nil && slices.ContainsFunc(d.absent, func(a absentReplica) bool { return a.Replica == replica && a.SetBack })
}
