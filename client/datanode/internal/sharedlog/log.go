package sharedlog

import (
	"errors"
	"sort"
	"sync/atomic"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// maxCachedBytes limits the decoded entries that a log keeps before its last record, and
// maxStoreCachedBytes all those of a Store.
const maxCachedBytes, maxStoreCachedBytes = 4 << 20, 48 << 20

// ErrNotInLog means that an entry was released, or is beyond the end of the log.
var ErrNotInLog = errors.New("the entry is not in the log")

// Log is the log of one replica. It is safe for concurrent use, but calls that write must not
// overlap. Entries are shared, and must not be modified.
type Log struct {
	s   *Store
	id  ID
	end atomic.Pointer[datanode.Position]

	// start is the position before the first entry. It may be inside the first chunk.
	start  datanode.Position
	chunks []chunk
	// bytes is the size of the records of chunks. serial belongs to the last record.
	bytes  int64
	serial uint64
	// cached has the last entries of the log.
	cached      []*datanodepb.Entry
	cachedBytes int

	// staged is the record of Stage, or nil. It is empty unless that write has succeeded.
	staged *record

	// straySegments have entries before start, while the log is unopened.
	straySegments []uint32
	// unopened is true from Open until the log is first claimed.
	endLost, claimed, unopened, removed bool
}

// chunk locates the entries of a log that are in one record, up to last.
type chunk struct {
	last datanode.Position
	at   location
}

func newLog(s *Store, id ID) *Log {
	l := &Log{s: s, id: id, endLost: true}
	l.end.Store(&datanode.Position{})
	return l
}

// End returns the last durable entry.
func (l *Log) End() datanode.Position { return *l.end.Load() }

// Start returns the position before the first entry.
func (l *Log) Start() datanode.Position {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return l.start
}

// Bytes returns the size of the log on the disk.
func (l *Log) Bytes() int64 {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return l.bytes
}

// BytesThrough returns what a Release of the entries up to seq would free.
func (l *Log) BytesThrough(seq uint64) (bytes int64) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if seq >= l.End().Seq {
		return l.bytes
	}
	for _, c := range l.chunks[:l.find(seq+1)] {
		bytes += int64(c.at.size)
	}
	return bytes
}

// FileBytes returns the most that the log takes of the segments after a Compact under pressure.
func (l *Log) FileBytes() int64 {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return fileBytes(l.bytes, len(l.chunks))
}

// FileBytesBetween is FileBytes for the entries after one entry, up to another.
func (l *Log) FileBytesBetween(after, last uint64) int64 {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if after >= last {
		return 0
	}
	chunks := l.chunks[l.find(after+1):min(l.find(last)+1, len(l.chunks))]
	var bytes int64
	for _, c := range chunks {
		bytes += int64(c.at.size)
	}
	return fileBytes(bytes, len(chunks))
}

// EndLost reports whether damage may have removed entries after End. That lasts until a write.
func (l *Log) EndLost() bool {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return l.endLost
}

// SetClaimed says whether an open replica uses the log. Until a log of an earlier process has been
// claimed, all its records are kept, because they may be all that is left of its replica.
func (l *Log) SetClaimed(claimed bool) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.claimed = claimed
	if claimed {
		l.unopened = false
		l.straySegments = nil
	}
}

// Has reports whether p is an entry or the start of the log.
func (l *Log) Has(p datanode.Position) bool {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	found, ok := l.position(p.Seq)
	return ok && found == p
}

// Position returns the position of entry seq, if that is an entry or the start of the log.
func (l *Log) Position(seq uint64) (datanode.Position, bool) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return l.position(seq)
}

// find returns the index of the first chunk that reaches seq. s.mu is held.
func (l *Log) find(seq uint64) int {
	if n := len(l.chunks); n >= 2 && l.chunks[n-2].last.Seq < seq && seq <= l.chunks[n-1].last.Seq {
		return n - 1
	}
	return sort.Search(len(l.chunks), func(i int) bool { return l.chunks[i].last.Seq >= seq })
}

func (l *Log) position(seq uint64) (p datanode.Position, ok bool) {
	if seq <= l.start.Seq || seq > l.End().Seq {
		return l.start, seq == l.start.Seq
	}
	return datanode.Position{Epoch: l.chunks[l.find(seq)].last.Epoch, Seq: seq}, true
}

