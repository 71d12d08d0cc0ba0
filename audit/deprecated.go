package audit

import (
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Adopt is the former name of RestoreHook.
//
// Deprecated: Use RestoreHook.
func Adopt(tx state.Tx) error {
	return RestoreHook(tx)
}

// Place is the former name of Position.
//
// Deprecated: Use Position.
type Place = Position

// PlaceOf is the former name of PositionOf.
//
// Deprecated: Use PositionOf.
func PlaceOf(c *metasrvpb.AuditedCall) Position {
	return PositionOf(c)
}
