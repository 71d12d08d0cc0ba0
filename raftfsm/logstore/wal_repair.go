package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// raft-wal doesn't handle all effects of crashes and corruption, so this file checks and repairs
// the files before raft-wal opens them:
//
//   - A missing or truncated segment is an error. raft-wal would recreate it or end the log there.
//   - A log that ends before the persisted last index is an error.
//   - The remains of a torn write are zeroed. A shorter next batch would leave some of them.
//     raft-wal would read those as the end of the log, and skip verifying the last complete batch.
//   - A segment rotation that a crash interrupted is completed. raft-wal would refuse every write.

// requireWALMeta returns an error if dir contains segments but no metadata file.
func requireWALMeta(dir string) error {
	_, err := os.Stat(filepath.Join(dir, metadb.FileName))
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return requireNoSegments(dir, metadb.FileName+" is missing")
}

func requireNoSegments(dir, problem string) error {
	segments, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err == nil && len(segments) > 0 {
		err = disk.Damaged(dir, "%s", problem)
	}
	return err
}

// repairWAL validates the WAL files in dir and repairs the effects of a crash.
func repairWAL(dir string, files types.VFS, meta *walMeta) error {
	list, persistedLastIndex := meta.segmentsAndLastIndex()
	last := len(list.Segments) - 1
	if last < 0 {
		if persistedLastIndex > 0 {
			return disk.Damaged(dir, "it is empty, but it had entries up to %d", persistedLastIndex)
		}
		return requireNoSegments(dir, "its list of segments is empty")
	}
	for i, info := range list.Segments {
		path := filepath.Join(dir, segment.FileName(info))
		switch {
		case i > 0 && list.Segments[i-1].MaxIndex+1 != info.BaseIndex:
			return disk.Damaged(dir, "one segment ends at entry %d, but the next one begins at entry %d", list.Segments[i-1].MaxIndex, info.BaseIndex)
		case info.SealTime.IsZero() != (i == last):
			return disk.Damaged(dir, "segment %d of %d has the wrong state: only the last segment is open for writes", i+1, last+1)
		case i < last:
			if err := checkSealedSegment(path, info); err != nil {
				return err
			}
		}
	}
	return (&walRepairer{dir: dir, files: files, meta: meta, persistedLastIndex: persistedLastIndex}).repair(list)
}

// walRepairer repairs the last segment, to which entries are appended.
type walRepairer struct {
	dir                string
	files              types.VFS
	meta               *walMeta
	persistedLastIndex uint64
}

func (m *walRepairer) repair(list types.PersistentState) error {
	info := list.Segments[len(list.Segments)-1]
	path := filepath.Join(m.dir, segment.FileName(info))
	tail, size, err := loadTailSegment(path)
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return err
	}
	if err := m.checkNoEntriesLost(path, info, tail, size, missing); err != nil {
		return err
	}
	switch {
	case missing:
		return m.createSegment(info)
	case size < int64(info.SizeLimit): // a crash interrupted the creation of this empty segment
		if err := m.files.Delete(m.dir, segment.FileName(info)); err != nil {
			return err
		}
		return m.createSegment(info)
	case tail.tornBytes > 0:
		if err := m.zeroRange(segment.FileName(info), int64(tail.end), tail.tornBytes); err != nil {
			return err
		}
	}
	if tail.indexStart == 0 {
		return nil
	}
	list = withNextSegment(list, tail)
	if err := m.meta.CommitState(list); err != nil {
		return err
	}
	return m.repair(list)
}

// checkNoEntriesLost returns an error if the segment has lost entries.
func (m *walRepairer) checkNoEntriesLost(path string, info types.SegmentInfo, tail walTail, size int64, missing bool) error {
	end := info.BaseIndex + tail.entries - 1
	switch {
	case tail.hasBatchAfterDamage:
		return disk.Damaged(path, "it can't be read from byte %d on, although whole entries follow", tail.end)
	case tail.entries > 0 && size < int64(info.SizeLimit):
		return disk.Damaged(path, "it has only %d of %d bytes: its end is missing", size, info.SizeLimit)
	case m.persistedLastIndex > end && missing:
		return disk.Damaged(path, "it is missing. It had the entries %d to %d", info.BaseIndex, m.persistedLastIndex)
	case m.persistedLastIndex > end, info.MinIndex > end+1:
		return disk.Damaged(path, "the log ends at entry %d, but it had entries up to %d", end, max(m.persistedLastIndex, info.MinIndex-1))
	}
	return nil
}

func (m *walRepairer) createSegment(info types.SegmentInfo) error {
	file, err := m.files.Create(m.dir, segment.FileName(info), uint64(info.SizeLimit))
	if err != nil {
		return err
	}
	return file.Close()
}

