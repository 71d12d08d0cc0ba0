package failover

import (
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// countLoss stores in outcome which writes are lost and which return, if region goes on with the
// log that ends at survivor.
func countLoss(c *observed.Cluster, region *storagepb.RegionRecord, survivor succession.LogPosition, outcome *metasrvpb.RegionRecovery) error {
	view := c.View
	missingOf := func(log succession.LogPosition) uint64 {
		return log.Sequence - router.CommonPrefix(view, region, survivor, log)
	}
	if low := watermark.Of(region); low.Compare(survivor) > 0 {
		outcome.LostWrites = missingOf(low)
	}
	knowsCompleteLog := false
	for _, r := range region.GetReplicas() {
		log, known, err := c.LogEnd(r)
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
