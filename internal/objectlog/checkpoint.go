package objectlog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

// partWindow is the number of parts that are transferred at a time.
const partWindow = 4

// Snapshot is a copy in memory of the state at one position of a log.
type Snapshot struct {
	position uint64
	partBuffer
}

// partBuffer divides what it gets into full parts and a tail.
type partBuffer struct {
	partBytes int
	parts     [][]byte
	tail      []byte
}

func (b *partBuffer) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if len(b.tail) == b.partBytes {
			b.parts, b.tail = append(b.parts, b.tail), make([]byte, 0, b.partBytes)
		}
		n := min(len(rest), b.partBytes-len(b.tail))
		b.tail, rest = append(b.tail, rest[:n]...), rest[n:]
	}
	return len(p), nil
}

// Create stores the first checkpoint of a log, with the state that write writes. It may be repeated
// at any time, and never changes the content of a log that exists.
func Create(ctx context.Context, cfg Config, write func(io.Writer) error) error {
	l := newLog(cfg, 0)
	snapshot, err := l.Snapshot(write)
	if err != nil {
		return err
	}
	return l.Checkpoint(ctx, snapshot)
}

// Snapshot calls write, which must write the state after exactly the batches that were replayed or
// successfully appended. It doesn't access the store. Even if it fails, the next checkpoint is due
// only after the log has grown again.
func (l *Log) Snapshot(write func(io.Writer) error) (*Snapshot, error) {
	buffer := partBuffer{partBytes: l.partBytes}
	err := write(&buffer)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.logBytes, l.logObjects = 0, 0
	if err != nil {
		return nil, err
	}
	l.snapshotBytes = int64(len(buffer.parts))*int64(l.partBytes) + int64(len(buffer.tail))
	return &Snapshot{l.end, buffer}, nil
}

// Checkpoint stores a snapshot of this log. Later openings replay only the batches after it.
func (l *Log) Checkpoint(ctx context.Context, s *Snapshot) error {
	// Equal states may have different snapshots, so attempts must not share parts.
	attempt := newAuthor(l.self.epoch)
	createOnce := func(ctx context.Context, name string, payload []byte) error {
		if err := l.create(ctx, name, object{attempt, payload}); err != nil && !errors.Is(err, shared.ErrExists) {
			return fmt.Errorf("store %s%s: %w", l.prefix, name, err)
		}
		return nil
	}
	uploads, uploading := errgroup.WithContext(ctx)
	uploads.SetLimit(partWindow)
	for i, part := range s.parts {
		uploads.Go(func() error { return createOnce(uploading, partName(s.position, attempt.id, uint64(i)), part) })
	}
	if err := uploads.Wait(); err != nil {
		return err
	}
	manifest := append(binary.AppendUvarint(nil, uint64(len(s.parts))), s.tail...)
	if err := createOnce(ctx, manifestName(s.position), manifest); err != nil {
		return err
	}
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
		if position, ok := l.positionIn(logFolder, o.Key); ok && position <= durable && o.Size != fenceBytes {
			others = append(others, o.Key)
		}
	}
	if err := l.store.Delete(ctx, manifests); err != nil {
		return err
	}
	return l.store.Delete(ctx, others)
}
