package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/internal/copyqueue"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// minInstallRate is the assumed speed at which a follower loads a snapshot, in bytes a second.
	minInstallRate = 1 << 20
	// A follower's share of the bandwidth may fall by maxSlowdown during a snapshot.
	maxSlowdown = 8
)

var errReadHangs = errors.New("the storage hangs in reading the snapshot")

// partWriter sends a snapshot in parts. limiter may be nil.
type partWriter struct {
	ctx     context.Context
	send    func(part []byte) error
	limiter *client.CopyLimiter
	sent    int64
	// failed is true once a Write has failed. awaitsData is true between the calls of Write.
	failed     bool
	awaitsData atomic.Bool
}

func (w *partWriter) Write(p []byte) (int, error) {
	w.awaitsData.Store(false)
	defer w.awaitsData.Store(true)
	for part := range slices.Chunk(p, w.limiter.PartSize(batchBytes)) {
		err := w.limiter.Wait(w.ctx, len(part))
		if err == nil {
			w.sent += int64(len(part))
			err = w.send(part)
		}
		if err != nil {
			w.failed = true
			return 0, err
		}
	}
	return len(p), nil
}

func sendInstall(stream datanodepb.Replication_InstallClient, request *datanodepb.InstallRequest) error {
	if err := stream.Send(request); !errors.Is(err, io.EOF) {
		return err
	}
	_, err := stream.CloseAndRecv() // it has the follower's error
	return cmp.Or(err, io.ErrClosedPipe)
}

// sendSnapshotWhenDue is sendSnapshot, once the queues of both nodes allow it. It pauses for a
// follower that doesn't catch up with snapshots.
func (s *sender) sendSnapshotWhenDue(ctx context.Context) (seq uint64, err error) {
	s.r.keepForFollower(s.Route, 0) // the log that it has waited for is of no use
	if err := cmp.Or(s.checkSnapshotIsUsable(), s.lag.snapshots.checkIsDue()); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The follower's place comes first, because an outgoing snapshot never waits for another queue.
	admitted, err := s.awaitAdmission(ctx, int(s.r.backend.snapshotBytes()), true)
	if err != nil {
		return 0, err
	}
	release, err := s.r.enqueue(ctx, copyqueue.Outgoing, 0, copyqueue.Forever)
	if err != nil {
		return 0, err
	}
	context.AfterFunc(ctx, release)                   // also if the program hangs
	if err := s.checkSnapshotIsUsable(); err != nil { // the wait may have been long
		return 0, err
	}
	began := time.Now()
	seq, err = s.sendSnapshot(ctx, cancel, admitted.response)
	s.lag.snapshots.count(time.Since(began), err)
	return seq, err
}

// sendSnapshot sends the state, and returns its last entry. It calls cancel if it stalls. admitted
// is nil for a follower of release 0.4.0, which doesn't limit its bandwidth by itself.
func (s *sender) sendSnapshot(ctx context.Context, cancel func(), admitted *datanodepb.AdmitResponse) (seq uint64, err error) {
	w := &partWriter{ctx: ctx}
	stalled := time.AfterFunc(sendTimeout, func() {
		if w.awaitsData.Load() {
			s.r.noteUnreadable(errReadHangs)
		}
		cancel()
	})
	defer stalled.Stop()
	if s.Backlog > 0 || admitted == nil {
		w.limiter = s.r.s.node.CopyLimiter()
	}
	rate := int64(minInstallRate)
	if limit := admitted.GetBytesPerSecond(); limit > 0 {
		rate = int64(min(minInstallRate, 1+limit/maxSlowdown))
	}
	stream, err := datanodepb.NewReplicationClient(s.conn).Install(ctx)
	if err != nil {
		return 0, err
	}
	if err := sendInstall(stream, &datanodepb.InstallRequest{Route: s.Route}); err != nil {
		return 0, err
	}
	w.send = func(part []byte) error {
		stalled.Reset(sendTimeout + time.Duration(w.sent/rate)*time.Second)
		s.r.s.metrics.sentSnapshotBytes.Add(float64(len(part)))
		return sendInstall(stream, &datanodepb.InstallRequest{Data: part})
	}
	s.r.keepForFollower(s.Route, s.r.checkpointSeq.Load())
	w.awaitsData.Store(true)
	seq, err = s.r.backend.writeSnapshot(w)
	w.awaitsData.Store(false)
	switch {
	case err == nil:
		s.r.noteUnreadable(nil)
		_, err = stream.CloseAndRecv()
	case !w.failed && ctx.Err() == nil:
		s.r.noteUnreadable(err)
		err = fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return seq, err
}

// checkSnapshotIsUsable returns an error if the state is wrong, or has a data version that the
// follower is known to lack.
func (s *sender) checkSnapshotIsUsable() error {
	if b := s.r.blocked.Load(); b != nil && (b.NeedsSnapshot || b.seq == 0) {
		return s.r.checkNotBlocked()
	}
	if s.known.versions == nil {
		return nil
	}
	return s.r.checkReadableBy(*s.known.versions)
}
