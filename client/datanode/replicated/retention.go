package replicated

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// retention says who needs the log of a replica. Each needs the entries after a sequence number.
type retention struct {
	// mu also keeps the state from being replaced during a release.
	mu sync.Mutex
	// ownSeq lags behind the checkpoint while there is room, for a fallback or a rollback folder.
	// markedSeq is the next ownSeq of an Engine.
	ownSeq, markedSeq uint64
	// followerSeqs has the followers of the leadership in epoch, by their replica ids.
	epoch        uint64
	followerSeqs map[uint64]uint64
	// readerSeqs has the targets of a split or merge, and the replica itself during a rollback.
	readerSeqs map[*replica]uint64
	// givenUpSeq is the last entry that is no longer kept for others, whatever they need.
	givenUpSeq uint64
	// replicatedSeq is the lowest of the region leader's followerSeqs.
	replicatedSeq atomic.Uint64
	// catchUps counts the copies to followers that are running.
	catchUps atomic.Int32
	// installing is true while the log must stay as it is, because a snapshot may be older than the
	// checkpoint.
	installing bool
}

// keepForFollower keeps the log after seq for a follower of the leadership that route belongs to.
func (r *replica) keepForFollower(route *datanode.Route, seq uint64) {
	k := &r.retention
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.enterEpoch(route.GetLeaderEpoch()) {
		k.followerSeqs[route.GetReplicaId()] = seq
	}
}

// keptForFollower returns the entry up to which a follower is believed to have the log.
func (r *replica) keptForFollower(route *datanode.Route) uint64 {
	k := &r.retention
	k.mu.Lock()
	defer k.mu.Unlock()
	if seq, ok := k.followerSeqs[route.GetReplicaId()]; ok && k.epoch == route.GetLeaderEpoch() {
		return seq
	}
	return max(k.replicatedSeq.Load(), r.log.Start().Seq)
}

// noteReplicated takes up what the region leader keeps. Release 0.4.0 doesn't say, so the log is
// then kept while any replica is out of sync.
func (r *replica) noteReplicated(request *datanodepb.AppendRequest) {
	lags := func(c *metasrvpb.ReplicaConfig) bool { return !c.GetInSync() }
	if request.ReplicatedSequence != nil {
		r.retention.replicatedSeq.Store(request.GetReplicatedSequence())
	} else if !slices.ContainsFunc(r.s.node.State(r.info.Region).Config.GetReplicas(), lags) {
		r.retention.replicatedSeq.Store(request.GetCommittedSequence())
	}
}

// enterEpoch forgets the followers of earlier epochs, and reports whether epoch is the latest.
func (k *retention) enterEpoch(epoch uint64) bool {
	if epoch > k.epoch {
		k.epoch = epoch
		k.followerSeqs = map[uint64]uint64{}
	}
	return epoch == k.epoch && epoch > 0
}

// keepForReader keeps the log after seq until forgetReader, or until reader is closed.
func (r *replica) keepForReader(reader *replica, seq uint64) {
	k := &r.retention
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.readerSeqs == nil {
		k.readerSeqs = map[*replica]uint64{}
	}
	k.readerSeqs[reader] = seq
}

func (r *replica) forgetReader(reader *replica) {
	r.retention.mu.Lock()
	defer r.retention.mu.Unlock()
	delete(r.retention.readerSeqs, reader)
}

// keepForSelf lets the entries up to seq go, once they are saved and nobody else needs them.
func (r *replica) keepForSelf(seq uint64) {
	r.retention.mu.Lock()
	defer r.retention.mu.Unlock()
	r.retention.ownSeq = seq
}

// advanceMark lets the entries up to the previous mark go, and returns that mark.
func (r *replica) advanceMark() uint64 {
	k := &r.retention
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ownSeq = max(k.ownSeq, k.markedSeq)
	k.markedSeq = r.applied().Seq
	return min(k.ownSeq, k.markedSeq)
}

