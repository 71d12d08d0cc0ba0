package logstore

import (
	"bytes"
	"encoding/binary"

	"github.com/hashicorp/raft"
)

// Call describes one disk operation of the log store, for test hooks.
type Call struct {
	Kind CallKind
	// Entries are the entries to write.
	Entries []*raft.Log
	// First and Last are the first and the last index to drop.
	First, Last uint64
	// Term is the term to write.
	Term uint64
}

// CallKind is the kind of a Call.
type CallKind int

// The values of CallKind. If one write contains several types of entries, the kind listed first
// takes precedence.
const (
	WriteConfiguration CallKind = iota
	WriteNoop
	WriteCommand
	WriteTerm
	WriteVote
	DropEntries
	ReadEntry
)

// hookedDB is a DB that runs its operations through a test hook.
type hookedDB struct {
	DB
	hook func(call Call, do func() error) error
}

// Hook returns a value for Config.Wrap that runs each log operation through the given function.
// Tests use it to simulate disks.
func Hook(disk func(call Call, do func() error) error) func(DB) DB {
	return func(db DB) DB { return hookedDB{db, disk} }
}

func (l hookedDB) GetLog(index uint64, log *raft.Log) error {
	return l.hook(Call{Kind: ReadEntry}, func() error { return l.DB.GetLog(index, log) })
}

func (l hookedDB) StoreLogs(logs []*raft.Log) error {
	call := WriteCommand
	for _, log := range logs {
		switch log.Type {
		case raft.LogConfiguration:
			call = WriteConfiguration
		case raft.LogNoop:
			call = min(call, WriteNoop)
		}
	}
	return l.hook(Call{Kind: call, Entries: logs}, func() error { return l.DB.StoreLogs(logs) })
}

func (l hookedDB) DeleteRange(first, last uint64) error {
	return l.hook(Call{Kind: DropEntries, First: first, Last: last}, func() error { return l.DB.DeleteRange(first, last) })
}

func (l hookedDB) Set(key, value []byte) error {
	call := Call{Kind: WriteVote}
	if bytes.Equal(key, KeyCurrentTerm) {
		call.Kind, call.Term = WriteTerm, binary.BigEndian.Uint64(value) // the term is the first 8 bytes, before the checksum
	}
	return l.hook(call, func() error { return l.DB.Set(key, value) })
}
