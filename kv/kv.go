// Package kv is a key-value store for the database's own metadata. It has its own key space and
// does not interpret keys and values. A Range selects keys in the same way as in the Store service.
//
// The record of a key has its value, the revisions of its creation and of its last write, and the
// number of writes since the creation. With these, a client can detect whether a key has changed
// since it was read, or was deleted and created again.
//
// A key may be attached to a holder of package lock, which deletes the key when the holder ends.
package kv

import (
	"bytes"
	"fmt"
	"iter"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// All keys of this package lie in [prefix, prefixEnd), because '0' follows '/' in ASCII.
const (
	prefix    = "kv/"
	prefixEnd = "kv0"
)

// Range selects keys:
//
//   - without End, only Key
//   - with End "\0", all keys from Key on
//   - otherwise, the keys with Key <= key < End
//
// If Key and End are both "\0", the range has all keys. Key may be empty if End is set.
type Range struct {
	Key, End []byte
}

// Bounds converts r to the half-open interval [from, to) of keys in the replicated state.
func (r Range) Bounds() (from, to string) {
	from = prefix + string(r.Key)
	switch {
	case len(r.End) == 0:
		return from, from + "\x00"
	case bytes.Equal(r.End, []byte{0}):
		return from, prefixEnd
	}
	return from, prefix + string(r.End)
}

// Get returns the pair stored under key, or nil if the key does not exist.
func Get(v state.View, key []byte) (*Pair, error) {
	p := &Pair{Key: key}
	found, err := readRecord(v, prefix+string(key), p)
	if err != nil || !found {
		return nil, err
	}
	return p, nil
}

// readRecord decodes the record under stateKey into p, leaving p.Key unchanged. It returns false if
// there is no record.
func readRecord(v state.View, stateKey string, p *Pair) (bool, error) {
	record, ok := v.Get(stateKey)
	if !ok {
		return false, nil
	}
	if err := decodeRecord(record, p); err != nil {
		return false, fmt.Errorf("%s: %w", stateKey, err)
	}
	return true, nil
}

// Scan yields the pairs in r in key order. Iteration stops after the first error.
func Scan(v state.View, r Range) iter.Seq2[Pair, error] {
	return func(yield func(Pair, error) bool) {
		from, to := r.Bounds()
		for key, record := range v.Ascend(from, to) {
			p := Pair{Key: userKey(key)}
			err := decodeRecord(record, &p)
			if err != nil {
				err = fmt.Errorf("%s: %w", key, err)
			}
			if !yield(p, err) || err != nil {
				return
			}
		}
	}
}

// Count returns the number of keys in r.
func Count(v state.View, r Range) int64 {
	n := int64(0)
	from, to := r.Bounds()
	for range v.Ascend(from, to) {
		n++
	}
	return n
}

// HasMoreKeysThan reports whether the ranges contain more than n keys in total. It scans at most
// n+1 keys.
func HasMoreKeysThan(v state.View, n int, ranges ...Range) bool {
	for _, r := range ranges {
		for range v.Ascend(r.Bounds()) {
			if n--; n < 0 {
				return true
			}
		}
	}
	return false
}

// Options controls how much data Read and Each return.
type Options struct {
	// Limit is the maximum number of pairs. 0 means no limit.
	Limit int64
	// KeysOnly omits the values.
	KeysOnly bool
	// PageBytes is a soft limit: reading stops once the keys and values read so far reach this
	// size. 0 means no limit.
	PageBytes uint64
	// MaxBytes is the maximum size of keys and values. If the result is larger, Read returns
	// ErrTooLarge. 0 means no limit.
	MaxBytes int
}

// Read returns the pairs in r in key order. more reports whether the result was truncated. Read
// returns ErrInvalidArgument for an invalid range or a negative limit, and ErrTooLarge if
// o.MaxBytes is exceeded.
func Read(v state.View, r Range, o Options) (pairs []Pair, more bool, err error) {
	more, err = Each(v, r, o, func(p Pair) error {
		pairs = append(pairs, p)
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	return pairs, more, nil
}

// Each is like Read, but calls f for each pair. It stops if f returns an error.
func Each(v state.View, r Range, o Options, f func(Pair) error) (more bool, err error) {
	if err := r.Validate(); err != nil {
		return false, err
	}
	if o.Limit < 0 {
		return false, metasrv.InvalidArgument("limit", "is %d", o.Limit)
	}
	count, size := int64(0), 0
	for p, err := range Scan(v, r) {
		switch {
		case err != nil:
			return false, err
		case o.Limit > 0 && count == o.Limit, o.PageBytes > 0 && uint64(size) >= o.PageBytes:
			return true, nil
		}
		if o.KeysOnly {
			p.Value = nil
		}
		size += p.size()
		if o.MaxBytes > 0 && size > o.MaxBytes {
			// Don't change this message. It is stored in the replicated results of transactions, so
			// all releases must produce the same text.
			return false, metasrv.ErrTooLarge.With("the range holds more than the %d bytes that one answer can have; "+
				"read it in pages: set limit, and go on behind the last key while there is more", o.MaxBytes)
		}
		if err := f(p); err != nil {
			return false, err
		}
		count++
	}
	return false, nil
}

// DecodeChange decodes c into the old and the new pair. ok is false if c is outside the key-value
// store. before is nil if the key was created. If the key was deleted, only after.Key and
// after.ModRevision are set.
func DecodeChange(c *state.Change, revision uint64) (before, after *Pair, ok bool, err error) {
	if len(c.Key) < len(prefix) || c.Key[:len(prefix)] != prefix {
		return nil, nil, false, nil
	}
	after = &Pair{Key: userKey(c.Key), ModRevision: revision}
	if c.Value != nil {
		if err := decodeRecord(c.Value, after); err != nil {
			return nil, nil, true, fmt.Errorf("%s at revision %d: %w", c.Key, revision, err)
		}
	}
	if c.Prev != nil {
		before = &Pair{Key: after.Key}
		if err := decodeRecord(c.Prev, before); err != nil {
			return nil, nil, true, fmt.Errorf("%s before revision %d: %w", c.Key, revision, err)
		}
	}
	return before, after, true, nil
}

func userKey(key string) []byte { return []byte(key[len(prefix):]) }
