package datanode

import (
	"context"
	"slices"
	"time"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// longestHold limits how long the limit of copies holds back one message of the log. A write can't
// be split, and metasrv gives up a learner that makes no progress.
const longestHold = 30 * time.Second

// isLimited reports whether the follower is a learner that no write waits for. Only what such a
// replica lacks counts against metasrv's limit of copies.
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

// awaitLimit waits until the limit of copies allows the records that are backlog.
func (f *follower) awaitLimit(records []*tsdbpb.LogRecord) {
	if end := slices.IndexFunc(records, func(r *tsdbpb.LogRecord) bool { return r.GetSeq() > f.backlog }); end >= 0 {
		records = records[:end]
	}
	ctx, cancel := context.WithTimeout(f.ctx, longestHold)
	defer cancel()
	_ = f.l.region.service.limiter.Wait(ctx, sizeOf(records)) // if f.ctx has ended, sending fails too
}
