package logstore

import (
	"errors"
	"runtime"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
)

// RaftLog wraps a Store to hide fatal I/O errors from raft, which would panic or violate its
// guarantees. On such an error, RaftLog exits the calling goroutine with runtime.Goexit. That is
// safe: the Store has already reported the failure, and raft's deferred calls give up the
// leadership.
type RaftLog struct{ *Store }

// ForRaft wraps s for use by raft.
func ForRaft(s *Store) RaftLog { return RaftLog{s} }

// exitIfFatal returns err if raft can handle it. Otherwise it exits the calling goroutine.
func (l RaftLog) exitIfFatal(err error) error {
	if l.bootstrapping.Load() || err == nil || isBenignError(err) || errors.Is(err, metasrv.ErrDiskFull) || errors.Is(err, errDeleteRefused) {
		return err
	}
	runtime.Goexit()
	return err
}

// FirstIndex implements raft.LogStore.
func (l RaftLog) FirstIndex() (uint64, error) {
	index, err := l.Store.FirstIndex()
	return index, l.exitIfFatal(err)
}

// LastIndex implements raft.LogStore.
func (l RaftLog) LastIndex() (uint64, error) {
	index, err := l.Store.LastIndex()
	return index, l.exitIfFatal(err)
}

// GetLog implements raft.LogStore.
func (l RaftLog) GetLog(index uint64, log *raft.Log) error {
	return l.exitIfFatal(l.Store.GetLog(index, log))
}

// StoreLogs implements raft.LogStore.
func (l RaftLog) StoreLogs(logs []*raft.Log) error { return l.exitIfFatal(l.Store.StoreLogs(logs)) }

// StoreLog implements raft.LogStore.
func (l RaftLog) StoreLog(log *raft.Log) error { return l.exitIfFatal(l.Store.StoreLog(log)) }

// DeleteRange implements raft.LogStore.
func (l RaftLog) DeleteRange(first, last uint64) error {
	return l.exitIfFatal(l.Store.DeleteRange(first, last))
}

// Set implements raft.StableStore.
func (l RaftLog) Set(key, value []byte) error { return l.exitIfFatal(l.Store.Set(key, value)) }

// SetUint64 implements raft.StableStore.
func (l RaftLog) SetUint64(key []byte, value uint64) error {
	return l.exitIfFatal(l.Store.SetUint64(key, value))
}

// Get implements raft.StableStore.
func (l RaftLog) Get(key []byte) ([]byte, error) {
	value, err := l.Store.Get(key)
	return value, l.exitIfFatal(err)
}

// GetUint64 implements raft.StableStore.
func (l RaftLog) GetUint64(key []byte) (uint64, error) {
	value, err := l.Store.GetUint64(key)
	return value, l.exitIfFatal(err)
}
