package machine

import (
	"iter"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Adoption is the former name of RestoreOptions.
//
// Deprecated: Use RestoreOptions.
type Adoption = RestoreOptions

// Adopt is the former name of Restore.
//
// Deprecated: Use Restore.
func Adopt(v *View, opts RestoreOptions) (*View, error) { return Restore(v, opts) }

// SessionsBehind is the former name of SessionsAfter.
//
// Deprecated: Use SessionsAfter.
func SessionsBehind(v state.View, id uint64) iter.Seq2[uint64, *storagepb.SessionRecord] {
	return SessionsAfter(v, id)
}

// Know is the former name of SetMaxCommandVersion.
//
// Deprecated: Use SetMaxCommandVersion.
func (m *Machine) Know(version uint32) { m.SetMaxCommandVersion(version) }

// Since is the former name of IntroducedInVersion.
//
// Deprecated: Use IntroducedInVersion.
func (m *Machine) Since(kind storagepb.CommandKind) uint32 { return m.IntroducedInVersion(kind) }

// Needs is the former name of RequiredVersion.
//
// Deprecated: Use RequiredVersion.
func (m *Machine) Needs(kind storagepb.CommandKind, payload proto.Message) uint32 {
	return m.RequiredVersion(kind, payload)
}

// Remembered is the former name of CachedResult.
//
// Deprecated: Use CachedResult.
func Remembered(v state.View, id *storagepb.CommandId) (*storagepb.Result, error) {
	return CachedResult(v, id)
}

// Removed is the former name of RemovedMember.
//
// Deprecated: Use RemovedMember.
func Removed(v Getter, id string) (*storagepb.RemovedMember, bool) { return RemovedMember(v, id) }

// Quarantined is the former name of QuarantineRecord.
//
// Deprecated: Use QuarantineRecord.
func Quarantined(v Getter) *storagepb.Quarantine { return QuarantineRecord(v) }

// Encoded is the former name of EncodeResults.
//
// Deprecated: Use EncodeResults.
func (o *Outcome) Encoded() []*storagepb.Result { return o.EncodeResults() }

// At is the former name of SumAt.
//
// Deprecated: Use SumAt.
func (h *Hasher) At(pos Position) uint64 { return h.SumAt(pos) }

// At is the former name of WithPosition.
//
// Deprecated: Use WithPosition.
func (v *View) At(pos Position) *View { return v.WithPosition(pos) }
