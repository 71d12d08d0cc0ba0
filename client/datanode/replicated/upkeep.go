package replicated

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
)

const (
	// An engine hangs if one call takes hangRounds rounds. A pause of the process doesn't count.
	hangRounds = 5
	// An idle region keeps write ids of up to maxIdleIDBytes. More expire after expiryRounds.
	maxIdleIDBytes = 16 << 10
	expiryRounds   = int(writeids.Lifetime/maintenanceInterval) + 2
)

// upkeep is the state of a replica's periodic work.
type upkeep struct {
	// seen has been the end of the log for idleRounds.
	seen       datanode.Position
	idleRounds int
	// running is true during an idleTask, and fetching during fetchSnapshot.
	running, fetching atomic.Bool
	// settled is the last entry that all replicas were told to apply, and announced the last
	// retention.replicatedSeq that they were told.
	settled, announced atomic.Uint64
	// applyRounds counts from 1 while an engine applies a batch, and is 0 otherwise.
	applyRounds  atomic.Int64
	reportedHang bool
	// seenOffer is the id of the offer that the replica had in the last round, or 0.
	seenOffer uint64
}

// runUpkeep runs one round. What may wait runs in work.
func (r *replica) runUpkeep(work *sync.WaitGroup) {
	r.watchApply()
	r.queue.endCanceled()
	r.expireOffer()
	r.history.Trim(r.log.Start().Seq, maxRefusals)
	u := &r.upkeep
	if r.wantsSnapshot() {
		startOnce(work, &u.fetching, r.fetchSnapshot)
	}
	if task := r.idleTask(); task != nil {
		startOnce(work, &u.running, task)
	}
}

// startOnce runs task in work, unless running shows that an earlier one has not ended.
func startOnce(work *sync.WaitGroup, running *atomic.Bool, task func()) {
	if running.Swap(true) {
		return
	}
	work.Go(func() {
		defer running.Store(false)
		task()
	})
}

// idleTask returns what a replica without new entries should do in this round, or nil.
func (r *replica) idleTask() func() {
	u := &r.upkeep
	end := r.LogEnd()
	u.idleRounds++
	if u.seen != end {
		u.seen = end
		u.idleRounds = 0
		return nil
	}
	replicated := r.retention.replicatedSeq.Load()
	switch {
	case u.idleRounds%expiryRounds == 0 && r.current.Load().ids.Bytes() > maxIdleIDBytes:
		// The entry advances the clock of the log, which otherwise only writes do.
		return func() { _ = r.appendEmptyEntry(r.s.stopped) } // it is repeated
	case u.settled.Load() != end.Seq || r.applied().Seq < end.Seq || u.announced.Load() != replicated:
		return func() {
			if r.settle(r.s.stopped, end) {
				u.settled.Store(end.Seq)
				u.announced.Store(replicated)
			}
		}
	case r.needsVersionEntry():
		return r.logDataVersion
	}
	return nil
}

func (r *replica) watchApply() {
	u := &r.upkeep
	rounds := u.applyRounds.Load()
	if rounds > 0 && u.applyRounds.CompareAndSwap(rounds, rounds+1) && rounds >= hangRounds {
		r.s.node.ReportHang(r.info.Region, time.Duration(rounds)*maintenanceInterval)
		u.reportedHang = true
	} else if u.reportedHang {
		r.s.node.ReportHang(r.info.Region, 0)
		u.reportedHang = false
	}
}

// checkNotHanging keeps a follower with a hanging engine out of the in-sync set.
func (r *replica) checkNotHanging() error {
	if r.upkeep.applyRounds.Load() > hangRounds {
		return metasrv.ErrNotReady.With("region %s: the storage engine hangs", r.info.Region)
	}
	return nil
}

// settle applies what is committed, and reports whether that includes end. A leader also tells its
// followers, which otherwise learn of a commit and its outcomes only with the next write.
func (r *replica) settle(ctx context.Context, end datanode.Position) bool {
	unapplied := r.applied() != end
	committed, err := r.s.node.ProbeFollowers(r.ctx, r.info.Region)
	leads := err == nil && committed >= end.Seq && r.commit(end)
	if r.applyCommitted(ctx, end.Seq) != nil {
		return false
	}
	if leads && unapplied {
		_, _ = r.s.node.ProbeFollowers(r.ctx, r.info.Region) // it only sends the outcomes
	}
	return r.applied().Seq >= end.Seq
}
