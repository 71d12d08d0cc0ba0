package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
)

// writeErrors collects the errors of the attempts to write to one region.
type writeErrors struct {
	began  time.Time
	table  metasrv.TableName
	region metasrv.RegionID
	// last is the most recent error. An error after the context is done doesn't overwrite an
	// earlier one.
	last error
	// mayBeStored means that a datanode may have stored rows without acknowledging them.
	mayBeStored bool
}

// errQueueTimeout means that a request timed out in the region's queue and was never sent.
var errQueueTimeout = errors.New("earlier writes to the region have not ended")

// add records the error of one attempt, and returns it prefixed with the node's id and address.
// refused means that the datanode rejected the route, and so stored nothing.
func (t *writeErrors) add(ctx context.Context, endpoint client.Endpoint, err error, refused bool) error {
	why := toReadableError(err)
	at := &readableError{fmt.Sprintf("node %s at %s: %s", endpoint.NodeID, endpoint.Addr,
		strings.TrimPrefix(why.Error(), fmt.Sprintf("region %s: ", t.region))), why}
	t.mayBeStored = t.mayBeStored || !refused && !wasNeverSent(err) && !wasRejectedBeforeStoring(err)
	if t.last == nil || ctx.Err() == nil {
		t.last = at
	}
	return at
}

// wasRejectedBeforeStoring reports whether a datanode refused a write before it stored anything.
func wasRejectedBeforeStoring(err error) bool {
	return isOverloaded(err) || client.IsWrongNode(err) || errorReason(err) == metasrv.ErrNoLease.Reason || errorReason(err) == metasrv.ErrTooFewInSync.Reason
}

// isOverloaded reports whether a datanode refused a write because the queue of the region is full.
func isOverloaded(err error) bool { return errorReason(err) == metasrv.ErrOverloaded.Reason }

// errorReason returns the ErrorInfo reason of a gRPC error, or "".
func errorReason(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}

// finalError returns the write's final error as a one-line message. routeErr is the route lookup
// error that stopped the retries, or nil if they timed out.
func (t *writeErrors) finalError(routeErr error) error {
	text := fmt.Sprintf("region %s of %s takes no writes: %s", t.region, t.table, t.last)
	var why error = metasrv.ErrOutcomeUnknown
	if routeErr != nil {
		why = routeErr
		text = fmt.Sprintf("%s; then %s", text, toReadableError(routeErr))
	}
	text += fmt.Sprintf(" (tried for %s)", time.Since(t.began).Round(100*time.Millisecond))
	if t.mayBeStored {
		text += ", but may have stored the rows"
	}
	return &readableError{text, errors.Join(why, t.last)}
}
