package groups

import (
	"context"

	"github.com/metasrv/metasrv/scheduler/control"
)

// Follow is the former name of SyncRegionLeaders.
//
// Deprecated: Use SyncRegionLeaders.
func Follow(ctx context.Context, t *control.Term) { SyncRegionLeaders(ctx, t) }
