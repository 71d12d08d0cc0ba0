package machine

import (
	"math/bits"

	"github.com/cespare/xxhash/v2"
)

// The hash of a state combines its position with the sum, modulo 2^64, of the hashes of its pairs.
// A command subtracts the hashes of the old pairs and adds the hashes of the new ones. So the cost
// of the hash doesn't depend on the size of the state, and the order of the writes doesn't matter.
//
// The hash finds damage, and members with different states. It isn't safe against somebody who
// constructs collisions.

// These are odd constants of xxhash. They distinguish keys from values, and the numbers of a
// position from each other.
const (
	hashKeyFactor   = 0x9E3779B185EBCA87
	hashValueFactor = 0xC2B2AE3D27D4EB4F
)

// pairHash returns the hash of one pair. It ignores the message of a refusal, because members of
// different builds may have different messages.
func pairHash(key string, value []byte) uint64 {
	if isResult(key) {
		value = withoutMessage(value)
	}
	return mixPair(xxhash.Sum64String(key), xxhash.Sum64(value))
}

func mixPair(key, value uint64) uint64 {
	return mix(key*hashKeyFactor ^ bits.RotateLeft64(value, 31)*hashValueFactor)
}

// mix makes each bit of the result depend on every bit of h. It is the last step of splitmix64.
func mix(h uint64) uint64 {
	h = (h ^ h>>30) * 0xBF58476D1CE4E5B9
	h = (h ^ h>>27) * 0x94D049BB133111EB
	return h ^ h>>31
}

// Hash returns the hash of the state, with its position.
func (v *View) Hash() uint64 { return hashAt(v.sum, v.pos) }

// Hash returns the hash of the current state.
func (m *Machine) Hash() uint64 { return hashAt(m.sum, m.pos) }

func hashAt(sum uint64, pos Position) uint64 {
	h := sum
	for _, n := range [...]uint64{pos.Index, pos.Term, pos.Revision, uint64(pos.Now)} {
		h = mix(h*hashKeyFactor ^ n)
	}
	return h
}

// Hasher computes the hash of a state from its pairs, in any order.
type Hasher struct{ sum uint64 }

// Add adds a pair.
func (h *Hasher) Add(key, value []byte) {
	if isResult(key) {
		value = withoutMessage(value)
	}
	h.sum += mixPair(xxhash.Sum64(key), xxhash.Sum64(value))
}

// At returns the hash of the state with the added pairs at a position.
func (h *Hasher) At(pos Position) uint64 { return hashAt(h.sum, pos) }
