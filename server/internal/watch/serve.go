package watch

import (
	"context"
	"iter"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/respond"
)

const (
	// ProgressInterval is how often an idle watch gets a message with the latest revision.
	ProgressInterval = 5 * time.Second
	// sendTimeout is how long a send may block before the watch is cancelled.
	sendTimeout = 30 * time.Second
)

// Topic defines how state changes are converted for one watch RPC. M is the response message type,
// and E is the event type.
type Topic[M, E any] struct {
	// Ranges lists the state key ranges to watch. They must not overlap.
	Ranges []KeyRange
	// InitialEvents returns the events for the existing state, which are sent first. It is nil if
	// the watch sends only changes.
	InitialEvents func(state.View) iter.Seq2[E, error]
	// ChangeEvents converts one revision's changes within Ranges to events. The view is nil unless
	// WantsView is set, and may be newer than the revision.
	ChangeEvents func(state.View, state.Revision) ([]E, error)
	// Supersedes, if not nil, reports whether the revision next makes the events of r unnecessary.
	// They are then left out if both revisions are waiting to be sent.
	Supersedes func(next, r state.Revision) bool
	// Listings lets watches that start together share the encoded initial events. If it is nil,
	// each watch encodes its own.
	Listings *SharedListingCache
	// WantsView must be set if ChangeEvents needs a view. It is opt-in, because taking a view
	// causes copy-on-write overhead.
	WantsView bool
	// EventSize returns the approximate size of an event in a message, in bytes.
	EventSize func(E) int
	// NewMessage builds a response from events. revision is the client's resume point, or 0 if more
	// events of the same revision follow in the next message.
	NewMessage func(view state.View, h *metasrvpb.ResponseHeader, events []E, revision uint64) *M
}

// Serve streams the changes of t, starting at startRevision. If startRevision is 0, it first sends
// the current state. Followers can serve watches too.
func Serve[M, E any](
	h *Hub, stream grpc.ServerStreamingServer[M], header *metasrvpb.RequestHeader, startRevision uint64, t Topic[M, E],
) error {
	ctx := stream.Context()
	view, err := h.source.AwaitRevision(ctx, header.GetMinRevision())
	if err != nil {
		return err
	}
	m := &eventBatcher[M, E]{Topic: t, hub: h}
	if startRevision > 0 {
		return m.serve(ctx, stream, startRevision, func() error {
			m.sender.watcher.resumeRevision.Store(startRevision)
			return nil
		})
	}
	if t.Listings == nil || t.InitialEvents == nil {
		return m.serve(ctx, stream, view.Revision()+1, func() error { return m.sendInitialState(ctx, view) })
	}
	list := t.Listings.newReader(header.GetMinRevision(), func() *sharedListing { return newSharedListing(t, view) })
	defer list.close()
	return m.serve(ctx, stream, list.revision()+1, func() error {
		defer list.close()
		return m.sendSharedListing(ctx, list)
	})
}

// serve registers a watcher at startRevision, calls sendInitial, and then streams changes.
func (m *eventBatcher[M, E]) serve(
	ctx context.Context, stream grpc.ServerStreamingServer[M], startRevision uint64, sendInitial func() error,
) error {
	w := m.hub.addWatcher(m.Ranges, startRevision)
	defer m.hub.removeWatcher(w)
	m.sender = newAsyncSender(stream, w)
	defer m.sender.close()
	if err := sendInitial(); err != nil {
		return err
	}
	return m.streamChanges(ctx, w)
}

// eventBatcher groups the events of a watch into messages, and sends them.
type eventBatcher[M, E any] struct {
	Topic[M, E]
	hub    *Hub
	sender *asyncSender

	events []E
	bytes  int
	// sentRevision is the latest revision for which anything was sent.
	sentRevision uint64
}

// sendInitialState sends the topic's initial events, if any, and the revision of view. The client
// can resume only after the last of these messages.
func (m *eventBatcher[M, E]) sendInitialState(ctx context.Context, view state.View) error {
	m.sentRevision = view.Revision()
	if m.InitialEvents != nil {
		for e, err := range m.InitialEvents(view) {
			if err != nil {
				return err
			}
			if err := m.add(ctx, view, e); err != nil {
				return err
			}
		}
	}
	return m.send(ctx, view, view.Revision())
}

// sendSharedListing sends the initial state from a listing shared with other watches.
func (m *eventBatcher[M, E]) sendSharedListing(ctx context.Context, list *listingReader) error {
	m.sentRevision = list.revision()
	for {
		page, last, err := list.next(ctx)
		if err != nil {
			return err
		}
		if err := m.sender.send(ctx, respond.NewPreEncoded(any(new(M)).(proto.Message), &metasrvpb.ResponseHeader{Revision: m.sentRevision}, page)); err != nil {
			return err
		}
		if last {
			m.sender.watcher.resumeRevision.Store(m.sentRevision + 1)
			return nil
		}
	}
}

