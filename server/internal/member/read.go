package member

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// maxRevisionWait limits how long a read waits for its min_revision.
const maxRevisionWait = 5 * time.Second

// ReadView is the view from which a read is served, with its staleness.
type ReadView struct {
	state.View
	// age is an upper bound for the staleness of the view. It is valid only if ageKnown is set,
	// which never happens for linearizable reads.
	age      time.Duration
	ageKnown bool
}

// Header returns a response header with the view's revision and, if known, its staleness.
func (r ReadView) Header() *metasrvpb.ResponseHeader {
	h := NewResponseHeader(r.View)
	if r.ageKnown {
		h.AgeMs = new(uint64((r.age + time.Millisecond - 1).Milliseconds()))
	}
	return h
}

// ReadState returns a view at the consistency level requested in h. It works on any member.
func (m *Member) ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (ReadView, error) {
	return m.readWithBarrier(ctx, h, m.ReadBarrier)
}

// ReadAsLeader is like ReadState, but a linearizable read fails on followers. Use it for responses
// that include heartbeat data, which only the leader has.
func (m *Member) ReadAsLeader(ctx context.Context, h *metasrvpb.RequestHeader) (ReadView, error) {
	if readLevel(h) == metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE {
		if err := m.RequireLeader(); err != nil {
			return ReadView{}, err
		}
	}
	return m.readWithBarrier(ctx, h, m.Barrier)
}

func (m *Member) readWithBarrier(
	ctx context.Context, h *metasrvpb.RequestHeader, barrier func(context.Context) (state.View, error),
) (ReadView, error) {
	var r ReadView
	switch readLevel(h) {
	case metasrvpb.ReadLevel_READ_LEVEL_STALE:
		// Read the age before taking the view, so that the age is an upper bound for the view's
		// staleness.
		r.age, r.ageKnown = m.Age()
		r.View = m.View()
	case metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE:
		var err error
		if r.View, err = barrier(ctx); err != nil {
			return r, err
		}
	default:
		return r, metasrv.InvalidArgument("header.read_level", "%d is not a read level", h.GetReadLevel())
	}
	if r.Revision() < h.GetMinRevision() {
		var err error
		if r.View, err = m.AwaitRevision(ctx, h.GetMinRevision()); err != nil {
			return r, err
		}
	}
	return r, m.CheckRead(r.View)
}

// readLevel returns the read level of a request. Without an explicit level, a request with a
// min_revision is a stale read, and any other request is linearizable.
func readLevel(h *metasrvpb.RequestHeader) metasrvpb.ReadLevel {
	switch {
	case h.GetReadLevel() != metasrvpb.ReadLevel_READ_LEVEL_UNSPECIFIED:
		return h.GetReadLevel()
	case h.GetMinRevision() > 0:
		return metasrvpb.ReadLevel_READ_LEVEL_STALE
	}
	return metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE
}

// AwaitRevision waits until the local state reaches revision. It returns ErrNotReady after
// maxRevisionWait or on shutdown.
func (m *Member) AwaitRevision(ctx context.Context, revision uint64) (state.View, error) {
	ctx, unlink := WithShutdownCancel(ctx, m.shutdown.Closing)
	defer unlink()
	bounded, cancel := context.WithTimeout(ctx, maxRevisionWait)
	defer cancel()
	view, err := m.WaitRevision(bounded, revision)
	if errors.Is(err, context.Canceled) {
		return nil, context.Cause(ctx)
	}
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return nil, metasrv.ErrNotReady.With("member %s is at revision %d and did not reach %d within %s",
			m.id, m.View().Revision(), revision, maxRevisionWait)
	}
	return view, err
}

// AcquireScanSlot blocks until fewer than limit scans of the current RPC method are running. The
// method is taken from ctx.
func (m *Member) AcquireScanSlot(ctx context.Context, limit int) (release func(), err error) {
	method, _ := grpc.Method(ctx)
	return m.ScanLimiter.Acquire(ctx, method, limit)
}

// BeginLeaderScan combines ReadAsLeader and BeginScan. On success, the caller must call release.
func (m *Member) BeginLeaderScan(ctx context.Context, h *metasrvpb.RequestHeader) (view ReadView, release func(), err error) {
	if view, err = m.ReadAsLeader(ctx, h); err == nil {
		release, err = m.BeginScan(ctx, &view)
	}
	return view, release, err
}

// BeginScan waits for a slot in the scan concurrency limiter, and for a time slice. Call it after
// ReadState or ReadAsLeader, so that no slot is occupied during a slow read barrier.
//
// To avoid pinning old state in memory, it releases view while waiting, and then points view at the
// current state.
func (m *Member) BeginScan(ctx context.Context, view *ReadView) (release func(), err error) {
	view.View = nil
	if release, err = m.AcquireScanSlot(ctx, admit.MaxConcurrentScans()); err != nil {
		return nil, err
	}
	if err := admit.Yield(ctx); err != nil {
		release()
		return nil, err
	}
	if view.ageKnown {
		view.age, view.ageKnown = m.Age()
	}
	view.View = m.View()
	return release, nil
}

// NodeAddressLookup returns a lookup function for the node addresses in view. Unregistered nodes
// yield "".
func NodeAddressLookup(view state.View) func(metasrv.NodeID) string {
	return func(id metasrv.NodeID) string { return heartbeat.Address(heartbeat.EncodedNode(view, id)) }
}
