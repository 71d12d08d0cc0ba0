package raftfsm

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// Raft keeps the commit index only in memory, and the checkpoint may be 40 seconds old. So a
// restarted member would not know that its latest entries are committed. The file "committed"
// therefore records the index and term of committed entries, for the checks in commit_guard.go. The
// file is never synced: entries stay committed forever, so a stale or missing file only weakens the
// checks.

const (
	// maxCommittedPositions is the maximum length of a committedList, which holds up to two entries
	// per term.
	maxCommittedPositions = 64
	// committedFileWriteInterval is the minimum time between two writes of the file "committed".
	committedFileWriteInterval = 5 * time.Millisecond
	// committedFileBytes is the size of the file "committed": the data folder's nonce, the (index,
	// term) pairs, and a checksum.
	committedFileBytes = 8 + 16*maxCommittedPositions + 4
)

// logPosition identifies a log entry by its index and term.
type logPosition struct{ index, term uint64 }

// contradicts reports whether p and q can't belong to the same log, given that terms never decrease
// along a log.
func (p logPosition) contradicts(q logPosition) bool {
	return p.index <= q.index && p.term > q.term || q.index <= p.index && q.term > p.term
}

// committedList holds the first and last committed entry of each recent term, in log order. It is
// immutable.
type committedList []logPosition

// withPosition returns a copy of l that ends with p. It returns l if p is not after the last entry.
func (l committedList) withPosition(p logPosition) committedList {
	if p.index <= l.last().index {
		return l
	}
	if n := len(l); n >= 2 && l[n-2].term == p.term {
		l = l[:n-1]
	}
	return append(slices.Clone(l[max(0, len(l)+1-maxCommittedPositions):]), p)
}

func (l committedList) last() logPosition {
	if len(l) == 0 {
		return logPosition{}
	}
	return l[len(l)-1]
}

func (l committedList) encode(nonce uint64) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, committedFileBytes), nonce)
	for _, p := range l {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, p.index), p.term)
	}
	b = b[:committedFileBytes-4]
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// decodeCommittedList parses b, the content of the file "committed". It returns nil if b is
// damaged, or was not written for the data folder that nonce identifies.
func decodeCommittedList(b []byte, nonce uint64) (l committedList) {
	if len(b) != committedFileBytes || binary.BigEndian.Uint64(b) != nonce ||
		crc32.ChecksumIEEE(b[:committedFileBytes-4]) != binary.BigEndian.Uint32(b[committedFileBytes-4:]) {
		return nil
	}
	for p := range slices.Chunk(b[8:committedFileBytes-4], 16) {
		l = l.withPosition(logPosition{binary.BigEndian.Uint64(p), binary.BigEndian.Uint64(p[8:])})
	}
	return l
}

func (cg *commitGuard) committedFilePath() string {
	return filepath.Join(cg.dataDir, committedFileName)
}

// loadCommittedFile reads the file "committed". It must be called before raft starts.
func (cg *commitGuard) loadCommittedFile() {
	content, _ := os.ReadFile(cg.committedFilePath()) // earlier releases don't write the file
	list := decodeCommittedList(content, cg.file.Nonce)
	cg.positions.Store(&list)
	cg.snapshotIndex.Store(cg.applied.Index())
}

// committedAndAppliedPositions returns the recorded committed entries and the last applied entry.
func (cg *commitGuard) committedAndAppliedPositions() (committedList, logPosition) {
	pos := cg.applied.Position()
	return *cg.positions.Load(), logPosition{pos.Index, pos.Term}
}

// run updates the file "committed" as entries are applied, until ctx is done.
func (cg *commitGuard) run(ctx context.Context) {
	file, err := os.OpenFile(cg.committedFilePath(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil { // the list in memory is still needed, and the methods of a nil file only fail
		cg.log.Warn("after a restart, this member won't know which of its latest entries are committed", "error", err)
	}
	defer func() { _ = file.Close() }() // the file is best effort
	written := *cg.positions.Load()
	for ended := false; !ended; sleep.For(ctx, committedFileWriteInterval) {
		ended = cg.applied.AwaitPosition(ctx, func(p *machine.Position) bool { return p.Index > written.last().index }) != nil || ctx.Err() != nil
		if !ended { // a member that stops doesn't wait for its log
			cg.recordApplied()
		}
		list, applied := cg.committedAndAppliedPositions()
		if written = list; ended {
			written = list.withPosition(applied)
		}
		_, _ = file.WriteAt(written.encode(cg.file.Nonce), 0) // a full disk is reported elsewhere
	}
}

// recordApplied extends cg.positions up to the last applied entry. It must run before the log is
// compacted, because only the log knows where a term begins.
func (cg *commitGuard) recordApplied() {
	cg.recording.Lock()
	defer cg.recording.Unlock()
	list, applied := cg.committedAndAppliedPositions()
	list = list.withTermBoundaries(applied, cg.termAt).withPosition(applied)
	cg.positions.Store(&list)
}

// termAt returns the term of an applied entry, or 0 if the log no longer has it.
func (cg *commitGuard) termAt(index uint64) uint64 {
	var entry raft.Log
	if index <= cg.snapshotIndex.Load() || cg.store.GetLog(index, &entry) != nil {
		return 0
	}
	return entry.Term
}

// withTermBoundaries returns a copy of l with the entries on both sides of each change of the term,
// up to p. It leaves out the entries for which termAt returns 0.
func (l committedList) withTermBoundaries(p logPosition, termAt func(index uint64) uint64) committedList {
	for from := l.last().index + 1; from <= p.index && l.last().term < p.term; {
		first := from + uint64(sort.Search(int(p.index-from), func(i int) bool { return termAt(from+uint64(i)) > l.last().term }))
		for _, index := range []uint64{first - 1, first} {
			if term := termAt(index); term != 0 {
				l = l.withPosition(logPosition{index, term})
			}
		}
		from = first + 1
	}
	return l
}
