package client

import (
	"context"
	"errors"
	"math/rand/v2"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Update is one message of a watch.
type Update[E any] struct {
	// Begins is true if the update starts a listing of the whole current state. Everything that was
	// known before is then void. The listing consists of this update and all updates up to the
	// first one that is Complete.
	Begins bool
	// Events are in the order of their revisions. An update without events only reports progress.
	Events []E
	// Complete is true if the watch has delivered all changes up to Revision. Updates with changes
	// are always complete. Only a listing of the current state may be split into incomplete
	// updates.
	Complete bool
	// Revision is the last revision that was delivered completely.
	Revision uint64
}

// WatchStore calls f with the current pairs of a range, and then with each change, once and in
// order. With StartRevision or ChangesOnly, it begins with the changes.
//
// After lost connections, elections and restarts of members, WatchStore resumes by itself. If the
// cluster has forgotten some of the missed changes, f gets the whole current state again, in an
// update with Begins.
//
// WatchStore returns when ctx ends, when f returns an error, or when the request is refused.
func (c *Client) WatchStore(ctx context.Context, request *metasrvpb.WatchRequest, f func(Update[*metasrvpb.WatchEvent]) error) error {
	return resumingWatch[*metasrvpb.WatchEvent, *metasrvpb.WatchResponse]{
		begins: request.GetStartRevision() == 0 && !request.GetChangesOnly(),
		handle: f,
		open: func(ctx context.Context, p position) (receiver[*metasrvpb.WatchResponse], error) {
			r, header := withHeader(request)
			header.MinRevision = max(header.MinRevision, p.minRevision)
			watch := r.(*metasrvpb.WatchRequest)
			watch.StartRevision, watch.ChangesOnly = p.start, watch.ChangesOnly && p.first
			return c.Store().Watch(ctx, watch)
		},
	}.run(ctx, request.GetStartRevision(), c)
}

// WatchCatalog calls f with the existing catalogs, schemas and tables, and then with their changes.
// See WatchStore.
func (c *Client) WatchCatalog(
	ctx context.Context, request *metasrvpb.WatchCatalogRequest, f func(Update[*metasrvpb.CatalogEvent]) error,
) error {
	return resumingWatch[*metasrvpb.CatalogEvent, *metasrvpb.WatchCatalogResponse]{
		begins: request.GetStartRevision() == 0 && !request.GetChangesOnly(),
		handle: f,
		open: func(ctx context.Context, p position) (receiver[*metasrvpb.WatchCatalogResponse], error) {
			r, header := withHeader(request)
			header.MinRevision = max(header.MinRevision, p.minRevision)
			watch := r.(*metasrvpb.WatchCatalogRequest)
			watch.StartRevision, watch.ChangesOnly = p.start, watch.ChangesOnly && p.first
			return c.Catalog().Watch(ctx, watch)
		},
	}.run(ctx, request.GetStartRevision(), c)
}

// WatchNodes calls f with the registered nodes, and then with the changes of their registrations.
// See WatchStore.
func (c *Client) WatchNodes(
	ctx context.Context, request *metasrvpb.WatchNodesRequest, f func(Update[*metasrvpb.NodeEvent]) error,
) error {
	return resumingWatch[*metasrvpb.NodeEvent, *metasrvpb.WatchNodesResponse]{
		begins: request.GetStartRevision() == 0 && !request.GetChangesOnly(),
		handle: f,
		open: func(ctx context.Context, p position) (receiver[*metasrvpb.WatchNodesResponse], error) {
			r, header := withHeader(request)
			header.MinRevision = max(header.MinRevision, p.minRevision)
			watch := r.(*metasrvpb.WatchNodesRequest)
			watch.StartRevision, watch.ChangesOnly = p.start, watch.ChangesOnly && p.first
			return c.Cluster().WatchNodes(ctx, watch)
		},
	}.run(ctx, request.GetStartRevision(), c)
}

// position is the point from which a watch is opened.
type position struct {
	// start is the first revision to deliver. 0 means the current state first.
	start uint64
	// minRevision is the revision that the member must have reached, so that the watch never goes
	// back.
	minRevision uint64
	// first is true until the watch has delivered a complete revision, or got ErrCompacted.
	first bool
}

type receiver[M any] = interface{ Recv() (M, error) }

type watchMessage[E any] interface {
	GetEvents() []E
	GetRevision() uint64
}

// resumingWatch keeps a watch open. After an error it opens the watch again at its last position.
type resumingWatch[E any, M watchMessage[E]] struct {
	open   func(context.Context, position) (receiver[M], error)
	handle func(Update[E]) error
	// begins is true if the watch delivers the current state first.
	begins bool
}

// handlerError is an error of the caller's function. It ends the watch.
type handlerError struct{ error }

func (f resumingWatch[E, M]) run(ctx context.Context, start uint64, c *Client) error {
	at := position{start: start, first: true}
	wait := minWatchPause
	for {
		before := at
		err := f.follow(ctx, &at)
		if own, ok := errors.AsType[handlerError](err); ok {
			return own.error
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case Reason(err) == metasrv.ErrCompacted.Reason:
			at = position{minRevision: at.minRevision, first: false}
			f.begins = true
		case isRefusal(err) && !c.mayGetToken(err, at.first):
			return err
		}
		if at.minRevision > before.minRevision {
			wait = minWatchPause
		}
		c.cfg.Logger.Debug("a watch was interrupted", "revision", at.start, "error", err)
		// Half of the pause is random, because all watchers lose a member at the same time.
		if !pause(ctx, wait/2+rand.N(wait/2)) {
			<-ctx.Done()
			return context.Cause(ctx)
		}
		wait = min(2*wait, maxWatchPause)
	}
}

// isRefusal reports whether a retry of the watch would get the same response.
func isRefusal(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.Unimplemented, codes.PermissionDenied, codes.Unauthenticated:
		return true
	case codes.Canceled:
		return errors.Is(err, errClosed)
	}
	return Reason(err) == metasrv.ErrClusterMismatch.Reason
}

// mayGetToken reports whether err only means that the token is no longer valid, and that its file
// may get a new one. neverAccepted is set if the earlier token was never accepted.
func (c *Client) mayGetToken(err error, neverAccepted bool) bool {
	return !neverAccepted && c.cfg.TokenFile != "" && status.Code(err) == codes.Unauthenticated
}

// follow watches from a position until the watch breaks, and advances the position.
func (f resumingWatch[E, M]) follow(ctx context.Context, at *position) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream
	stream, err := f.open(ctx, *at)
	if err != nil {
		return err
	}
	// Each message of the current state is delivered at once. The messages of one revision are
	// collected and delivered together.
	listing, fresh := at.start == 0 && (f.begins || !at.first), true
	var events []E
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		u := Update[E]{Begins: listing && fresh, Events: m.GetEvents(), Revision: at.minRevision}
		fresh = false
		// A message without a revision but with events is only a part. A cluster without any
		// changes is at revision 0.
		if revision := m.GetRevision(); revision > 0 || len(m.GetEvents()) == 0 {
			u.Complete, u.Revision = true, revision
			*at = position{start: revision + 1, minRevision: revision}
			listing = false
		} else if !listing {
			events = append(events, m.GetEvents()...)
			continue
		}
		if len(events) > 0 {
			u.Events, events = append(events, u.Events...), nil
		}
		if err := f.handle(u); err != nil {
			return handlerError{err}
		}
	}
}
