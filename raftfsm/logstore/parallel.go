package logstore

import (
	"errors"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/broken"
)

// A metasrv leader writes an entry to its own log while the others write it to theirs (Ongaro,
// "Consensus: Bridging Theory and Practice", 10.2.1). Raft sends an entry, and counts it as written
// here, once StoreLogs has returned. So StoreLogs returns at once for the leader's commands and
// membership changes. Steps that need the entry on this disk wait for the write:
//
//   - executing the entry, and so every response to its proposer: see AwaitDurable;
//   - telling others how far the log is committed: see Durable;
//   - every later write, such as a term or a vote. So the entries of a metasrv leader are on its
//     disk before it sends messages in another term.
//
// The no-op at the beginning of a term is written before StoreLogs returns. It commits the entries
// of earlier terms, which are executed once they are on the disk themselves.
//
// A disk may refuse an entry although it seems to have space, for example because of a quota. Raft
// then steps down, and the write is retried until it succeeds. Only in this case are a term and a
// vote stored before the entry, because the member must hear the next metasrv leader. This is safe.
// Raft decides the vote by the log in memory. The next metasrv leader commits nothing before
// entries of its own term are on a majority of disks. On this member, those entries are written
// after the refused one.
//
// A membership change is always written this way, even without free space. Raft v1.7.3 does not
// notice that its entry was refused (appendConfigurationEntry). It would act on the change in a
// later term although no log has the entry.

// parallelMinFreeBytes is the free space in bytes that parallel writes need. It is more than the
// member writes between two measurements of the free space.
const parallelMinFreeBytes = 256 << 20

// parallelWrite is a write that raft does not wait for. There is at most one at a time.
type parallelWrite struct {
	// entries are the entries to write, and first is the index of the first one.
	entries []*raft.Log
	first   uint64
	// refused is closed if the disk has no space for the entries.
	refused chan struct{}
	// done is closed when the write has ended. Then err is its result.
	done chan struct{}
	err  error
}

func (w *parallelWrite) last() uint64 { return w.first + uint64(len(w.entries)) - 1 }

// mayStoreInParallel reports whether raft may go on before the entries are on the disk.
func (s *Store) mayStoreInParallel(logs []*raft.Log) bool {
	return s.IsLeading() && !s.parallelDisabled.Load() && s.disk.Has(parallelMinFreeBytes) &&
		!slices.ContainsFunc(logs, func(log *raft.Log) bool { return log.Type != raft.LogCommand })
}

// changesMembers reports whether a metasrv leader stores a membership change. Raft always writes
// such an entry alone.
func (s *Store) changesMembers(logs []*raft.Log) bool {
	return s.IsLeading() && logs[0].Type == raft.LogConfiguration && !broken.Has("configuration")
}

// IsLeading reports whether raft stores entries as the metasrv leader.
func (s *Store) IsLeading() bool {
	leads := s.leads.Load()
	return leads != nil && (*leads)()
}

// storeInParallel begins to append entries. If an earlier write was refused and waits for space,
// the new entries follow it.
func (s *Store) storeInParallel(logs []*raft.Log) {
	own := withChecksums(logs)
	w := &parallelWrite{entries: own, first: logs[0].Index, refused: make(chan struct{}), done: make(chan struct{})}
	before := s.parallel.Load()
	if before != nil {
		w.entries, w.first = slices.Concat(before.entries, own), before.first
	}
	s.parallel.Store(w)
	refused := sync.OnceFunc(func() {
		s.parallelDisabled.Store(true)
		close(w.refused)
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
		w.err = s.writeOrWaitSized("a write", writeTimeout(own), func() error {
			err := s.append(own)
			if disk.IsFull(err) {
				refused()
			}
			return err
		})
		if w.err == nil {
			s.parallel.CompareAndSwap(w, nil)
		}
	}()
}

// IsWriting reports whether raft counts entries as written that are not on the disk yet.
func (s *Store) IsWriting() bool { return s.parallel.Load() != nil }

// Refusals returns a channel that receives a value when the disk refuses a parallel write.
func (s *Store) Refusals() <-chan struct{} { return s.stepDown }

// IsRefused reports whether a parallel write waits for disk space.
func (s *Store) IsRefused() bool {
	w := s.parallel.Load()
	if w == nil {
		return false
	}
	select {
	case <-w.refused:
		return true
	default:
		return false
	}
}

// getUnwritten returns an entry that is not on the disk yet. It returns false for other entries.
// Raft reads the entry to send it to other members. If that read waited for the disk, a deposed
// leader would go on sending heartbeats.
func (s *Store) getUnwritten(index uint64, log *raft.Log) bool {
	w := s.parallel.Load()
	if w == nil || index < w.first || index > w.last() {
		return false
	}
	*log = *w.entries[index-w.first]
	log.Extensions = nil // the checksum
	return true
}

// Durable returns index, or the index of the last entry on the disk if that is lower.
func (s *Store) Durable(index uint64) uint64 {
	if w := s.parallel.Load(); w != nil && index >= w.first {
		return w.first - 1
	}
	return index
}

// AwaitDurable waits until an entry that raft has stored is on the disk. After an error, this
// process can't know whether the entry is there.
func (s *Store) AwaitDurable(index uint64) error {
	w := s.parallel.Load()
	if w == nil || index < w.first {
		return nil
	}
	<-w.done
	return w.err
}

// awaitPendingWrite waits until the next write may begin. It returns ErrDiskFull if the previous
// write waits for space.
func (s *Store) awaitPendingWrite() error {
	w := s.parallel.Load()
	if w == nil {
		return nil
	}
	select {
	case <-w.done:
		return w.err
	case <-w.refused:
	}
	select {
	case <-w.done: // it has found space meanwhile
		return w.err
	default:
		return s.disk.FullError()
	}
}

// awaitBeforeDrop is like awaitPendingWrite, for a call that drops entries up to last. It need not
// wait if these entries are all on the disk. After an install, it waits until the previous write
// has found space, because raft goes on even if the log was not emptied.
func (s *Store) awaitBeforeDrop(last uint64) error {
	switch {
	case s.Durable(last+1) == last+1: // the entries are on the disk
		return nil
	case s.reset.Load():
		return s.AwaitDurable(last + 1)
	}
	return s.awaitPendingWrite()
}

// awaitBeforeSet is like awaitPendingWrite, for a value of raft. Values are stored even while
// entries wait for space.
func (s *Store) awaitBeforeSet() error {
	if err := s.awaitPendingWrite(); !errors.Is(err, metasrv.ErrDiskFull) {
		return err
	}
	return nil
}