// updateReplicatedSeq sets replicatedSeq on a region leader. A follower that it has not heard from
// needs what the previous leader has kept. One that is beyond the log needs nothing. k.mu is held.
func (r *replica) updateReplicatedSeq(state datanode.ReplicaState, start uint64) {
	k := &r.retention
	if !state.Leads() || !k.enterEpoch(state.Epoch) {
		return
	}
	lowest := r.committed.Load()
	current := make(map[uint64]uint64, len(k.followerSeqs))
	for _, c := range state.Config.GetReplicas() {
		id := c.GetReplicaId()
		if id == uint64(r.info.ID) {
			continue
		}
		seq, known := k.followerSeqs[id]
		if !known {
			seq = max(k.replicatedSeq.Load(), start)
		}
		current[id] = seq
		if seq >= start {
			lowest = min(lowest, seq)
		}
	}
	k.followerSeqs = current
	k.replicatedSeq.Store(lowest)
}

// othersSeq returns the entry after which others need the log. k.mu is held.
func (r *replica) othersSeq() uint64 {
	k := &r.retention
	start := max(r.log.Start().Seq, k.givenUpSeq)
	r.updateReplicatedSeq(r.s.node.State(r.info.Region), start)
	maps.DeleteFunc(k.readerSeqs, func(reader *replica, seq uint64) bool { return seq < start || reader.ctx.Err() != nil })
	lowest := k.replicatedSeq.Load()
	for _, seq := range k.readerSeqs {
		lowest = min(lowest, seq)
	}
	return max(lowest, start)
}

// releaseLog releases the entries that are saved, and that nobody needs.
func (r *replica) releaseLog() {
	k := &r.retention
	k.mu.Lock()
	defer k.mu.Unlock()
	seq := min(k.ownSeq, r.othersSeq(), r.checkpointSeq.Load())
	if r.ctx.Err() == nil && !k.installing && r.LogEnd().Seq > 0 { // a target keeps its header
		r.log.Release(seq)
	}
}

// setInstalling starts or ends the installation of a snapshot.
func (r *replica) setInstalling(installing bool) {
	r.retention.mu.Lock()
	defer r.retention.mu.Unlock()
	r.retention.installing = installing
	r.retention.givenUpSeq = 0
}

// releaseSaved is releaseLog without the lag behind the checkpoint.
func (r *replica) releaseSaved() {
	if !r.mayNeedPreviousBuild() {
		r.keepForSelf(r.checkpointSeq.Load())
	}
	r.releaseLog()
}

// mayNeedPreviousBuild is true until the program has shown that it can apply the log.
func (r *replica) mayNeedPreviousBuild() bool {
	return r.blocked.Load() != nil || r.applied().Seq < min(r.replayThrough, r.LogEnd().Seq)
}

// savableSeq returns the last entry that a checkpoint would free, if no others needed it. k.mu is
// held.
func (r *replica) savableSeq() uint64 {
	switch {
	case r.LogEnd().Seq == 0:
		return 0
	case r.mayNeedPreviousBuild(), r.whyStuck() != nil:
		return min(r.retention.ownSeq, r.checkpointSeq.Load())
	}
	return r.applied().Seq
}

// savableLogBytes returns what a checkpoint would free.
func (r *replica) savableLogBytes() int64 {
	r.retention.mu.Lock()
	defer r.retention.mu.Unlock()
	return r.log.BytesThrough(min(r.savableSeq(), r.othersSeq()))
}

// keptLogBytes returns what a checkpoint would free in addition if no others needed the log.
func (r *replica) keptLogBytes() int64 {
	r.retention.mu.Lock()
	defer r.retention.mu.Unlock()
	seq := r.savableSeq()
	return r.log.BytesThrough(seq) - r.log.BytesThrough(min(seq, r.othersSeq()))
}

func (r *replica) isBeingCopied() bool {
	r.retention.mu.Lock()
	defer r.retention.mu.Unlock()
	return len(r.retention.readerSeqs) > 0 || r.retention.catchUps.Load() > 0
}

// giveUpOldestNeed stops keeping the log for those who need the most of it. Such a follower then
// needs a snapshot, and the target of a split begins again. Only the region leader knows which
// follower is next, so the other replicas give up the oldest eighths.
func (r *replica) giveUpOldestNeed(eighths uint64) {
	k := &r.retention
	k.mu.Lock()
	defer k.mu.Unlock()
	oldest := r.othersSeq()
	last := r.savableSeq()
	if oldest >= last {
		return
	}
	k.givenUpSeq = oldest + 1
	if !r.s.node.State(r.info.Region).Leads() && k.replicatedSeq.Load() <= oldest {
		k.givenUpSeq = oldest + ((last-oldest)*eighths+7)/8
	}
}
