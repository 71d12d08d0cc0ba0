package registrations

import (
	"context"

	"github.com/metasrv/metasrv/scheduler/control"
)

// Forget is the former name of UnregisterStaleNodes.
//
// Deprecated: Use UnregisterStaleNodes.
func Forget(ctx context.Context, t *control.Term) { UnregisterStaleNodes(ctx, t) }
