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

// lossCounter finds what recoveries would cost. It reads the logs of each node once.
type lossCounter struct {
	cluster *observed.Cluster
	logEnds map[metasrv.NodeID]map[metasrv.ReplicaID]succession.LogPosition
}

func newLossCounter(c *observed.Cluster) *lossCounter {
	return &lossCounter{cluster: c, logEnds: map[metasrv.NodeID]map[metasrv.ReplicaID]succession.LogPosition{}}
}

// count stores in outcome which writes are lost and which return, if region goes on with the log
// that ends at survivor.
func (k *lossCounter) count(region *storagepb.RegionRecord, survivor succession.LogPosition, outcome *metasrvpb.RegionRecovery) error {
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
func (k *lossCounter) logEndOf(r *storagepb.ReplicaRecord) (log succession.LogPosition, known bool, err error) {
	node := metasrv.NodeID(r.GetNodeId())
	if k.logEnds[node] == nil {
		if k.logEnds[node], err = k.cluster.Tracker.LogEnds(k.cluster.View, node); err != nil {
			return log, false, err
		}
	}
	log, known = k.logEnds[node][metasrv.ReplicaID(r.GetReplicaId())]
	return log, known, nil
}