// streamChanges streams changes and progress notifications until the watch fails or ctx is done.
func (m *eventBatcher[M, E]) streamChanges(ctx context.Context, w *watcher) error {
	progress := time.NewTicker(ProgressInterval)
	defer progress.Stop()
	for {
		next, err := w.nextBatch(ctx)
		if err != nil {
			return err
		}
		if len(next.revisions) > 0 {
			if err := m.sendRevisions(ctx, next); err != nil {
				return err
			}
			continue
		}
		if !next.idle {
			continue
		}
		select {
		case <-w.wake:
		case <-w.canceled:
		case <-progress.C:
			if err := m.hub.source.CheckUpToDate(ctx); err != nil {
				return err
			}
			if err := m.sendProgress(ctx, w); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// sendRevisions sends the events of a batch. Small revisions share a message, and a large revision
// is split across messages.
func (m *eventBatcher[M, E]) sendRevisions(ctx context.Context, t revisionBatch) error {
	view := m.view()
	for i, r := range t.revisions {
		last := i == len(t.revisions)-1
		if !last && m.Supersedes != nil && m.Supersedes(t.revisions[i+1], r) {
			continue
		}
		events, err := m.ChangeEvents(view, r)
		if err != nil {
			return err
		}
		m.sentRevision = r.Number
		for _, e := range events {
			if err := m.add(ctx, view, e); err != nil {
				return err
			}
		}
		switch {
		case last && len(m.events) > 0:
			err = m.send(ctx, view, t.upTo)
		case m.bytes >= m.hub.flushThresholdBytes()/2:
			err = m.send(ctx, view, r.Number)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *eventBatcher[M, E]) sendProgress(ctx context.Context, w *watcher) error {
	next, err := w.nextBatch(ctx)
	if err != nil {
		return err
	}
	if len(next.revisions) > 0 {
		return m.sendRevisions(ctx, next)
	}
	return m.send(ctx, m.view(), next.upTo)
}

func (m *eventBatcher[M, E]) view() state.View {
	if m.WantsView {
		return m.hub.source.View()
	}
	return nil
}

// add appends e to the pending message, flushing that message first if it is full.
func (m *eventBatcher[M, E]) add(ctx context.Context, view state.View, e E) error {
	if m.bytes >= m.hub.flushThresholdBytes() {
		if err := m.send(ctx, view, 0); err != nil {
			return err
		}
	}
	m.events = append(m.events, e)
	m.bytes += m.EventSize(e)
	return nil
}

func (m *eventBatcher[M, E]) send(ctx context.Context, view state.View, revision uint64) error {
	m.sentRevision = max(m.sentRevision, revision)
	message := m.NewMessage(view, &metasrvpb.ResponseHeader{Revision: m.sentRevision}, m.events, revision)
	m.events, m.bytes = m.events[:0:0], 0
	if err := m.sender.send(ctx, message); err != nil {
		return err
	}
	if revision > 0 {
		m.sender.watcher.resumeRevision.Store(revision + 1)
	}
	return nil
}

// asyncSender sends a watch's messages from a separate goroutine, so that the watch can be
// cancelled while SendMsg blocks. When the handler returns, the stream closes and unblocks the
// goroutine.
type asyncSender struct {
	watcher    *watcher
	messages   chan any
	sent       chan error
	stallTimer *time.Timer
}

func newAsyncSender(stream grpc.ServerStream, w *watcher) *asyncSender {
	o := &asyncSender{watcher: w, messages: make(chan any), sent: make(chan error, 1), stallTimer: time.NewTimer(sendTimeout)}
	w.hub.source.Go(func() {
		for m := range o.messages {
			o.sent <- stream.SendMsg(m)
		}
	})
	return o
}

// close makes the goroutine exit once its current SendMsg returns.
func (o *asyncSender) close() {
	o.stallTimer.Stop()
	close(o.messages)
}

// send returns when gRPC has accepted the message. After an error, the caller must not send again.
func (o *asyncSender) send(ctx context.Context, m any) error {
	o.watcher.sendStartOffset.Store(1 + o.watcher.hub.dispatchedBytes.Load())
	defer o.watcher.sendStartOffset.Store(0)
	o.messages <- m
	o.stallTimer.Reset(sendTimeout)
	select {
	case err := <-o.sent:
		return err
	case <-o.watcher.canceled:
		return o.watcher.cancelCause()
	case <-o.stallTimer.C:
		return o.watcher.slowWatcherError("it has taken no message for %s", sendTimeout)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ValidateStartRevision returns ErrInvalidArgument if both startRevision and changesOnly are set.
func ValidateStartRevision(startRevision uint64, changesOnly bool) error {
	if startRevision > 0 && changesOnly {
		return metasrv.InvalidArgument("changes_only", "is for watches from the present on, but start_revision is %d", startRevision)
	}
	return nil
}
