package server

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
	// watchProgress is how often an idle watch gets a message with the latest revision.
	watchProgress = 5 * time.Second
	// watchStall is how long a client may take to accept a message. After that its watch ends.
	watchStall = 30 * time.Second
)

// topic describes a kind of watch. E is the type of its events, and M the type of its messages.
type topic[M, E any] struct {
	// ranges are the keys of the state that the watch depends on. They must not overlap.
	ranges []keyRange
	// present returns the events that describe a whole state. It is nil if the watch sends only
	// changes.
	present func(state.View) iter.Seq2[E, error]
	// changed returns the events for the changes of one revision in ranges. The view is at or after
	// the revision. It is nil unless wantsView is set.
	changed func(state.View, state.Revision) ([]E, error)
	// lists shares the first list of events between watches that begin together. It is nil if each
	// watch makes its own list.
	lists *listings
	// wantsView is set if changed needs a view. A view costs copy-on-write pages.
	wantsView bool
	// size returns the approximate size of an event in a message, in bytes.
	size func(E) int
	// message returns a message with events. revision is the revision after which a client can
	// resume. It is 0 if more messages with events of the same revision follow.
	message func(view state.View, h *metasrvpb.ResponseHeader, events []E, revision uint64) *M
}

// serveWatch streams the changes of a topic, beginning with revision from. If from is 0, it first
// sends the present state. Every member can serve a watch from its own state.
func serveWatch[M, E any](
	s *services, stream grpc.ServerStreamingServer[M], h *metasrvpb.RequestHeader, from uint64, t topic[M, E],
) error {
	ctx := stream.Context()
	view, err := s.member.AwaitRevision(ctx, h.GetMinRevision())
	if err != nil {
		return err
	}
	m := &messenger[M, E]{topic: t, services: s}
	if from > 0 {
		return m.serve(ctx, s, stream, from, func() error {
			m.outlet.watcher.resume.Store(from)
			return nil
		})
	}
	if t.lists == nil || t.present == nil {
		return m.serve(ctx, s, stream, view.Revision()+1, func() error { return m.begin(ctx, view) })
	}
	list := t.lists.join(h.GetMinRevision(), func() *listing { return newListing(t, view) })
	defer list.close()
	return m.serve(ctx, s, stream, list.revision()+1, func() error {
		defer list.close()
		return m.beginShared(ctx, list)
	})
}

// serve runs begin, which sends the first messages. Then it sends the changes from a revision on.
func (m *messenger[M, E]) serve(
	ctx context.Context, s *services, stream grpc.ServerStreamingServer[M], from uint64, begin func() error,
) error {
	w := s.hub.watch(m.ranges, from)
	defer s.hub.remove(w)
	m.outlet = newOutlet(s, stream, w)
	defer m.outlet.close()
	if err := begin(); err != nil {
		return err
	}
	return m.follow(ctx, w)
}

// messenger makes messages of states and revisions, and sends them.
type messenger[M, E any] struct {
	topic[M, E]
	services *services
	outlet   *outlet

	events []E
	bytes  int
	// reached is the latest revision for which anything was sent.
	reached uint64
}

