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
	// sendTimeout is how long a follower may take to store the records of one message. The size of
	// a message is limited by the pace of earlier messages. The timeout may be long, because
	// keepalive detects a process that hangs, and a slow follower leaves the in-sync set.
	sendTimeout = 2 * time.Minute
	// minBackoff and maxBackoff are the limits for the retry backoff.
	minBackoff = 50 * time.Millisecond
	maxBackoff = time.Second
)

// errTooFarBehind means that the log no longer has the writes that a replica lacks.
var errTooFarBehind = errors.New("it lacks writes that are no longer kept")

// errNotStored means that the leader's stored configuration lacks a replica.
var errNotStored = errors.New("the region leader can't record the new replica, because its disk takes no writes")

// follower is the region leader's view of another replica. A goroutine sends the log to the
// replica.
type follower struct {
	l  *leadership
	id uint64
	// backlog is the end of the log when the leader learned of the replica.
	backlog uint64
	ctx     context.Context
	stop    context.CancelFunc

	// l.mu guards the fields below.
	peer *metasrvpb.Peer
	// inSync means that the replica is in the committed in-sync set. joining means that the leader
	// has asked metasrv to add the replica, and the outcome is unknown.
	inSync, joining bool
	// reportedEnd means that the follower has reported in this leadership where its log ends.
	reportedEnd bool
	// known means that confirmed and position are valid. The follower has the leader's log up to
	// confirmed. position is the epoch and the sequence number of that record.
	known     bool
	confirmed uint64
	position  store.Position
	// err is the error of the last attempt to send, or nil.
	err error
	// stalledFor is how long the follower has lacked writes without progress. errorFreeFor is how
	// long no error has occurred.
	stalledFor, errorFreeFor time.Duration
	// retainFrom is the first log position that the follower needs after a copy. It is 0 if the
	// follower needs none.
	retainFrom uint64

	// pace limits the size of the next message to the follower.
	pace partSizer
}

func newFollower(l *leadership, id uint64) *follower {
	f := &follower{l: l, id: id, backlog: l.last}
	f.ctx, f.stop = context.WithCancel(l.ctx)
	return f
}

// required reports whether a write must be on this replica before it is acknowledged. l.mu is held.
func (f *follower) required() bool { return f.inSync || f.joining }

