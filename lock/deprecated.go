package lock

import (
	"iter"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ExpiredHolders returns holders that were not renewed within their time to live.
//
// Deprecated: Use Renewals.Expire.
func ExpiredHolders(v state.View, since, now state.LeaderTime) []*storagepb.HolderUse {
	return new(Renewals).Expire(v, since, now)
}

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
func PlaceOf(v state.View, kind storagepb.ClaimKind, name []byte, holder uint64) (Position, error) {
	return PositionOf(v, kind, name, holder)
}

// CheckRoom is the former name of CheckCapacity.
//
// Deprecated: Use CheckCapacity.
func CheckRoom(v state.View, kind storagepb.ClaimKind, name []byte, holder uint64, value []byte) error {
	return CheckCapacity(v, kind, name, holder, value)
}

// AnyUnheard is the former name of AnyNotRenewed.
//
// Deprecated: Use AnyNotRenewed.
func AnyUnheard(v state.View, kind storagepb.ClaimKind, name []byte, since state.LeaderTime) bool {
	return AnyNotRenewed(v, kind, name, since)
}

// AllBehind is the former name of QueuesAfter.
//
// Deprecated: Use QueuesAfter.
func AllBehind(v state.View, kind storagepb.ClaimKind, prefix, name []byte) iter.Seq2[NamedQueue, error] {
	return QueuesAfter(v, kind, prefix, name)
}

// All returns the names with a prefix and their claims. kind selects locks or elections.
//
// Deprecated: Use QueuesAfter.
func All(v state.View, kind storagepb.ClaimKind, prefix []byte) iter.Seq2[NamedQueue, error] {
	return QueuesAfter(v, kind, prefix, nil)
}

// Refused is the former name of RenewInMemory.
//
// Deprecated: Use RenewInMemory.
func (r *Renewals) Refused(v state.View, holder uint64, now state.LeaderTime) bool {
	return r.RenewInMemory(v, holder, now)
}

// SameFirst is the former name of IsOwnerUnchanged.
//
// Deprecated: Use IsOwnerUnchanged.
func SameFirst(c *state.Change) bool { return IsOwnerUnchanged(c) }

// Named is the former name of NamedQueue.
//
// Deprecated: Use NamedQueue.
type Named = NamedQueue
