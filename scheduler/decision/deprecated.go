package decision

import (
	"iter"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// AnyOpen reports whether any decision has no outcome yet.
//
// Deprecated: Use OpenDecisions.
func AnyOpen(v state.View) bool {
	for range v.Ascend(openPrefix, openPrefixEnd) {
		return true
	}
	return false
}

// Adopt is another name for RestoreHook.
//
// Deprecated: Use RestoreHook.
func Adopt(tx state.Tx) error { return RestoreHook(tx) }

// KeptEnded is the former name of MaxRetainedRecords.
//
// Deprecated: Use MaxRetainedRecords.
const KeptEnded = MaxRetainedRecords

// KeptBytes is the former name of MaxRetainedBytes.
//
// Deprecated: Use MaxRetainedBytes.
const KeptBytes = MaxRetainedBytes

// Begin is the former name of MarkRunning.
//
// Deprecated: Use MarkRunning.
func Begin(tx state.Tx, r *storagepb.ProcedureRecord) error { return MarkRunning(tx, r) }

// End is the former name of RecordOutcome.
//
// Deprecated: Use RecordOutcome.
func End(tx state.Tx, r *storagepb.ProcedureRecord) error { return RecordOutcome(tx, r) }

// Open is the former name of OpenDecisions.
//
// Deprecated: Use OpenDecisions.
func Open(v state.View) iter.Seq2[*metasrvpb.Decision, error] { return OpenDecisions(v) }

// OpensIn is the former name of TimeUntilNextWindow.
//
// Deprecated: Use TimeUntilNextWindow.
func (s Settings) OpensIn(now time.Time) time.Duration { return s.TimeUntilNextWindow(now) }

// AddNodeAhead is the former name of AddNodeHorizon.
//
// Deprecated: Use AddNodeHorizon.
func (s Settings) AddNodeAhead() time.Duration { return s.AddNodeHorizon() }

// RemoveNodePast is the former name of RemoveNodeLookback.
//
// Deprecated: Use RemoveNodeLookback.
func (s Settings) RemoveNodePast() time.Duration { return s.RemoveNodeLookback() }

// MoveRest is the former name of MoveCooldown.
//
// Deprecated: Use MoveCooldown.
func (s Settings) MoveRest() time.Duration { return s.MoveCooldown() }

// LeaderRest is the former name of LeaderCooldown.
//
// Deprecated: Use LeaderCooldown.
func (s Settings) LeaderRest() time.Duration { return s.LeaderCooldown() }

// AddNodeRest is the former name of AddNodeCooldown.
//
// Deprecated: Use AddNodeCooldown.
func (s Settings) AddNodeRest() time.Duration { return s.AddNodeCooldown() }

// RemoveNodeRest is the former name of RemoveNodeCooldown.
//
// Deprecated: Use RemoveNodeCooldown.
func (s Settings) RemoveNodeRest() time.Duration { return s.RemoveNodeCooldown() }

// MaxRest is the former name of MaxCooldown.
//
// Deprecated: Use MaxCooldown.
const MaxRest = MaxCooldown

// DefaultMoveRest is the former name of DefaultMoveCooldown.
//
// Deprecated: Use DefaultMoveCooldown.
const DefaultMoveRest = DefaultMoveCooldown

// DefaultLeaderRest is the former name of DefaultLeaderCooldown.
//
// Deprecated: Use DefaultLeaderCooldown.
const DefaultLeaderRest = DefaultLeaderCooldown

// DefaultAddNodeRest is the former name of DefaultAddNodeCooldown.
//
// Deprecated: Use DefaultAddNodeCooldown.
const DefaultAddNodeRest = DefaultAddNodeCooldown

// DefaultRemoveNodeRest is the former name of DefaultRemoveNodeCooldown.
//
// Deprecated: Use DefaultRemoveNodeCooldown.
const DefaultRemoveNodeRest = DefaultRemoveNodeCooldown
