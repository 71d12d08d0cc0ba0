package client

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv/internal/rpcspec"
)

// WithReason returns a context whose calls give a reason for their audit records and events. Every
// role may read events. A reason in the request itself takes precedence.
func WithReason(ctx context.Context, reason string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, rpcspec.ReasonKey, reason)
}
