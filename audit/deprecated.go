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

// Since is the former name of MinCommandVersion.
//
// Deprecated: Use MinCommandVersion.
const Since = MinCommandVersion

// KeptOfPeople is the former name of MaxOperatorCalls.
//
// Deprecated: Use MaxOperatorCalls.
const KeptOfPeople = MaxOperatorCalls

// KeptOfNodes is the former name of MaxNodeCalls.
//
// Deprecated: Use MaxNodeCalls.
const KeptOfNodes = MaxNodeCalls

// KeptRefused is the former name of MaxDeniedCalls.
//
// Deprecated: Use MaxDeniedCalls.
const KeptRefused = MaxDeniedCalls

// OfPeople is the former name of ClassOperator.
//
// Deprecated: Use ClassOperator.
const OfPeople = ClassOperator

// OfNodes is the former name of ClassNode.
//
// Deprecated: Use ClassNode.
const OfNodes = ClassNode
