package failover

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// knownLogs has the logs that replicas are known to have had. It reads those of each node once.
type knownLogs struct {
	cluster *observed.Cluster
	logEnds map[metasrv.NodeID]map[metasrv.ReplicaID]succession.LogPosition
}

func newKnownLogs(c *observed.Cluster) *knownLogs {
	return &knownLogs{cluster: c, logEnds: map[metasrv.NodeID]map[metasrv.ReplicaID]succession.LogPosition{}}
}

// countLoss stores in outcome which writes are lost and which return, if region goes on with the log
// that ends at survivor.
func (k *knownLogs) countLoss(region *storagepb.RegionRecord, survivor succession.LogPosition, outcome *metasrvpb.RegionRecovery) error {
	view := k.cluster.View
	missingOf := func(log succession.LogPosition) uint64 {
		return log.Sequence - router.CommonPrefix(view, region, survivor, log)
	}
	if low := watermark.Of(region); low.Compare(survivor) > 0 {
		outcome.LostWrites = missingOf(low)
	}
	knowsCompleteLog := false
	for _, r := range region.GetReplicas() {
		log, known, err := k.logEndOf(r)
		if err != nil {
			return err
		}
		// An out-of-sync replica of an earlier epoch has only writes that were given up before.
		if known && (r.GetInSync() || log.Compare(survivor) > 0) {
			outcome.LostWrites = max(outcome.LostWrites, missingOf(log))
		}
		knowsCompleteLog = knowsCompleteLog || known && r.GetInSync()
	}
	if !knowsCompleteLog {
		outcome.LossUnknown = new(true)
	}
	if givenUp := survivor.Sequence - router.KeptPrefix(view, region, survivor); survivor.Epoch < region.GetRecoveredEpoch() && givenUp > 0 {
		outcome.ReturningWrites = &givenUp
	}
	return nil
}

// logEndOf returns the newest log that r is known to have had.
func (k *knownLogs) logEndOf(r *storagepb.ReplicaRecord) (log succession.LogPosition, known bool, err error) {
	node := metasrv.NodeID(r.GetNodeId())
	if k.logEnds[node] == nil {
		if k.logEnds[node], err = k.cluster.Tracker.LogEnds(k.cluster.View, node); err != nil {
			return log, false, err
		}
	}
	log, known = k.logEnds[node][metasrv.ReplicaID(r.GetReplicaId())]
	return log, known, nil
}

// sharedWatermark returns the newest log that an owner of a shared region has reported.
func (k *knownLogs) sharedWatermark(region *storagepb.RegionRecord) succession.LogPosition {
	if k.cluster.View.ClusterVersion() < watermark.SharedMinVersion {
		return succession.LogPosition{}
	}
	low := watermark.Of(region)
	// An unreadable record must not leave a region without an owner.
	log, _, _ := k.logEndOf(observed.Replica(region, region.GetLeaderReplicaId()))
	if log.Sequence > 0 && log.Compare(low) > 0 {
		return log
	}
	return low
}
