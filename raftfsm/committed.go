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

	"github.com/metasrv/metasrv/raftfsm/machine"
)

// Raft keeps the commit index only in memory, and the checkpoint may be 40 seconds old. So a
// restarted member would not know that its latest entries are committed. The file "committed" has
// positions of committed entries: see conflict.go for their use. The file is never synced. Each
// position stays true forever, so an old or missing file only means that the member knows less.

const (
	// maxCommitted is the number of positions that are kept, two for each term.
	maxCommitted = 64
	// committedInterval is the minimum time between two writes of the file.
	committedInterval = 5 * time.Millisecond
	// committedBytes is the size of the file: the nonce of the folder, the positions, a checksum.
	committedBytes = 8 + 16*maxCommitted + 4
)

// logPosition names an entry of the log.
type logPosition struct{ index, term uint64 }

// contradicts reports whether two entries can't be in one log, in which terms never fall.
func (p logPosition) contradicts(q logPosition) bool {
	return p.index <= q.index && p.term > q.term || q.index <= p.index && q.term > p.term
}

// committedList has the first and the last committed entry of the latest terms, in order. It is
// never changed.
type committedList []logPosition

// with returns the list with a later position.
func (l committedList) with(p logPosition) committedList {
	if p.index <= l.last().index {
		return l
	}
	if n := len(l); n >= 2 && l[n-2].term == p.term {
		l = l[:n-1]
	}
	return append(slices.Clone(l[max(0, len(l)+1-maxCommitted):]), p)
}

func (l committedList) last() logPosition {
	if len(l) == 0 {
		return logPosition{}
	}
	return l[len(l)-1]
}

func (l committedList) encode(nonce uint64) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, committedBytes), nonce)
	for _, p := range l {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, p.index), p.term)
	}
	b = b[:committedBytes-4]
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// decodeCommitted returns the positions in a file. It returns none if the file is damaged, or
// belongs to another folder.
func decodeCommitted(b []byte, nonce uint64) (l committedList) {
	if len(b) != committedBytes || binary.BigEndian.Uint64(b) != nonce ||
		crc32.ChecksumIEEE(b[:committedBytes-4]) != binary.BigEndian.Uint32(b[committedBytes-4:]) {
		return nil
	}
	for p := range slices.Chunk(b[8:committedBytes-4], 16) {
		l = l.with(logPosition{binary.BigEndian.Uint64(p), binary.BigEndian.Uint64(p[8:])})
	}
	return l
}

func (cg *commitGuard) path() string { return filepath.Join(cg.dataDir, committedName) }

// load reads the file. It must be called before raft starts.
func (cg *commitGuard) load() {
	content, _ := os.ReadFile(cg.path()) // earlier releases don't write the file
	list := decodeCommitted(content, cg.file.Nonce)
	cg.positions.Store(&list)
	cg.snapshotIndex.Store(cg.applied.Index())
}

// knownCommitted returns the positions in the file, and the position of the state.
func (cg *commitGuard) knownCommitted() (committedList, logPosition) {
	pos := cg.applied.Position()
	return *cg.positions.Load(), logPosition{pos.Index, pos.Term}
}

// run writes the file whenever entries were executed, until ctx ends.
func (cg *commitGuard) run(ctx context.Context) {
	file, err := os.OpenFile(cg.path(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		cg.log.Warn("after a restart, this member won't know which of its latest entries are committed", "error", err)
		return
	}
	defer func() { _ = file.Close() }() // the file may be lost anyway
	for ended := false; !ended; sleep(ctx, committedInterval) {
		list := *cg.positions.Load()
		ended = cg.applied.AwaitPosition(ctx, func(p *machine.Position) bool { return p.Index > list.last().index }) != nil || ctx.Err() != nil
		_, now := cg.knownCommitted()
		if now.term != list.last().term && !ended {
			list = cg.withTermStart(list, now)
		}
		list = list.with(now)
		cg.positions.Store(&list)
		_, _ = file.WriteAt(list.encode(cg.file.Nonce), 0) // a full disk is reported elsewhere
	}
}

// withTermStart adds the first entry of the term of p to a list, and the entry before it, as far as
// the log has them.
func (cg *commitGuard) withTermStart(l committedList, p logPosition) committedList {
	termAt := func(index uint64) uint64 {
		var entry raft.Log
		if index <= cg.snapshotIndex.Load() || cg.store.GetLog(index, &entry) != nil {
			return 0 // the entry is unknown
		}
		return entry.Term
	}
	from := min(l.last().index, p.index)
	first := from + uint64(sort.Search(int(p.index-from), func(i int) bool { return termAt(from+uint64(i)) == p.term }))
	if term := termAt(first - 1); term != 0 {
		l = l.with(logPosition{first - 1, term})
	}
	return l.with(logPosition{first, p.term})
}
