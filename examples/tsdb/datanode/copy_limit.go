package datanode

import (
	"context"
	"slices"
	"time"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxThrottleDelay caps how long the copy rate limit may delay one replication message. Without the
// cap, one large write could wait so long that metasrv abandons the learner as stalled.
const maxThrottleDelay = 30 * time.Second

// isRateLimited reports whether metasrv's copy rate limit applies to the follower's backlog. It
// applies only to a learner that writes don't wait for.
func (f *follower) isRateLimited() bool {
	f.l.mu.Lock()
	defer f.l.mu.Unlock()
	return !f.isRequired() && slices.ContainsFunc(f.l.config.GetReplicas(), func(r *metasrvpb.ReplicaConfig) bool {
		return r.GetReplicaId() == f.id && r.GetLearner()
	})
}

// isRateLimitedSeq reports whether the follower is a rate-limited learner and write seq predates
// it. Only those writes are throttled, so that the learner can catch up at any write rate.
func (f *follower) isRateLimitedSeq(seq uint64) bool {
	return seq <= f.backlogEndSeq && f.isRateLimited()
}

// awaitCopyRateLimit waits until the copy rate limit allows sending records. Only the records
// written before the learner was added count against the limit.
func (f *follower) awaitCopyRateLimit(records []*tsdbpb.LogRecord) {
	if end := slices.IndexFunc(records, func(r *tsdbpb.LogRecord) bool { return r.GetSeq() > f.backlogEndSeq }); end >= 0 {
		records = records[:end]
	}
	ctx, cancel := context.WithTimeout(f.ctx, maxThrottleDelay)
	defer cancel()
	_ = f.l.region.service.limiter.Wait(ctx, recordsSize(records)) // cancellation also fails the send
}
