package main

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"io"

	"github.com/lni/dragonboat/v4/statemachine"
)

// store is the state machine of one shard.
type store map[string][]byte

func newStore(_, _ uint64) statemachine.IStateMachine { return store{} }

// encodePut returns a command: the length of the key, the key and the value.
func encodePut(key string, value []byte) []byte {
	command := make([]byte, 0, binary.MaxVarintLen64+len(key)+len(value))
	command = binary.AppendUvarint(command, uint64(len(key)))
	command = append(command, key...)
	return append(command, value...)
}

func (s store) Update(entry statemachine.Entry) (statemachine.Result, error) {
	keyBytes, start := binary.Uvarint(entry.Cmd)
	pair := entry.Cmd[start:]
	s[string(pair[:keyBytes])] = bytes.Clone(pair[keyBytes:]) // dragonboat owns the command
	return statemachine.Result{}, nil
}

func (s store) Lookup(any) (any, error) { return nil, statemachine.ErrNotImplemented }

func (s store) SaveSnapshot(w io.Writer, _ statemachine.ISnapshotFileCollection, _ <-chan struct{}) error {
	return gob.NewEncoder(w).Encode(s)
}

func (s store) RecoverFromSnapshot(r io.Reader, _ []statemachine.SnapshotFile, _ <-chan struct{}) error {
	return gob.NewDecoder(r).Decode(&s)
}

func (s store) Close() error { return nil }
