package statecheck

import "slices"

const (
	// HashInterval is the number of log entries between two recorded state hashes. It may change
	// between builds, because only members with the same build are compared.
	HashInterval = 256
	// ringCapacity is the number of hashes that a member keeps. A member that lags by fewer than
	// ringCapacity*HashInterval entries can be compared.
	ringCapacity = 128
)

// Ring is a ring buffer of recent state hashes, one for every HashInterval log entries. If the
// entry at such an index is internal to raft, the hash is taken after the next applied entry. That
// entry is the same on every member.
type Ring struct {
	// next is the index of the oldest element, which is overwritten once hashes is full.
	hashes []Hash
	next   int
}

// Hash is the hash of the state at one log index.
type Hash struct{ Index, Sum uint64 }

// Record stores the result of hash if the log indexes (from, to] include a multiple of
// HashInterval. It is called after each applied entry.
func (r *Ring) Record(from, to uint64, hash func() uint64) {
	if from/HashInterval == to/HashInterval {
		return
	}
	h := Hash{Index: to, Sum: hash()}
	if len(r.hashes) < ringCapacity {
		r.hashes = append(r.hashes, h)
		return
	}
	r.hashes[r.next] = h
	r.next = (r.next + 1) % ringCapacity
}

// Clear removes all hashes. It is called when a snapshot replaces the state.
func (r *Ring) Clear() { *r = Ring{} }

// All returns a copy of the hashes, in no particular order.
func (r *Ring) All() []Hash { return slices.Clone(r.hashes) }
