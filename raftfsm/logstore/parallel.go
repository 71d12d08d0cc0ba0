package logstore

import (
	"errors"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// A metasrv leader writes an entry to its own log in parallel with replicating it (Ongaro,
// "Consensus: Bridging Theory and Practice", 10.2.1). Raft only replicates an entry after StoreLogs
// has returned. So for the leader's commands and membership changes, StoreLogs returns immediately
// and writes in the background. These steps wait for the write:
//
//   - applying the entry, and so responding to its proposer: see AwaitDurable;
//   - sending the commit index to other members: see CapToDurable;
//   - every later write, such as a term or a vote. So a leader's entries are durable before it
//     sends messages in another term.
//
// The no-op at the start of a term is written synchronously. It commits the entries of earlier
// terms, which are applied once they are durable themselves.
//
// A background write can fail for lack of space despite the free space check, for example because
// of a quota. Raft then steps down, and the write is retried until it succeeds. Only in this case
// may a term or a vote overtake the entry, so that the member can follow the next leader. This is
// safe for two reasons. Raft bases its vote on the log in memory. And the next leader commits
// nothing until a quorum stores an entry of its term, which this member writes after the blocked
// entry.
//
// A membership change is always written in the background, even on a full disk. Raft v1.7.3 ignores
// a failed write of such an entry (appendConfigurationEntry), and would later act on a change that
// is in no log.

// minFreeBytesForParallelWrite is the free disk space that the leader needs to write entries in
// parallel with replicating them. Such a write should never find the disk full, so the value
// exceeds what can be written between two measurements.
const minFreeBytesForParallelWrite = 256 << 20

// parallelWrite is a background write of the leader's entries, which runs in parallel with their
// replication. There is at most one at a time.
type parallelWrite struct {
	// entries are the entries to write, and first is the index of the first one.
	entries []*raft.Log
	first   uint64
	// diskFull is closed if the disk has no space for the entries.
	diskFull chan struct{}
	// done is closed when the write has finished and err is set.
	done chan struct{}
	err  error
}

func (w *parallelWrite) lastIndex() uint64 { return w.first + uint64(len(w.entries)) - 1 }

// mayStoreInParallel reports whether StoreLogs may return before logs are durable.
func (s *Store) mayStoreInParallel(logs []*raft.Log) bool {
	return s.IsLeading() && !s.parallelDisabled.Load() && s.disk.HasFreeBytes(minFreeBytesForParallelWrite) &&
		!slices.ContainsFunc(logs, func(log *raft.Log) bool { return log.Type != raft.LogCommand })
}

// isLeaderConfigChange reports whether this member is the leader and the given entries are a
// membership change. Checking the first entry is enough, because raft never batches membership
// changes.
func (s *Store) isLeaderConfigChange(logs []*raft.Log) bool {
	return s.IsLeading() && logs[0].Type == raft.LogConfiguration
}

// IsLeading reports whether this member is the raft leader.
func (s *Store) IsLeading() bool {
	leads := s.isLeader.Load()
	return leads != nil && (*leads)()
}

// storeInParallel starts appending logs in the background. If an earlier write is still waiting for
// disk space, logs are queued behind it.
func (s *Store) storeInParallel(logs []*raft.Log) {
	own := withChecksums(logs)
	w := &parallelWrite{entries: own, first: logs[0].Index, diskFull: make(chan struct{}), done: make(chan struct{})}
	before := s.pendingWrite.Load()
	if before != nil {
		w.entries, w.first = slices.Concat(before.entries, own), before.first
	}
	s.pendingWrite.Store(w)
	refused := sync.OnceFunc(func() {
		s.parallelDisabled.Store(true)
		close(w.diskFull)
		select {
		case s.stepDown <- struct{}{}:
		default: // the previous signal was not received yet
		}
	})
	go func() {
		defer close(w.done)
		if before != nil {
			refused()
			<-before.done
			if w.err = before.err; w.err != nil {
				return
			}
		}
		w.err = s.writeLargeRetryingIfFull("a write", extraWriteTimeout(own), func() error {
			err := s.append(own)
			if disk.IsFull(err) {
				refused()
			}
			return err
		})
		if w.err == nil {
			s.pendingWrite.CompareAndSwap(w, nil)
		}
	}()
}

// IsWriting reports whether a background write is pending: StoreLogs has returned, but its entries
// are not durable yet.
func (s *Store) IsWriting() bool { return s.pendingWrite.Load() != nil }

// DiskFullEvents returns a channel that is signalled when a background write of entries fails for
// lack of space.
func (s *Store) DiskFullEvents() <-chan struct{} { return s.stepDown }

// IsWaitingForDiskSpace reports whether a background write of entries is waiting for disk space.
func (s *Store) IsWaitingForDiskSpace() bool {
	w := s.pendingWrite.Load()
	if w == nil {
		return false
	}
	select {
	case <-w.diskFull:
		return true
	default:
		return false
	}
}

// getPendingEntry copies the entry at index from the pending background write into log, and reports
// whether it was found. This keeps raft's replication goroutine from blocking on the disk. That
// matters because a deposed leader sends heartbeats until the goroutine exits.
func (s *Store) getPendingEntry(index uint64, log *raft.Log) bool {
	w := s.pendingWrite.Load()
	if w == nil || index < w.first || index > w.lastIndex() {
		return false
	}
	*log = *w.entries[index-w.first]
	log.Extensions = nil // strip the checksum
	return true
}

// CapToDurable returns index, capped at the last entry that is on disk.
func (s *Store) CapToDurable(index uint64) uint64 {
	if w := s.pendingWrite.Load(); w != nil && index >= w.first {
		return w.first - 1
	}
	return index
}

// AwaitDurable waits until the entry at index is on disk. After an error, it is unknown whether the
// entry was written.
func (s *Store) AwaitDurable(index uint64) error {
	w := s.pendingWrite.Load()
	if w == nil || index < w.first {
		return nil
	}
	<-w.done
	return w.err
}

// awaitPendingWrite waits for the pending background write, if any. It returns ErrDiskFull if that
// write is waiting for disk space.
func (s *Store) awaitPendingWrite() error {
	w := s.pendingWrite.Load()
	if w == nil {
		return nil
	}
	select {
	case <-w.done:
		return w.err
	case <-w.diskFull:
	}
	select {
	case <-w.done: // the write has finished meanwhile
		return w.err
	default:
		return s.disk.FullError()
	}
}

// awaitWriteBeforeDelete waits until the entries up to index last are on disk, so that they can be
// deleted. On a full disk it normally returns ErrDiskFull. After a snapshot install it waits for
// space, because raft would ignore the error and keep the old log.
func (s *Store) awaitWriteBeforeDelete(last uint64) error {
	switch {
	case s.CapToDurable(last+1) == last+1: // the entries are on the disk
		return nil
	case s.resetExpected.Load():
		return s.AwaitDurable(last + 1)
	}
	return s.awaitPendingWrite()
}

// awaitWriteBeforeStableSet waits for the pending background write before a term or vote is stored.
// It ignores ErrDiskFull, because terms and votes may overtake entries that wait for disk space.
func (s *Store) awaitWriteBeforeStableSet() error {
	if err := s.awaitPendingWrite(); !errors.Is(err, metasrv.ErrDiskFull) {
		return err
	}
	return nil
}
