package sharedlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/metasrv/metasrv/client/datanode"
)

// In the file format of raft-wal, fileHeaderBytes begin a segment, and frameHeaderBytes precede
// each record.
const fileHeaderBytes, frameHeaderBytes = 32, 8

// location is the place of a record.
type location struct{ segment, offset, size uint32 }

// segmentFile is a segment. File is nil if it can't be opened.
type segmentFile struct {
	*os.File
	id   uint32
	path string
	// size is the bytes of all records, and live of those in use. length also counts their frames.
	// Store.mu guards them.
	size, live, length int64
	// trailing is the part of length that follows the last batch of an earlier process.
	trailing int64
	// hasUnread is true if the start has found data in it that it could not read as records.
	hasUnread bool
}

func (f *segmentFile) read(at location) ([]byte, error) {
	data := make([]byte, at.size)
	_, err := f.ReadAt(data, int64(at.offset))
	return data, err
}

// infoOf describes a segment to raft-wal. The Store ends segments by itself, so they have no limit.
func infoOf(id uint32, baseIndex uint64) types.SegmentInfo {
	return types.SegmentInfo{ID: uint64(id), BaseIndex: baseIndex, SizeLimit: math.MaxUint32}
}

// listSegments returns the segments in dir, oldest first. Unlike raft-wal, it ignores other files.
// If a missing segment has returned after its id was used again, the newer one counts.
func listSegments(dir string) (infos []types.SegmentInfo, err error) {
	files, err := os.ReadDir(dir)
	for _, file := range files {
		var id uint32
		var baseIndex uint64
		_, _ = fmt.Sscanf(file.Name(), "%d-%x", &baseIndex, &id) // the name is compared below
		if info := infoOf(id, baseIndex); file.Name() == segment.FileName(info) {
			infos = append(infos, info)
		}
	}
	slices.SortFunc(infos, func(a, b types.SegmentInfo) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(b.BaseIndex, a.BaseIndex))
	})
	return slices.CompactFunc(infos, func(a, b types.SegmentInfo) bool { return a.ID == b.ID }), err
}

// oneFile is a file system for raft-wal in which each name is the same open file.
type oneFile struct {
	types.VFS
	file types.WritableFile
}

func (o oneFile) Create(_, _ string, _ uint64) (types.WritableFile, error) { return o.file, nil }
func (o oneFile) OpenWriter(_, _ string) (types.WritableFile, error)       { return o.file, nil }
func (o oneFile) OpenReader(_, _ string) (types.ReadableFile, error)       { return o.file, nil }

// loadedFile reads from a copy in memory, because raft-wal reads each frame separately.
type loadedFile struct {
	*os.File
	data *bytes.Reader
}

func (f loadedFile) ReadAt(p []byte, offset int64) (int, error) { return f.data.ReadAt(p, offset) }

// open opens the file, and calls visit for the records of all complete batches, up to the first
// damaged frame.
func (f *segmentFile) open(info types.SegmentInfo, visit func(index uint64, at location, data []byte)) (err error) {
	if f.File, err = os.Open(f.path); err != nil {
		return err
	}
	data, readErr := os.ReadFile(f.path)
	f.length = int64(len(data))
	filer := segment.NewFiler("", oneFile{file: loadedFile{f.File, bytes.NewReader(data)}})
	frames, err := filer.RecoverTail(info)
	if err != nil {
		return errors.Join(readErr, err)
	}
	end := uint32(fileHeaderBytes)
	err = filer.DumpSegment(info.BaseIndex, info.ID, 0, 0, func(_ types.SegmentInfo, e types.LogEntry) (bool, error) {
		if e.Index > frames.LastIndex() {
			return false, nil
		}
		at, err := f.locate(frames, e)
		if err == nil {
			visit(e.Index, at, e.Data)
			end = at.offset + at.size
		}
		return true, err
	})
	// Padding and a frame end a batch. A damaged last batch looks like an interrupted one.
	rest := data[min(int(end)+2*frameHeaderBytes, len(data)):]
	f.trailing = int64(len(rest))
	f.hasUnread = f.hasUnread || len(bytes.TrimRight(rest, "\x00")) > 0
	return errors.Join(readErr, err)
}

func (f *segmentFile) locate(frames types.SegmentWriter, e types.LogEntry) (location, error) {
	offset, err := frames.(*segment.Writer).OffsetForFrame(e.Index)
	return location{f.id, offset + frameHeaderBytes, uint32(len(e.Data))}, err
}

// segmentWriter appends to the newest segment.
type segmentWriter struct {
	file   *segmentFile
	tail   *appendFile
	frames types.SegmentWriter
}

func createSegment(dir string, id uint32, baseIndex uint64) (segmentWriter, error) {
	info := infoOf(id, baseIndex)
	file, err := os.OpenFile(filepath.Join(dir, segment.FileName(info)), os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return segmentWriter{}, err
	}
	tail := &appendFile{File: file}
	frames, err := segment.NewFiler("", oneFile{file: tail}).Create(info)
	if err := cmp.Or(err, datanode.SyncDir(dir)); err != nil {
		return segmentWriter{}, errors.Join(err, file.Close())
	}
	return segmentWriter{&segmentFile{File: file, id: id, path: file.Name()}, tail, frames}, nil
}

func (w *segmentWriter) usable() bool { return w.frames != nil }

// append stores and syncs records, and sets their locations. After an error, w is not usable.
func (w *segmentWriter) append(firstIndex uint64, records []*record) error {
	entries := make([]types.LogEntry, len(records))
	for i, r := range records {
		entries[i] = types.LogEntry{Index: firstIndex + uint64(i), Data: r.data}
	}
	err := w.frames.Append(entries)
	for i := 0; err == nil && i < len(records); i++ {
		records[i].index = entries[i].Index
		records[i].at, err = w.file.locate(w.frames, entries[i])
	}
	if err != nil {
		w.frames = nil
	}
	return err
}
