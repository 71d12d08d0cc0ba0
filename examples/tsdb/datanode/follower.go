package datanode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// sendTimeout is the timeout of one Replicate RPC. It can be long, because keepalive detects a
	// hung follower, and a slow follower is removed from the in-sync set.
	sendTimeout = 2 * time.Minute
	// minBackoff and maxBackoff are the limits for the retry backoff.
	minBackoff = 50 * time.Millisecond
	maxBackoff = time.Second
)

// errTooFarBehind means that a follower needs writes that were already trimmed from the log.
var errTooFarBehind = errors.New("it lacks writes that are no longer kept")

// errConfigNotPersisted means that the leader has not been able to persist the region configuration
// that adds a new replica.
var errConfigNotPersisted = errors.New("the region leader can't record the new replica, because its disk takes no writes")

// follower is the region leader's view of another replica. A goroutine sends the log to the
// replica.
type follower struct {
	l  *leadership
	id uint64
	// backlogEndSeq is the leader's last sequence number at the time this follower was added.
	backlogEndSeq uint64
	ctx           context.Context
	stop          context.CancelFunc

	// l.mu guards the fields below.
	peer *metasrvpb.Peer
	// inSync means that the replica is in the committed in-sync set. joining means that the leader
	// has asked metasrv to add the replica, and the outcome is unknown.
	inSync, joining bool
	// hasReportedLogEnd is true once the follower has reported its last log position to this
	// leader.
	hasReportedLogEnd bool
	// matchSeq and matchPosition identify the last log record that the follower is known to share
	// with the leader. They are valid only if matchKnown is true.
	matchKnown    bool
	matchSeq      uint64
	matchPosition store.Position
	// err is the error of the last attempt to send, or nil.
	err error
	// stalledFor is how long the follower has lagged without progress. errorFreeFor is the time
	// since the last replication error.
	stalledFor, errorFreeFor time.Duration
	// retainFrom is the first log record that the leader must keep, so that the follower can catch
	// up after a full copy. 0 means none.
	retainFrom uint64

	// sizer adapts the message size to the follower's throughput.
	sizer batchSizer
}

func newFollower(l *leadership, id uint64) *follower {
	f := &follower{l: l, id: id, backlogEndSeq: l.last}
	f.ctx, f.stop = context.WithCancel(l.ctx)
	return f
}

// isRequiredForAck reports whether this follower must store a write before it is acknowledged. The
// caller must hold l.mu.
func (f *follower) isRequiredForAck() bool { return f.inSync || f.joining }

// isCaughtUp reports whether the follower has every write that this or an earlier leader may have
// acknowledged. The caller must hold l.mu.
func (f *follower) isCaughtUp() bool {
	return f.matchKnown && f.matchSeq >= max(f.l.committed, f.l.inheritedSeq)
}

func (f *follower) start() {
	if !f.l.region.service.spawn(f.run) {
		f.stop()
	}
}

// run sends the log to the follower until the leadership ends or the replica is removed.
func (f *follower) run() {
	pause := minBackoff
	for f.ctx.Err() == nil {
		err := f.replicateOnce()
		if f.ctx.Err() != nil {
			return
		}
		f.recordResult(err)
		if err == nil {
			pause = minBackoff
			continue
		}
		select {
		case <-time.After(pause):
			pause = min(2*pause, maxBackoff)
		case <-f.ctx.Done():
		}
	}
}

// recordResult records the outcome of a replication attempt. If err shows that the follower has
// seen a newer epoch, the leader steps down.
func (f *follower) recordResult(err error) {
	l := f.l
	l.mu.Lock()
	f.err = err
	if err != nil {
		f.matchKnown, f.errorFreeFor = false, 0
	}
	l.mu.Unlock()
	if e, ok := routing.FromError(err); ok && e.LeaderEpoch > l.epoch {
		e.Message = "a follower knows a newer region leader"
		e.Replica, e.Region = l.region.replica.ID(), l.region.replica.Region()
		l.region.stopLeading(l.epoch+1, e)
	}
}

// replicateOnce performs one replication step. It probes the follower's log, sends missing writes,
// sends a full copy of the replica, or waits for new writes.
func (f *follower) replicateOnce() error {
	f.l.mu.Lock()
	known, next, last, changed, peer := f.matchKnown, f.matchSeq+1, f.l.last, f.l.changed, f.peer
	recent := f.l.recentWrites
	f.l.mu.Unlock()
	limited := f.shouldThrottleWrite(next)
	switch {
	case !known && !f.isInPersistedConfig():
		select {
		case <-changed:
		case <-time.After(maxBackoff):
			return errConfigNotPersisted
		case <-f.ctx.Done():
		}
		return nil
	case !known:
		return f.findCommonLogPosition(peer)
	case next > last:
		select {
		case <-changed:
		case <-f.ctx.Done():
		}
		return nil
	case !limited && recent != nil && recent.Previous.Seq+1 == next:
		return f.applyResponse(f.sendRecords(peer, recent.Previous, recent.Records))
	}
	size := f.sizer.size()
	if limited {
		size = f.l.region.service.limiter.PartSize(size)
	}
	records, previous, err := f.l.region.replica.ReadLog(f.ctx, next, size)
	if err != nil {
		return err
	}
	if len(records) == 0 {
		return f.rebuildFromSnapshot(peer, errTooFarBehind)
	}
	if limited {
		f.awaitCopyRateLimit(records)
	}
	return f.applyResponse(f.sendRecords(peer, previous, records))
}