// zeroRange zeroes n bytes of the named segment, starting at the given offset. It skips chunks that
// are already zero.
func (m *walRepairer) zeroRange(name string, from int64, n int) error {
	file, err := m.files.OpenWriter(m.dir, name)
	if err != nil {
		return err
	}
	const chunk = 4 << 10
	buf, zeros := make([]byte, chunk), make([]byte, chunk)
	for end := from + int64(n); from < end && err == nil; {
		part := min(end, from/chunk*chunk+chunk) - from
		if _, err = file.ReadAt(buf[:part], from); err == nil && !disk.AllZero(buf[:part]) {
			_, err = file.WriteAt(zeros[:part], from)
		}
		from += part
	}
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// withNextSegment returns a copy of list with the last segment sealed and a new segment appended.
func withNextSegment(list types.PersistentState, tail walTail) types.PersistentState {
	list.Segments = slices.Clone(list.Segments)
	ended := &list.Segments[len(list.Segments)-1]
	ended.SealTime = time.Now()
	ended.IndexStart = tail.indexStart
	ended.MaxIndex = ended.BaseIndex + tail.entries - 1
	list.Segments = append(list.Segments, types.SegmentInfo{
		ID: list.NextSegmentID, BaseIndex: ended.MaxIndex + 1, MinIndex: ended.MaxIndex + 1,
		SizeLimit: ended.SizeLimit, Codec: ended.Codec, CreateTime: ended.SealTime,
	})
	list.NextSegmentID++
	return list
}

// loadTailSegment reads the last segment.
func loadTailSegment(path string) (tail walTail, size int64, err error) {
	file, err := os.Open(path)
	if err != nil {
		return walTail{}, 0, err
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil || info.Size() == 0 {
		return walTail{}, 0, err
	}
	// Copy the file into anonymous memory. Mapping the file itself is unsafe: on some file systems,
	// reading a hole of a mapped sparse file faults if the disk is full.
	data, err := syscall.Mmap(-1, 0, int(info.Size()), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return walTail{}, 0, fmt.Errorf("read %s: %w", path, err)
	}
	defer func() { _ = syscall.Munmap(data) }()
	written, err := readSparseFile(file, data)
	if err != nil {
		return walTail{}, 0, err
	}
	return scanTailSegment(data[:written]), info.Size(), nil
}

// readSparseFile reads file into data, which must be zeroed. It skips holes and all-zero chunks, so
// that no memory pages are allocated for them. It returns the end offset of the last non-zero
// chunk.
func readSparseFile(file *os.File, data []byte) (written int, err error) {
	chunk := make([]byte, readAheadBytes)
	for at, end := int64(0), int64(0); at < int64(len(data)); {
		if at >= end {
			if at, end = nextDataRange(file, at, int64(len(data))); at >= end {
				break
			}
		}
		part := chunk[:min(readAheadBytes, end-at)]
		if _, err := file.ReadAt(part, at); err != nil {
			return 0, err
		}
		if !disk.AllZero(part) {
			written = int(at) + copy(data[at:], part)
		}
		at += int64(len(part))
	}
	return written, nil
}

// nextDataRange returns the next range of file that is not a hole, starting at offset from. Without
// SEEK_DATA support, it returns the rest of the file.
func nextDataRange(file *os.File, from, size int64) (begin, end int64) {
	begin, err := file.Seek(from, unix.SEEK_DATA)
	if errors.Is(err, syscall.ENXIO) {
		return size, size
	}
	if err != nil || begin < from {
		return from, size
	}
	if end, err = file.Seek(begin, unix.SEEK_HOLE); err != nil || end <= begin {
		return begin, size
	}
	return begin, min(end, size)
}

// checkSealedSegment validates the length and the offset index of a sealed segment. It skips the
// entries, because their checksums are verified on each read.
func checkSealedSegment(path string, info types.SegmentInfo) error {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return disk.Damaged(path, "it is missing. It had the entries %d to %d", info.MinIndex, info.MaxIndex)
	}
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	entries := info.MaxIndex - info.BaseIndex + 1
	if info.MaxIndex < info.BaseIndex || info.IndexStart < walFileHeaderBytes+walFrameHeaderBytes {
		return disk.Damaged(path, "its record can't be right: %d entries, and an index at byte %d", entries, info.IndexStart)
	}
	reader := io.NewSectionReader(file, int64(info.IndexStart)-walFrameHeaderBytes, 1<<32)
	err = checkSegmentIndex(reader, info.IndexStart, entries)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("the end of the file is missing")
	}
	if err != nil {
		return disk.Damaged(path, "entries %d to %d: %v", info.BaseIndex, info.MaxIndex, err)
	}
	return nil
}

// checkSegmentIndex validates the offset index of a sealed segment, and the commit frame that
// follows it.
func checkSegmentIndex(from io.Reader, start, entries uint64) error {
	head := make([]byte, walFrameHeaderBytes)
	if _, err := io.ReadFull(from, head); err != nil {
		return err
	}
	kind, n := parseFrameHeader(head)
	if kind != segment.FrameIndex || uint64(n)%4 != 0 || uint64(n)/4 < entries || uint64(n) > start {
		return errors.New("their index is missing")
	}
	index := make([]byte, (int(n)+7)&^7+walFrameHeaderBytes)
	if _, err := io.ReadFull(from, index); err != nil {
		return err
	}
	if kind, _ := parseFrameHeader(index[len(index)-walFrameHeaderBytes:]); kind != segment.FrameCommit {
		return errors.New("their last write is incomplete")
	}
	next := uint64(walFileHeaderBytes)
	for i := range entries {
		at := uint64(binary.LittleEndian.Uint32(index[4*i:]))
		if at < next || i == 0 && at != next || at%8 != 0 || at >= start-walFrameHeaderBytes {
			return fmt.Errorf("their index has the wrong position %d for entry %d", at, i+1)
		}
		next = at + walFrameHeaderBytes
	}
	return nil
}
