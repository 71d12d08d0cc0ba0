package statecheck

import "slices"

const (
	// HashInterval is the distance, in raft indexes, between two states whose hashes are kept. It
	// may differ between builds, because only members that run the same build are compared.
	HashInterval = 256
	// keptHashes is the number of hashes that a member keeps. A member that lags by fewer than
	// keptHashes*HashInterval entries can be compared.
	keptHashes = 128
)

// Ring holds the hashes of the latest states, one forevery HashInterval-th index. Some of raft's
// own entries never reach the state. If there is such an entry at the index, the next entry that
// reaches the state takes its place. It is the same entry on every member.
type Ring struct {
	// Once hashes is full, the next hash replaces the oldest one, which is at next.
	hashes []Hash
	next   int
}

// Hash is the hash of the state at an index.
type Hash struct{ Index, Sum uint64 }

// Record is called when the state has gone from one index to another. It records the hash if there
// is a multiple of HashInterval between them.
func (r *Ring) Record(from, to uint64, hash func() uint64) {
	if from/HashInterval == to/HashInterval {
		return
	}
	h := Hash{Index: to, Sum: hash()}
	if len(r.hashes) < keptHashes {
		r.hashes = append(r.hashes, h)
		return
	}
	r.hashes[r.next] = h
	r.next = (r.next + 1) % keptHashes
}

// Clear removes all hashes, because the state was replaced.
func (r *Ring) Clear() { *r = Ring{} }

// All returns a copy of the hashes, in no particular order.
func (r *Ring) All() []Hash { return slices.Clone(r.hashes) }