// begin sends the present state, if the topic has one, and its revision. A client can resume only
// after the last of these messages.
func (m *messenger[M, E]) begin(ctx context.Context, view state.View) error {
	m.reached = view.Revision()
	if m.present != nil {
		for e, err := range m.present(view) {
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

// beginShared sends a list that other watches read too.
func (m *messenger[M, E]) beginShared(ctx context.Context, list *listReader) error {
	m.reached = list.revision()
	for {
		page, last, err := list.next(ctx)
		if err != nil {
			return err
		}
		if err := m.outlet.send(ctx, respond.Encoded(any(new(M)).(proto.Message), &metasrvpb.ResponseHeader{Revision: m.reached}, page)); err != nil {
			return err
		}
		if last {
			m.outlet.watcher.resume.Store(m.reached + 1)
			return nil
		}
	}
}

// follow sends changes until the watch ends.
func (m *messenger[M, E]) follow(ctx context.Context, w *watcher) error {
	progress := time.NewTicker(watchProgress)
	defer progress.Stop()
	for {
		next, err := w.take(ctx)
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
		case <-w.cut:
		case <-progress.C:
			if err := m.services.member.CheckCurrent(ctx); err != nil {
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

// sendRevisions sends whole revisions. One message can have several revisions, and a large revision
// takes several messages.
func (m *messenger[M, E]) sendRevisions(ctx context.Context, t taken) error {
	view := m.view()
	for i, r := range t.revisions {
		events, err := m.changed(view, r)
		if err != nil {
			return err
		}
		m.reached = r.Number
		for _, e := range events {
			if err := m.add(ctx, view, e); err != nil {
				return err
			}
		}
		last := i == len(t.revisions)-1
		switch {
		case last && len(m.events) > 0:
			err = m.send(ctx, view, t.upTo)
		case m.bytes >= m.services.hub.messageBytes()/2:
			err = m.send(ctx, view, r.Number)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *messenger[M, E]) sendProgress(ctx context.Context, w *watcher) error {
	next, err := w.take(ctx)
	if err != nil {
		return err
	}
	if len(next.revisions) > 0 {
		return m.sendRevisions(ctx, next)
	}
	return m.send(ctx, m.view(), next.upTo)
}

func (m *messenger[M, E]) view() state.View {
	if m.wantsView {
		return m.services.member.View()
	}
	return nil
}

// add adds an event to the message. If the message is full, add sends it first.
func (m *messenger[M, E]) add(ctx context.Context, view state.View, e E) error {
	if m.bytes >= m.services.hub.messageBytes() {
		if err := m.send(ctx, view, 0); err != nil {
			return err
		}
	}
	m.events = append(m.events, e)
	m.bytes += m.size(e)
	return nil
}

func (m *messenger[M, E]) send(ctx context.Context, view state.View, revision uint64) error {
	m.reached = max(m.reached, revision)
	message := m.message(view, &metasrvpb.ResponseHeader{Revision: m.reached}, m.events, revision)
	m.events, m.bytes = m.events[:0:0], 0
	if err := m.outlet.send(ctx, message); err != nil {
		return err
	}
	if revision > 0 {
		m.outlet.watcher.resume.Store(revision + 1)
	}
	return nil
}

// outlet sends the messages of a watch from its own goroutine. If the client doesn't read, only
// this goroutine blocks, and the watch can still end. That ends the stream, and then the goroutine.
type outlet struct {
	watcher  *watcher
	messages chan any
	sent     chan error
	stall    *time.Timer
}

func newOutlet(s *services, stream grpc.ServerStream, w *watcher) *outlet {
	o := &outlet{watcher: w, messages: make(chan any), sent: make(chan error, 1), stall: time.NewTimer(watchStall)}
	s.member.Go(func() {
		for m := range o.messages {
			o.sent <- stream.SendMsg(m)
		}
	})
	return o
}

// close ends the goroutine after the present message is sent or the stream has ended.
func (o *outlet) close() {
	o.stall.Stop()
	close(o.messages)
}

// send returns when gRPC has accepted the message. After an error, the caller must not send again.
func (o *outlet) send(ctx context.Context, m any) error {
	o.watcher.sending.Store(1 + o.watcher.hub.changed.Load())
	defer o.watcher.sending.Store(0)
	o.messages <- m
	o.stall.Reset(watchStall)
	select {
	case err := <-o.sent:
		return err
	case <-o.watcher.cut:
		return o.watcher.why()
	case <-o.stall.C:
		return o.watcher.errSlow("it has taken no message for %s", watchStall)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// refuseWatch returns ErrInvalidArgument if the options of a watch contradict each other.
func refuseWatch(startRevision uint64, changesOnly bool) error {
	if startRevision > 0 && changesOnly {
		return metasrv.InvalidArgument("changes_only", "is for watches from the present on, but start_revision is %d", startRevision)
	}
	return nil
}