// isInPersistedConfig reports whether the region configuration on the leader's disk lists this
// follower. Replication must not start before that. After a restore from backup, metasrv discovers
// replicas through these stored configurations. It would overlook an unlisted follower, even if
// that follower had become leader.
func (f *follower) isInPersistedConfig() bool {
	return slices.ContainsFunc(f.l.region.replica.State().Config.GetReplicas(), func(r *metasrvpb.ReplicaConfig) bool { return r.GetReplicaId() == f.id })
}

// resetProgress makes the leader probe the follower's log again. The caller must hold l.mu.
func (f *follower) resetProgress() {
	f.matchKnown = false
	f.l.notifyChanged()
}

// findCommonLogPosition searches for the last position that the follower's log and the leader's log
// have in common.
func (f *follower) findCommonLogPosition(peer *metasrvpb.Peer) error {
	at := f.l.region.replica.State().LastPosition()
	for {
		found, err := f.sendRecords(peer, at, nil)
		if isDiverged(err) {
			return f.rebuildFromSnapshot(peer, err)
		}
		if err != nil || found.matched {
			return f.applyResponse(found, err)
		}
		next, err := f.l.region.replica.LastCommonPosition(f.ctx, found.hint)
		if err != nil {
			return err
		}
		if next.Seq >= at.Seq {
			return fmt.Errorf("it finds no common write before %d", at.Seq)
		}
		at = next
	}
}

// sendResult is the outcome of a Replicate RPC.
type sendResult struct {
	matched bool
	// logEnd is the end of the follower's log.
	logEnd store.Position
	// lastSent is the position of the last record sent, or the request's Previous position if none
	// was sent.
	lastSent store.Position
	// hint is where to search next if the logs didn't match.
	hint store.Position
}

// sendRecords sends records in one Replicate RPC, and waits until the follower has stored them.
// previous is the log position just before the first record.
func (f *follower) sendRecords(peer *metasrvpb.Peer, previous store.Position, records []*tsdbpb.LogRecord) (sendResult, error) {
	c, err := f.l.region.service.peerClient(peer)
	if err != nil {
		return sendResult{}, err
	}
	ctx, cancel := context.WithTimeout(f.ctx, sendTimeout)
	defer cancel()
	began := time.Now()
	response, err := c.Replicate(ctx, &tsdbpb.ReplicateRequest{
		Route: f.route(), Records: records, Previous: &tsdbpb.Position{Epoch: previous.Epoch, Seq: previous.Seq},
		EpochStart: f.l.epochStartSeq, CommittedSeq: f.l.committedSeq(),
	})
	if len(records) > 0 && (err == nil || ctx.Err() != nil) {
		f.sizer.observe(recordsSize(records), time.Since(began))
	}
	if err != nil {
		return sendResult{}, err
	}
	end := previous
	if n := len(records); n > 0 {
		end = store.Position{Epoch: records[n-1].GetEpoch(), Seq: records[n-1].GetSeq()}
	}
	return sendResult{
		matched: response.GetMatched(), lastSent: end, logEnd: store.Position{Epoch: response.GetEnd().GetEpoch(), Seq: response.GetEnd().GetSeq()},
		hint: store.Position{Epoch: response.GetHint().GetEpoch(), Seq: response.GetHint().GetSeq()},
	}, nil
}

func recordsSize(records []*tsdbpb.LogRecord) int {
	size := 0
	for _, r := range records {
		size += proto.Size(r)
	}
	return size
}

func (f *follower) route() *tsdbpb.Route {
	return &tsdbpb.Route{RegionId: uint64(f.l.region.replica.Region()), ReplicaId: f.id, LeaderEpoch: f.l.epoch}
}

// applyResponse updates the follower's progress from the result of sendRecords, and commits the
// writes that are fully replicated.
func (f *follower) applyResponse(resp sendResult, err error) error {
	if err != nil {
		return err
	}
	if err := f.l.checkNotRolledBack(f.id, resp.logEnd); err != nil {
		return err
	}
	f.l.mu.Lock()
	defer f.l.mu.Unlock()
	f.hasReportedLogEnd = f.hasReportedLogEnd || resp.matched
	if !resp.matched {
		f.matchKnown = false
		return nil
	}
	f.matchKnown, f.matchSeq, f.matchPosition, f.stalledFor = true, resp.lastSent.Seq, resp.lastSent, 0
	if f.retainFrom > 0 && f.isCaughtUp() {
		f.retainFrom = 0
		f.l.pinLogForFollowers()
	}
	f.l.advanceCommitted()
	f.l.notifyChanged()
	return nil
}

// isDiverged reports whether err means that the follower has conflicting writes that it can't roll
// back.
func isDiverged(err error) bool {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetReason() == "DIVERGED" && info.GetDomain() == routing.Domain {
			return true
		}
	}
	return false
}
