package datanode

import (
	"context"
	"slices"
	"time"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxThrottleDelay limits how long the copy rate limit delays one message of the log. A write can't
// be split, and metasrv gives up a learner that makes no progress.
const maxThrottleDelay = 30 * time.Second

// isLimited reports whether the follower is a learner that no write waits for. metasrv's copy rate
// limit applies only to the backlog of such a replica.
func (f *follower) isLimited() bool {
	f.l.mu.Lock()
	defer f.l.mu.Unlock()
	return !f.required() && slices.ContainsFunc(f.l.config.GetReplicas(), func(r *metasrvpb.ReplicaConfig) bool {
		return r.GetReplicaId() == f.id && r.GetLearner()
	})
}

// isBacklog reports whether a write was stored before a learner was added. Later writes are
// replicated without a limit. So the learner gets in sync however fast the region is written.
func (f *follower) isBacklog(seq uint64) bool { return seq <= f.backlog && f.isLimited() }

// awaitLimit waits until the copy rate limit allows sending the records that belong to the backlog.
func (f *follower) awaitLimit(records []*tsdbpb.LogRecord) {
	if end := slices.IndexFunc(records, func(r *tsdbpb.LogRecord) bool { return r.GetSeq() > f.backlog }); end >= 0 {
		records = records[:end]
	}
	ctx, cancel := context.WithTimeout(f.ctx, maxThrottleDelay)
	defer cancel()
	_ = f.l.region.service.limiter.Wait(ctx, sizeOf(records)) // if f.ctx has ended, sending fails too
}
