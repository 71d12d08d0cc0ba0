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

// isRateLimited reports whether metasrv's copy rate limit applies to this follower. Only learners
// are limited, and only until they start joining the in-sync set.
func (f *follower) isRateLimited() bool {
	f.l.mu.Lock()
	defer f.l.mu.Unlock()
	return !f.isRequiredForAck() && f.isLearner()
}

// isLearner reports whether the follower has never been in sync. The caller must hold l.mu.
func (f *follower) isLearner() bool {
	return slices.ContainsFunc(f.l.config.GetReplicas(), func(r *metasrvpb.ReplicaConfig) bool {
		return r.GetReplicaId() == f.id && r.GetLearner()
	})
}

// shouldThrottleWrite reports whether sending write seq to this follower is throttled. Only writes
// from before a learner was added are throttled. Otherwise the learner could never catch up with a
// write rate above the limit.
func (f *follower) shouldThrottleWrite(seq uint64) bool {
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
	_ = f.l.region.service.limiter.Wait(ctx, recordsSize(records)) // send anyway after maxThrottleDelay
}
