package kv

import "github.com/metasrv/metasrv/raftfsm/state"

// Changed is the former name of DecodeChange.
//
// Deprecated: Use DecodeChange.
func Changed(c *state.Change, revision uint64) (before, after *Pair, ok bool, err error) {
	return DecodeChange(c, revision)
}

// HaveMore is the former name of HasMoreKeysThan.
//
// Deprecated: Use HasMoreKeysThan.
func HaveMore(v state.View, n int, ranges ...Range) bool { return HasMoreKeysThan(v, n, ranges...) }
