package objectlog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

// partWindow is the number of parts that are transferred at a time.
const partWindow = 4

// Snapshot is the state at one position of a log. It serves one call of Checkpoint.
type Snapshot struct {
	position uint64
	write    func(io.Writer) error
}

// partWriter divides what it gets into full parts and a tail.
type partWriter struct {
	partBytes int
	// emit gets each full part, and must not keep it.
	emit  func(part []byte) error
	tail  []byte
	bytes int64
	// err is the first error of emit.
	err error
}

func (w *partWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0 && w.err == nil; {
		if len(w.tail) == w.partBytes {
			w.err = w.emit(w.tail)
			w.tail = w.tail[:0]
		}
		n := min(len(rest), w.partBytes-len(w.tail))
		w.tail = append(w.tail, rest[:n]...)
		rest = rest[n:]
	}
	if w.err != nil {
		return 0, w.err
	}
	w.bytes += int64(len(p))
	return len(p), nil
}

// Create stores the first checkpoint of a log, with the state that write writes. It may be repeated
// at any time, and never changes the content of a log that exists.
func Create(ctx context.Context, cfg Config, write func(io.Writer) error) error {
	l := newLog(cfg, 0)
	defer l.Close()
	return l.Checkpoint(ctx, &Snapshot{0, write})
}

// Snapshot is like Freeze, but calls write at once, and keeps the result in memory.
func (l *Log) Snapshot(write func(io.Writer) error) (*Snapshot, error) {
	var parts net.Buffers
	snapshot, err := l.Freeze(func(w io.Writer) error {
		_, err := parts.WriteTo(w) // it releases each part
		return err
	})
	if err != nil {
		return nil, err
	}
	buffer := &partWriter{partBytes: l.partBytes, emit: func(part []byte) error {
		parts = append(parts, bytes.Clone(part))
		return nil
	}}
	if err := write(buffer); err != nil {
		return nil, err
	}
	parts = append(parts, buffer.tail)
	l.setSnapshotBytes(buffer.bytes)
	return snapshot, nil
}

// Freeze returns a snapshot for which Checkpoint calls write. write must write the state after
// exactly the batches that were replayed or successfully appended until now. Call Unlink first.
// The next checkpoint is due only after the log has grown again, even if this one fails.
func (l *Log) Freeze(write func(io.Writer) error) (*Snapshot, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.link != nil {
		return nil, errors.New("a checkpoint would replace the link to a node log")
	}
	l.logBytes, l.logObjects = 0, 0
	return &Snapshot{l.end, write}, nil
}

func (l *Log) setSnapshotBytes(size int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.snapshotBytes = size
}

// Checkpoint stores a snapshot of this log. Later openings replay only the batches after it.
func (l *Log) Checkpoint(ctx context.Context, s *Snapshot) error {
	// Equal states may have different snapshots, so attempts must not share parts.
	attempt := newAuthor(l.self.epoch)
	uploads, uploading := errgroup.WithContext(ctx)
	uploads.SetLimit(partWindow)
	var count uint64
	parts := &partWriter{partBytes: l.partBytes, emit: func(part []byte) error {
		name := partName(s.position, attempt.id, count)
		count++
		data := object{author: attempt, payload: part}.encode(name)
		uploads.Go(func() error { return l.ensureEncoded(uploading, name, data) })
		return uploading.Err()
	}}
	writeErr := s.write(parts)
	if err := cmp.Or(uploads.Wait(), writeErr, parts.err); err != nil {
		return err
	}
	manifest := append(binary.AppendUvarint(nil, count), parts.tail...)
	if err := l.ensure(ctx, manifestName(s.position), object{author: attempt, payload: manifest}); err != nil {
		return err
	}
	l.setSnapshotBytes(parts.bytes)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkpoint = max(l.checkpoint, s.position)
	return nil
}

// Collect deletes the objects that the latest durable checkpoint of this opening has replaced. That
// is safe at any time, also long after another writer has opened the log.
func (l *Log) Collect(ctx context.Context) error {
	l.mu.Lock()
	durable := l.checkpoint
	l.mu.Unlock()
	listed, err := shared.ListAll(ctx, l.store, l.prefix, "")
	if err != nil {
		return err
	}
	var manifests, others []string
	for _, o := range listed {
		if position, ok := l.positionIn(manifestFolder, o.Key); ok && position < durable {
			manifests = append(manifests, o.Key)
		}
		if position, ok := l.positionIn(partFolder, o.Key); ok && position < durable {
			others = append(others, o.Key)
		}
		if position, ok := l.positionIn(spillFolder, o.Key); ok && position < durable {
			others = append(others, o.Key)
		}
		if position, ok := l.positionIn(logFolder, o.Key); ok && position <= durable && o.Size != fenceBytes {
			others = append(others, o.Key)
		}
	}
	if err := l.store.Delete(ctx, manifests); err != nil {
		return err
	}
	return l.store.Delete(ctx, others)
}
