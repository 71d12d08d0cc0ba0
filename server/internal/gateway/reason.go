package gateway

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/rpcspec"
)

const maxReasonBytes = 1024

// auditReason collects the values of "reason" from the body and the query, if the request has no
// field for it.
type auditReason struct{ values []string }

// attach returns a context whose calls pass the reason on to the audit log.
func (r *auditReason) attach(ctx context.Context) (context.Context, error) {
	switch {
	case len(r.values) == 0:
		return ctx, nil
	case len(r.values) > 1:
		return nil, metasrv.InvalidArgument("reason", "is given %d times", len(r.values))
	case len(r.values[0]) > maxReasonBytes:
		return nil, metasrv.InvalidArgument("reason", "has %d bytes, but can have at most %d", len(r.values[0]), maxReasonBytes)
	}
	return metadata.AppendToOutgoingContext(ctx, rpcspec.ReasonKey, r.values[0]), nil
}