// Append durably replaces all entries after previous, which the log must have. It adds missing
// checksums, and returns ErrDamaged for a wrong one. It waits for room, or returns ErrFull.
func (l *Log) Append(previous datanode.Position, entries []*datanodepb.Entry) error {
	return l.append(previous, entries, writeOptions{roomTimeout: RoomTimeout})
}

// AppendAndNotify is like Append. It calls onWrite once the entries have their checksums and their
// room, so that only the disk can still fail them.
func (l *Log) AppendAndNotify(previous datanode.Position, entries []*datanodepb.Entry, onWrite func()) error {
	return l.append(previous, entries, writeOptions{roomTimeout: RoomTimeout, onWrite: onWrite})
}

// TryAppend is like Append, but doesn't wait for room.
func (l *Log) TryAppend(previous datanode.Position, entries []*datanodepb.Entry) error {
	return l.append(previous, entries, writeOptions{})
}

func (l *Log) append(previous datanode.Position, entries []*datanodepb.Entry, options writeOptions) error {
	if len(entries) == 0 && previous == l.End() {
		return nil
	}
	if err := checkEntries(previous.Seq, entries); err != nil {
		return err
	}
	if l.addStaged(previous, entries) {
		return nil
	}
	return l.write(splitIntoRecords(l.id, previous, entries), options)
}

// Reset durably makes end the end of the log. If the log lacks it, all entries are removed.
func (l *Log) Reset(end datanode.Position) error {
	return l.write(splitIntoRecords(l.id, end, nil), writeOptions{})
}

// add updates the index for a stored record. s.mu is held.
func (l *Log) add(r *record) {
	if r.previous != l.End() {
		l.truncate(r.previous)
	}
	if r.count > 0 {
		l.chunks = append(l.chunks, chunk{r.end(), r.at})
		l.count(r.at, 1)
	}
	l.cache(r)
	l.staged = nil
	l.serial, l.endLost = r.serial, false
	l.end.Store(new(r.end()))
}

// cache keeps the entries of the last record in memory, if there is room.
func (l *Log) cache(r *record) {
	if l.cachedBytes > maxCachedBytes {
		l.dropCache()
	}
	for _, e := range r.entries {
		l.cached = append(l.cached, e)
		l.countCached(EntrySize(e))
	}
	if l.s.cachedBytes > maxStoreCachedBytes {
		l.dropCache()
	}
}

func (l *Log) countCached(bytes int) {
	l.cachedBytes += bytes
	l.s.cachedBytes += bytes
}

func (l *Log) dropCache() {
	l.cached = nil
	l.countCached(-l.cachedBytes)
}

// count adds a record to the bytes in use if sign is 1, and subtracts it if sign is -1.
func (l *Log) count(at location, sign int64) {
	l.bytes += sign * int64(at.size)
	l.s.segments[at.segment].live += sign * int64(at.size)
	l.s.live += sign * int64(at.size)
	l.s.records += sign
}

// keepChunks discards the chunks outside [from, to).
func (l *Log) keepChunks(from, to int) {
	for _, c := range l.chunks[:from] {
		l.count(c.at, -1)
	}
	for _, c := range l.chunks[to:] {
		l.count(c.at, -1)
	}
	discarded := len(l.chunks) - (to - from)
	l.chunks = l.chunks[from:to]
	if discarded >= len(l.chunks) { // otherwise the copy would cost more than it frees
		l.chunks = append([]chunk(nil), l.chunks...)
	}
}

func (l *Log) clear(start datanode.Position) {
	l.keepChunks(0, 0)
	l.start = start
	l.dropCache()
}

func (l *Log) truncate(end datanode.Position) {
	if found, ok := l.position(end.Seq); !ok || found != end || end == l.start {
		l.clear(end)
		return
	}
	last := l.find(end.Seq)
	l.keepChunks(0, last+1)
	l.chunks[last].last = end
	l.dropCache()
}

// Release gives up the entries up to seq. Some may return after a restart.
func (l *Log) Release(seq uint64) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if start, ok := l.position(seq); ok && start != l.start {
		l.keepChunks(l.find(seq+1), len(l.chunks))
		l.start = start
	}
}

// Evict frees the memory of the entries up to seq. They can still be read from the disk.
func (l *Log) Evict(seq uint64) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	for len(l.cached) > 0 && l.End().Seq-uint64(len(l.cached)) < seq {
		l.countCached(-EntrySize(l.cached[0]))
		l.cached[0], l.cached = nil, l.cached[1:]
	}
}
