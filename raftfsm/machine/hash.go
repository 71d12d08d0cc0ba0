package machine

import (
	"math/bits"

	"github.com/cespare/xxhash/v2"
)

// The state hash combines the state's Position with the sum, modulo 2^64, of the hashes of all
// key-value pairs. Each write subtracts the old pair's hash and adds the new one. So updates take
// constant time, and the order of writes doesn't matter.
//
// The hash detects corruption and divergence between members. It is not cryptographic.

// Odd multipliers from xxhash. They make the hash order-sensitive, so that swapping a key and its
// value, or two Position fields, changes it.
const (
	hashKeyFactor   = 0x9E3779B185EBCA87
	hashValueFactor = 0xC2B2AE3D27D4EB4F
)

// pairHash hashes one key-value pair. For a cached command result it ignores the error text, which
// may differ between builds.
func pairHash(key string, value []byte) uint64 {
	if isResultKey(key) {
		value = stripErrorText(value)
	}
	return combineHashes(xxhash.Sum64String(key), xxhash.Sum64(value))
}

func combineHashes(key, value uint64) uint64 {
	return mixBits(key*hashKeyFactor ^ bits.RotateLeft64(value, 31)*hashValueFactor)
}

// mixBits makes each bit of the result depend on every bit of h. It is the last step of splitmix64.
func mixBits(h uint64) uint64 {
	h = (h ^ h>>30) * 0xBF58476D1CE4E5B9
	h = (h ^ h>>27) * 0x94D049BB133111EB
	return h ^ h>>31
}

// Hash returns a hash of v's contents and Position.
func (v *View) Hash() uint64 { return hashWithPosition(v.hashSum, v.pos) }

// Hash returns the hash of the current state.
func (m *Machine) Hash() uint64 { return hashWithPosition(m.hashSum, m.pos) }

func hashWithPosition(sum uint64, pos Position) uint64 {
	h := sum
	for _, n := range [...]uint64{pos.Index, pos.Term, pos.Revision, uint64(pos.Now)} {
		h = mixBits(h*hashKeyFactor ^ n)
	}
	return h
}

// Hasher computes a state's hash from its key-value pairs, which may be added in any order.
type Hasher struct{ sum uint64 }

// Add adds a key-value pair to the hash.
func (h *Hasher) Add(key, value []byte) {
	if isResultKey(key) {
		value = stripErrorText(value)
	}
	h.sum += combineHashes(xxhash.Sum64(key), xxhash.Sum64(value))
}

// SumAt returns the hash of a state that consists of the added pairs and has the position pos.
func (h *Hasher) SumAt(pos Position) uint64 { return hashWithPosition(h.sum, pos) }