// isComplete reports whether the replica has every write that may have been acknowledged, also by
// an earlier leader. l.mu is held.
func (f *follower) isComplete() bool {
	return f.known && f.confirmed >= max(f.l.committed, f.l.inherited)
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
		err := f.step()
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

// recordResult records the result of a step. If the follower has a newer epoch, this leadership
// ends.
func (f *follower) recordResult(err error) {
	l := f.l
	l.mu.Lock()
	f.err = err
	if err != nil {
		f.known, f.errorFreeFor = false, 0
	}
	l.mu.Unlock()
	if e, ok := routing.FromError(err); ok && e.LeaderEpoch > l.epoch {
		e.Message = "a follower knows a newer region leader"
		e.Replica, e.Region = l.region.replica.ID(), l.region.replica.Region()
		l.region.stopLeading(l.epoch+1, e)
	}
}

// step does the next action for the follower. It finds the end of the follower's log, sends missing
// writes, sends a copy of the replica, or waits for new writes.
func (f *follower) step() error {
	f.l.mu.Lock()
	known, next, last, changed, peer := f.known, f.confirmed+1, f.l.last, f.l.changed, f.peer
	recent := f.l.recent
	f.l.mu.Unlock()
	limited := f.isBacklog(next)
	switch {
	case !known && !f.isStored():
		select {
		case <-changed:
		case <-time.After(maxBackoff):
			return errNotStored
		case <-f.ctx.Done():
		}
		return nil
	case !known:
		return f.findMatch(peer)
	case next > last:
		select {
		case <-changed:
		case <-f.ctx.Done():
		}
		return nil
	case !limited && recent != nil && recent.Previous.Seq+1 == next:
		return f.applyResponse(f.send(peer, recent.Previous, recent.Records))
	}
	size := f.pace.size()
	if limited {
		size = f.l.region.service.limiter.PartSize(size)
	}
	records, previous, err := f.l.region.replica.Log(f.ctx, next, size)
	if err != nil {
		return err
	}
	if len(records) == 0 {
		return f.rebuild(peer, errTooFarBehind)
	}
	if limited {
		f.awaitLimit(records)
	}
	return f.applyResponse(f.send(peer, previous, records))
}

// isStored reports whether the leader's stored configuration has the replica. Until then the
// replica gets nothing. Otherwise it could take over without a trace on the leader's disk, and a
// restored metasrv would not wait for it.
func (f *follower) isStored() bool {
	return slices.ContainsFunc(f.l.region.replica.State().Config.GetReplicas(), func(r *metasrvpb.ReplicaConfig) bool { return r.GetReplicaId() == f.id })
}

// resetProgress makes the leader ask the follower again where its log ends. l.mu is held.
func (f *follower) resetProgress() {
	f.known = false
	f.l.broadcast()
}

// findMatch searches for the last position that the follower's log and the leader's log have in
// common.
func (f *follower) findMatch(peer *metasrvpb.Peer) error {
	at := f.l.region.replica.State().End()
	for {
		found, err := f.send(peer, at, nil)
		if isDiverged(err) {
			return f.rebuild(peer, err)
		}
		if err != nil || found.matched {
			return f.applyResponse(found, err)
		}
		next, err := f.l.region.replica.Common(f.ctx, found.hint)
		if err != nil {
			return err
		}
		if next.Seq >= at.Seq {
			return fmt.Errorf("it finds no common write before %d", at.Seq)
		}
		at = next
	}
}

// sendResult is the response of a follower to a message.
type sendResult struct {
	matched bool
	// logEnd is the end of the follower's log.
	logEnd store.Position
	// end is the position of the last record in the message. Without records, it is the position
	// before the message.
	end store.Position
	// hint is where to search next if the logs didn't match.
	hint store.Position
}

// send sends the records after a position to the follower and waits until they are stored.
func (f *follower) send(peer *metasrvpb.Peer, previous store.Position, records []*tsdbpb.LogRecord) (sendResult, error) {
	c, err := f.l.region.service.peer(peer)
	if err != nil {
		return sendResult{}, err
	}
	ctx, cancel := context.WithTimeout(f.ctx, sendTimeout)
	defer cancel()
	began := time.Now()
	response, err := c.Replicate(ctx, &tsdbpb.ReplicateRequest{
		Route: f.route(), Records: records, Previous: &tsdbpb.Position{Epoch: previous.Epoch, Seq: previous.Seq},
		EpochStart: f.l.start, CommittedSeq: f.l.committedSeq(),
	})
	if len(records) > 0 && (err == nil || ctx.Err() != nil) {
		f.pace.observe(sizeOf(records), time.Since(began))
	}
	if err != nil {
		return sendResult{}, err
	}
	end := previous
	if n := len(records); n > 0 {
		end = store.Position{Epoch: records[n-1].GetEpoch(), Seq: records[n-1].GetSeq()}
	}
	return sendResult{
		matched: response.GetMatched(), end: end, logEnd: store.Position{Epoch: response.GetEnd().GetEpoch(), Seq: response.GetEnd().GetSeq()},
		hint: store.Position{Epoch: response.GetHint().GetEpoch(), Seq: response.GetHint().GetSeq()},
	}, nil
}

func sizeOf(records []*tsdbpb.LogRecord) int {
	size := 0
	for _, r := range records {
		size += proto.Size(r)
	}
	return size
}

func (f *follower) route() *tsdbpb.Route {
	return &tsdbpb.Route{RegionId: uint64(f.l.region.replica.Region()), ReplicaId: f.id, LeaderEpoch: f.l.epoch}
}

// applyResponse applies a response. If the logs matched, the follower has the log up to the end of
// the message.
func (f *follower) applyResponse(resp sendResult, err error) error {
	if err != nil {
		return err
	}
	if err := f.l.checkNotRolledBack(f.id, resp.logEnd); err != nil {
		return err
	}
	f.l.mu.Lock()
	defer f.l.mu.Unlock()
	f.reportedEnd = f.reportedEnd || resp.matched
	if !resp.matched {
		f.known = false
		return nil
	}
	f.known, f.confirmed, f.position, f.stalledFor = true, resp.end.Seq, resp.end, 0
	if f.retainFrom > 0 && f.isComplete() {
		f.retainFrom = 0
		f.l.retainLog()
	}
	f.l.commit()
	f.l.broadcast()
	return nil
}

// isDiverged reports whether the follower can't undo the writes in which it differs.
func isDiverged(err error) bool {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetReason() == "DIVERGED" && info.GetDomain() == routing.Domain {
			return true
		}
	}
	return false
}
