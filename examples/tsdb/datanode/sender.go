package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	kit "github.com/metasrv/metasrv/client/datanode"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

const (
	// sendTimeout is the timeout of one Replicate RPC. It can be long, because keepalive detects a
	// hung follower, and a slow follower is removed from the in-sync set.
	sendTimeout = 2 * time.Minute
	// minSendRate gives a large message extra time, in bytes a second. Otherwise a slow link could
	// never carry it.
	minSendRate = 16 << 10
	// maxThrottleDelay caps how long the copy rate limit may delay one message. Otherwise one large
	// write could wait so long that metasrv abandons the learner as stalled.
	maxThrottleDelay = 30 * time.Second
)

// errTooFarBehind means that a follower needs writes that were already trimmed from the log.
var errTooFarBehind = errors.New("it lacks writes that are no longer kept")

// errRefusesEmptyRecord means that a follower of an earlier release needs a full copy.
var errRefusesEmptyRecord = errors.New("its release refuses a record without rows")

// sender sends the log of a region leader to one follower.
type sender struct {
	region   *region
	follower *kit.Follower
	// Progress is the follower's state at the start of the current catchUp.
	kit.Progress
	// retainFrom is the first log record that the follower needs after a full copy, or 0.
	retainFrom atomic.Uint64
	// sizer adapts the message size to the follower's throughput.
	sizer batchSizer
	// readsSparseRows is from the follower's last response.
	readsSparseRows bool
	// readsEmptyRecords is from the follower's last response that matched.
	readsEmptyRecords atomic.Bool
	// copyErr is the error of the last full copy. No copy starts before retryCopyAt.
	copyErr     error
	retryCopyAt time.Time
}

// catchUp compares the logs, sends missing writes, or sends a full copy of the replica.
func (f *sender) catchUp(ctx context.Context, p kit.Progress) (*kit.Ack, error) {
	f.Progress = p
	if f.retainFrom.Load() > 0 && p.Known && p.Match.Seq >= p.Committed {
		f.retainLog(0)
	}
	if !p.Required && time.Now().Before(f.retryCopyAt) {
		return nil, f.copyErr
	}
	ack, err := f.sendMissing(ctx)
	if isDiverged(err) || errors.Is(err, errTooFarBehind) || errors.Is(err, errRefusesEmptyRecord) {
		if err := f.rebuildFromSnapshot(ctx, err); err != nil {
			return nil, err
		}
		return f.findCommonLogPosition(ctx)
	}
	return ack, err
}

func (f *sender) sendMissing(ctx context.Context) (*kit.Ack, error) {
	if !f.Known {
		return f.findCommonLogPosition(ctx)
	}
	if f.Match.Seq >= f.region.replica.State().StoredSeq {
		f.Committed = 0 // a probe should cost the follower no transaction
		return f.findCommonLogPosition(ctx)
	}
	records, previous, err := f.nextRecords(ctx)
	if err != nil {
		return nil, err
	}
	if !f.readsSparseRows {
		records = denseRecords(records, f.sizer.size())
	}
	ack, _, err := f.sendRecords(ctx, previous, records)
	isEmpty := func(r *tsdbpb.LogRecord) bool { return store.IsEmpty(r.GetRows()) }
	switch {
	case status.Code(err) == codes.InvalidArgument && slices.ContainsFunc(records, isEmpty):
		return nil, errRefusesEmptyRecord
	case ack != nil || err != nil:
		return ack, err
	}
	return f.findCommonLogPosition(ctx)
}

