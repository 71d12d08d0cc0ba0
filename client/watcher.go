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
	// Begins is true if this update starts a full snapshot, so the receiver must discard its
	// earlier state. The snapshot ends with the first update that is Complete.
	Begins bool
	// Events are in the order of their revisions. An update without events only reports progress.
	Events []E
	// Complete is true if the watch has delivered all changes up to Revision. It is false only for
	// the non-final parts of a snapshot.
	Complete bool
	// Revision is the last revision that was delivered completely.
	Revision uint64
}

// WatchStore calls f with a snapshot of the requested key range, and then with each change, exactly
// once and in order. StartRevision or ChangesOnly skips the snapshot.
//
// WatchStore resumes automatically after lost connections, elections and member restarts. If missed
// changes have been compacted, f receives a new snapshot, marked by Update.Begins.
//
// WatchStore returns when ctx is done, when f returns an error, or when the request is rejected.
func (c *Client) WatchStore(ctx context.Context, request *metasrvpb.WatchRequest, f func(Update[*metasrvpb.WatchEvent]) error) error {
	return resumingWatch[*metasrvpb.WatchEvent, *metasrvpb.WatchResponse]{
		startsWithSnapshot: request.GetStartRevision() == 0 && !request.GetChangesOnly(),
		handle:             f,
		open: func(ctx context.Context, p watchPosition) (streamReceiver[*metasrvpb.WatchResponse], error) {
			r, header := cloneWithHeader(request)
			header.MinRevision = max(header.MinRevision, p.minRevision)
			watch := r.(*metasrvpb.WatchRequest)
			watch.StartRevision, watch.ChangesOnly = p.startRevision, watch.ChangesOnly && p.isInitial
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
		startsWithSnapshot: request.GetStartRevision() == 0 && !request.GetChangesOnly(),
		handle:             f,
		open: func(ctx context.Context, p watchPosition) (streamReceiver[*metasrvpb.WatchCatalogResponse], error) {
			r, header := cloneWithHeader(request)
			header.MinRevision = max(header.MinRevision, p.minRevision)
			watch := r.(*metasrvpb.WatchCatalogRequest)
			watch.StartRevision, watch.ChangesOnly = p.startRevision, watch.ChangesOnly && p.isInitial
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
		startsWithSnapshot: request.GetStartRevision() == 0 && !request.GetChangesOnly(),
		handle:             f,
		open: func(ctx context.Context, p watchPosition) (streamReceiver[*metasrvpb.WatchNodesResponse], error) {
			r, header := cloneWithHeader(request)
			header.MinRevision = max(header.MinRevision, p.minRevision)
			watch := r.(*metasrvpb.WatchNodesRequest)
			watch.StartRevision, watch.ChangesOnly = p.startRevision, watch.ChangesOnly && p.isInitial
			return c.Cluster().WatchNodes(ctx, watch)
		},
	}.run(ctx, request.GetStartRevision(), c)
}

// watchPosition is the point at which a watch starts or resumes.
type watchPosition struct {
	// startRevision is the first revision to deliver. 0 requests an initial snapshot.
	startRevision uint64
	// minRevision is the revision that the member must have reached, so that the watch never goes
	// back.
	minRevision uint64
	// isInitial is true until the watch has delivered a complete revision, or got ErrCompacted.
	isInitial bool
}

type streamReceiver[M any] = interface{ Recv() (M, error) }

type watchMessage[E any] interface {
	GetEvents() []E
	GetRevision() uint64
}

// resumingWatch keeps a watch open. After an error it opens the watch again at its last position.
type resumingWatch[E any, M watchMessage[E]] struct {
	open   func(context.Context, watchPosition) (streamReceiver[M], error)
	handle func(Update[E]) error
	// startsWithSnapshot is true if the watch starts with a snapshot of the current state.
	startsWithSnapshot bool
}

// handlerError wraps an error from the user's callback, which stops the watch without a retry.
type handlerError struct{ error }

func (f resumingWatch[E, M]) run(ctx context.Context, start uint64, c *Client) error {
	at := watchPosition{startRevision: start, isInitial: true}
	wait := minWatchBackoff
	for {
		before := at
		err := f.watchOnce(ctx, &at)
		if own, ok := errors.AsType[handlerError](err); ok {
			return own.error
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case Reason(err) == metasrv.ErrCompacted.Reason:
			at = watchPosition{minRevision: at.minRevision, isInitial: false}
			f.startsWithSnapshot = true
		case isPermanentWatchError(err) && !c.shouldAwaitNewToken(err, at.isInitial):
			return err
		}
		if at.minRevision > before.minRevision {
			wait = minWatchBackoff
		}
		c.cfg.Logger.Debug("a watch was interrupted", "revision", at.startRevision, "error", err)
		// Add jitter, because all watchers reconnect at the same time when a member fails.
		if !sleepContext(ctx, wait/2+rand.N(wait/2)) {
			<-ctx.Done()
			return context.Cause(ctx)
		}
		wait = min(2*wait, maxWatchBackoff)
	}
}

// isPermanentWatchError reports whether err is permanent, so that reopening the watch would fail
// again.
func isPermanentWatchError(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.Unimplemented, codes.PermissionDenied, codes.Unauthenticated:
		return true
	case codes.Canceled:
		return errors.Is(err, errClosed)
	}
	return Reason(err) == metasrv.ErrClusterMismatch.Reason
}

// shouldAwaitNewToken reports whether a watch should retry after an authentication failure, because
// the token file may be rotated soon. A watch that the server has never accepted is not retried.
func (c *Client) shouldAwaitNewToken(err error, neverAccepted bool) bool {
	return !neverAccepted && c.cfg.TokenFile != "" && status.Code(err) == codes.Unauthenticated
}

// watchOnce runs one watch stream from *at until it breaks, and advances *at.
func (f resumingWatch[E, M]) watchOnce(ctx context.Context, at *watchPosition) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the stream
	stream, err := f.open(ctx, *at)
	if err != nil {
		return err
	}
	// Deliver snapshot messages immediately, but buffer change events until their revision is
	// complete.
	listing, fresh := at.startRevision == 0 && (f.startsWithSnapshot || !at.isInitial), true
	var events []E
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		u := Update[E]{Begins: listing && fresh, Events: m.GetEvents(), Revision: at.minRevision}
		fresh = false
		// An update may span several messages, and only the last one has a non-zero revision. An
		// empty message also completes an update, because a cluster without any writes is at
		// revision 0.
		if revision := m.GetRevision(); revision > 0 || len(m.GetEvents()) == 0 {
			u.Complete, u.Revision = true, revision
			*at = watchPosition{startRevision: revision + 1, minRevision: revision}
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
