package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/gobmap"
	"github.com/metasrv/metasrv/client/datanode/replicated"
)

// store has the keys of one region. The kit locks it, and keeps it on disk.
type store map[string][]byte

// The kit ignores a misspelt optional method, but the compiler checks these lines.
var (
	_ replicated.SnapshotPreparer = store{}
	_ replicated.Hasher           = store{}
	_ replicated.Splitter         = store{}
)

func newStore(datanode.ReplicaInfo) store { return store{} }

// Apply sets a key. An empty value deletes it.
func (s store) Apply(key string, value []byte) ([]byte, error) {
	if len(value) == 0 {
		delete(s, key)
	} else {
		s[key] = value
	}
	return nil, nil
}

func (s store) Query(key string, _ []byte) ([]byte, error) { return s[key], nil }

func (s store) Snapshot(w io.Writer) error { return gobmap.Encode(w, s) }

func (s store) Restore(r io.Reader) error { return gobmap.Decode(r, s) }

// PrepareSnapshot is optional. With it, a checkpoint on shared storage copies no values.
func (s store) PrepareSnapshot() func(io.Writer) error { return maps.Clone(s).Snapshot }

// Hash is optional. With it, metactl region verify can compare the replicas.
func (s store) Hash() ([]byte, error) {
	sum := sha256.New()
	for _, key := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintf(sum, "%q%q", key, s[key])
	}
	return sum.Sum(nil), nil
}

// CopyKeys is optional. With it, regions can be split and merged.
func (s store) CopyKeys(from replicated.StateMachine, keep func(key string) bool) error {
	for key, value := range from.(store) {
		if keep(key) {
			s[key] = value
		}
	}
	return nil
}