// nextRecords returns the next records for the follower, and the position before them. It waits
// for the copy rate limit only within the backlog, or a learner might never catch up.
func (f *sender) nextRecords(ctx context.Context) ([]*tsdbpb.LogRecord, store.Position, error) {
	var limiter *client.CopyLimiter
	if recent := f.region.recentWrites.Load(); f.Match.Seq < f.Backlog {
		limiter = f.region.service.limiter
	} else if recent != nil && recent.Previous.Seq == f.Match.Seq && recent.Records[0].GetEpoch() == f.Route.GetLeaderEpoch() {
		return recent.Records, recent.Previous, nil
	}
	records, previous, err := f.region.replica.ReadLog(ctx, f.Match.Seq+1, limiter.PartSize(f.sizer.size()))
	if len(records) == 0 {
		return nil, previous, cmp.Or(err, errTooFarBehind)
	}
	if limiter != nil {
		ctx, cancel := context.WithTimeout(ctx, maxThrottleDelay)
		defer cancel()
		_ = limiter.Wait(ctx, recordsSize(records[:min(uint64(len(records)), f.Backlog-f.Match.Seq)])) // send anyway
	}
	return records, previous, nil
}

// findCommonLogPosition searches for the last position that both logs have.
func (f *sender) findCommonLogPosition(ctx context.Context) (*kit.Ack, error) {
	for at := f.region.replica.State().LastPosition(); ; {
		ack, hint, err := f.sendRecords(ctx, at, nil)
		if ack != nil || err != nil {
			return ack, err
		}
		next, err := f.region.replica.LastCommonPosition(ctx, hint)
		if err != nil {
			return nil, err
		}
		if next.Seq >= at.Seq {
			return nil, fmt.Errorf("it finds no common write before %d", at.Seq)
		}
		at = next
	}
}

// sendRecords sends the records that follow previous, and waits until the follower has stored them.
// If the follower lacks previous, ack is nil, and hint is where to search next.
func (f *sender) sendRecords(ctx context.Context, previous store.Position, records []*tsdbpb.LogRecord) (ack *kit.Ack, hint store.Position, err error) {
	state := f.region.replica.State()
	if state.LeaderEpoch != f.Route.GetLeaderEpoch() { // the records may be a later leader's
		return nil, hint, store.ErrStaleEpoch
	}
	c, err := f.region.service.peerClient(f.Peer)
	if err != nil {
		return nil, hint, err
	}
	size := recordsSize(records)
	ctx, cancel := context.WithTimeout(ctx, sendTimeout+time.Duration(size/minSendRate)*time.Second)
	defer cancel()
	began := time.Now()
	response, err := c.Replicate(ctx, &tsdbpb.ReplicateRequest{
		Route:   tsdbRoute(f.follower.Progress().Route), // its schema is at least as new as the records
		Records: records, Previous: &tsdbpb.Position{Epoch: previous.Epoch, Seq: previous.Seq},
		EpochStart: state.EpochStart, CommittedSeq: f.Committed,
	})
	if len(records) > 0 && (err == nil || ctx.Err() != nil) {
		f.sizer.observe(size, time.Since(began))
	}
	f.readsSparseRows = response.GetReadsSparseRows()
	if !response.GetMatched() {
		return nil, store.Position{Epoch: response.GetHint().GetEpoch(), Seq: response.GetHint().GetSeq()}, err
	}
	f.readsEmptyRecords.Store(response.GetReadsEmptyRecords())
	ack = &kit.Ack{LogEpoch: previous.Epoch, LogSequence: previous.Seq, Incarnation: response.GetIncarnation(), SchemaVersion: response.GetSchemaVersion()}
	if end := response.GetEnd(); end.GetEpoch() == state.LeaderEpoch { // only this leader writes such records
		ack.LogEpoch, ack.LogSequence = end.GetEpoch(), end.GetSeq()
	} else if n := len(records); n > 0 {
		ack.LogEpoch, ack.LogSequence = records[n-1].GetEpoch(), records[n-1].GetSeq()
	}
	return ack, hint, nil
}

// denseRecords converts the first records, until they have grown by more than maxGrowth bytes.
func denseRecords(records []*tsdbpb.LogRecord, maxGrowth int) (dense []*tsdbpb.LogRecord) {
	for i := 0; i < len(records) && maxGrowth >= 0; i++ {
		dense = append(dense, store.DenseRecord(records[i]))
		maxGrowth -= proto.Size(dense[i]) - proto.Size(records[i])
	}
	return dense
}

func recordsSize(records []*tsdbpb.LogRecord) int {
	size := 0
	for _, r := range records {
		size += proto.Size(r)
	}
	return size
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
