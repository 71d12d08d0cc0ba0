package statecheck

import "slices"

const (
	// HashInterval is the number of log entries between two recorded state hashes. It may change
	// between builds, because only members with the same build are compared.
	HashInterval = 256
	// hashHistoryCapacity is the number of hashes that a member keeps. A member that lags by fewer
	// than hashHistoryCapacity*HashInterval entries can be compared.
	hashHistoryCapacity = 128
)

// HashHistory is a ring buffer of recent state hashes, taken at each log index that is a multiple
// of HashInterval. Raft's no-op entries are never applied, so for a no-op the hash is taken at the
// next applied entry. All members therefore record hashes at the same indexes.
type HashHistory struct {
	// next is the index of the oldest element, which is overwritten once hashes is full.
	hashes []Hash
	next   int
}

// Hash is the hash of the state at one log index.
type Hash struct{ Index, Sum uint64 }

// Record calls hash and stores the result if the applied index has just reached or passed a
// multiple of HashInterval. from and to are the applied index before and after the latest entry.
func (r *HashHistory) Record(from, to uint64, hash func() uint64) {
	if from/HashInterval == to/HashInterval {
		return
	}
	h := Hash{Index: to, Sum: hash()}
	if len(r.hashes) < hashHistoryCapacity {
		r.hashes = append(r.hashes, h)
		return
	}
	r.hashes[r.next] = h
	r.next = (r.next + 1) % hashHistoryCapacity
}

// Clear removes all hashes. It is called when a snapshot replaces the state.
func (r *HashHistory) Clear() { *r = HashHistory{} }

// All returns a copy of the hashes, in no particular order.
func (r *HashHistory) All() []Hash { return slices.Clone(r.hashes) }
