package replicated

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	maxWriteIDBytes = 64
	// A leader takes the attempts of a write from maxClockLead before its began_ms until
	// maxWriteAge after it. That is shorter than writeids.Lifetime, so all of them find the first
	// one's id.
	maxClockLead, maxWriteAge = 10 * time.Second, 45 * time.Second
	// maxNodeWriteBytes is the memory of the unfinished writes at which a node refuses more.
	maxNodeWriteBytes = 256 << 20
)

var errTooManyWrites = metasrv.ErrNotReady.With("the datanode has too many unfinished writes")

// leaderState is what a replica needs only as the region leader.
type leaderState struct {
	queue  writeQueue
	window window
	// schemaEntry is the last entry that appendSchemaEntry has appended.
	schemaEntry *datanodepb.Entry
	followers   followers
	offers      sentOffers
}

func checkSize(bytes int) error {
	if bytes > MaxWriteBytes {
		return metasrv.InvalidArgument("value", "has %d bytes with its key, at most %d are allowed", bytes, MaxWriteBytes)
	}
	return nil
}

// checkWrite moves the id of a versioned write to its usual field, and checks the request.
func checkWrite(request *datanodepb.WriteRequest) error {
	if versioned := request.GetVersioned(); versioned != nil {
		request.WriteId = versioned.GetWriteId()
	}
	if n := len(request.GetWriteId()); n == 0 || n > maxWriteIDBytes {
		return metasrv.InvalidArgument("write_id", "has %d bytes, 1 to %d are allowed", n, maxWriteIDBytes)
	}
	return checkSize(len(request.GetKey()) + len(request.GetValue()))
}

func (s *service) write(ctx context.Context, request *datanodepb.WriteRequest) ([]byte, error) {
	if err := checkWrite(request); err != nil {
		return nil, err
	}
	if err := s.logSchema(ctx, request.GetRoute()); err != nil {
		return nil, err
	}
	return awaitWrite(ctx, request, s.enqueue)
}

// enqueue admits a write, and adds it to the queue of its region. After an error, w is not done.
func (s *service) enqueue(w *queuedWrite) error {
	r, err := s.node.Lookup(w.GetRoute())
	if err != nil {
		return err
	}
	s.recordKey(w.GetRoute(), w.GetKey(), 1+len(w.GetValue())/writeUnitBytes)
	w.size = sharedlog.EntrySize(&datanodepb.Entry{Key: w.GetKey(), Value: w.GetValue(), WriteId: w.GetWriteId()})
	if s.writeBytes.Load() >= maxNodeWriteBytes && !r.queue.isEmpty() { // so stalled regions block no others
		return errTooManyWrites
	}
	if err := s.node.AdmitWrite(w.GetRoute(), w.size); err != nil {
		return err
	}
	w.s = s
	s.writeBytes.Add(w.memory())
	if r.queue.add(w) {
		s.groups.Go(r.runGroup)
	}
	s.pacer.AddWrite()
	return nil
}

// newEntries returns an entry for each write that is not a retry of an applied one.
func newEntries(applied *writeids.Table, group []*queuedWrite, now time.Time) []*datanodepb.Entry {
	entries := make([]*datanodepb.Entry, 0, len(group))
	for _, w := range group {
		e := &datanodepb.Entry{Key: w.GetKey(), Value: w.GetValue(), WriteId: w.GetWriteId(), TimeMs: now.UnixMilli()}
		// The search of the group is bounded, and apply skips a retry that it has missed.
		if !applied.Contains(e.GetWriteId()) && !hasWriteID(entries[max(0, len(entries)-maxBatchWrites):], e.GetWriteId()) {
			entries = append(entries, e)
		}
	}
	return entries
}

// refuseLate ends the writes whose ids the replica may have forgotten, and returns the others.
func refuseLate(group []*queuedWrite, now time.Time) []*queuedWrite {
	return slices.DeleteFunc(group, func(w *queuedWrite) bool {
		age := now.Sub(time.UnixMilli(w.GetBeganMs()))
		if w.GetBeganMs() == 0 || -maxClockLead <= age && age <= maxWriteAge {
			return false
		}
		refusal := status.Newf(codes.Unavailable, "the write began %s ago on the datanode's clock", age)
		detailed, _ := refusal.WithDetails(&datanodepb.ClockReading{UnixMs: now.UnixMilli()})
		w.finish(nil, cmp.Or(detailed, refusal).Err())
		return true
	})
}

// logWriter appends the entries of a region leader.
type logWriter struct {
	r       *replica
	epoch   uint64
	version uint32
}

func (w logWriter) append(entries ...*datanodepb.Entry) error {
	for _, e := range entries {
		e.Epoch = w.epoch
		w.r.s.build.stamp(e, w.version)
	}
	previous := w.r.LogEnd()
	w.r.noteEntriesToConfirm(previous.Seq, entries)
	if w.r.s.isWorthStaging(entries) {
		return w.r.log.AppendAndNotify(previous, entries, func() { w.r.offer(previous, entries) })
	}
	return w.r.log.Append(previous, entries)
}

// appendAsLeader calls store in a write of the Node, and then applies the log up to end.
func (r *replica) appendAsLeader(ctx context.Context, route *datanode.Route, store func(logWriter) error) (end datanode.Position, err error) {
	version := r.dataVersionToLog()
	if err := cmp.Or(r.checkNotBlocked(), r.s.build.checkCanLog(r.info.Region, version)); err != nil {
		return end, err
	}
	err = r.s.node.Write(datanode.Unthrottled(ctx), route, func(current *replica, epoch uint64) (int, error) {
		if current != r {
			return 0, errClosed
		}
		err := cmp.Or(r.checkLogMayGrow(), r.s.storage.noteDataVersion(version))
		if err == nil {
			err = store(logWriter{r, epoch, version})
		}
		end = r.LogEnd()
		return 0, err
	})
	if err != nil {
		return end, err
	}
	return end, r.applyThrough(ctx, end)
}

func (r *replica) resultOf(writeID []byte) ([]byte, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if err := r.checkNotBlocked(); err != nil {
		return nil, err
	}
	return r.progress.resultOf(writeID, r.info.Region)
}

// resultOf returns the response to a write that has been applied.
func (p *progress) resultOf(writeID []byte, region metasrv.RegionID) ([]byte, error) {
	switch outcome, ok := p.ids.Get(writeID); {
	case !ok:
		return nil, metasrv.ErrOutcomeUnknown.With("region %s has changed its schema or its state during the write", region)
	case outcome.Kind == writeids.Refused:
		return nil, asRefused(decodeRefusal(outcome.Data))
	case outcome.Kind == writeids.Unknown:
		return nil, ErrResultLost.With("region %s has executed the write, but has lost its result in a restart", region)
	default:
		return outcome.Data, nil
	}
}
