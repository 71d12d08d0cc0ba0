package main

import (
	"fmt"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
)

// oldStore is the state machine of release 1, which knows no data versions. Its queries and
// snapshots have not changed.
type oldStore struct {
	replicated.StateMachine
	counts map[string]int
}

func newOldStore(info datanode.ReplicaInfo) oldStore {
	s := newStore(info)
	return oldStore{s, s.counts}
}

func (s oldStore) Apply(item string, command []byte) ([]byte, error) {
	var verb string
	var count int
	if _, err := fmt.Sscan(string(command), &verb, &count); err != nil {
		return nil, err
	}
	if verb != "set" {
		return nil, fmt.Errorf("unknown command %q", verb)
	}
	s.counts[item] = count
	return nil, nil
}
