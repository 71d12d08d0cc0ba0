package moves

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// Standstill is the former name of StalledProcedure.
//
// Deprecated: Use StalledProcedure.
type Standstill = StalledProcedure

// Standstill is the former name of LongestStall.
//
// Deprecated: Use LongestStall.
func (d *Loop) Standstill(ctx context.Context, view state.View, now time.Time) (running int, longest StalledProcedure, err error) {
	return d.LongestStall(ctx, view, now)
}
