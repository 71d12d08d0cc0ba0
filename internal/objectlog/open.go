package objectlog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

// logWindow is the number of log objects that a replay reads at a time.
const logWindow = 16

// Replay gets the content of a log. The caller must discard its state if Open fails.
type Replay struct {
	// Restore replaces the whole state by a snapshot. It is called again if Open starts over.
	Restore func(snapshot io.Reader) error
	// Apply executes the next batch. It may keep batch.
	Apply func(batch []byte) error
}

// Open replays a log, and fences all earlier writers. It returns ErrFenced if the log was opened in
// this epoch or a higher one. epoch must not be 0.
func Open(ctx context.Context, cfg Config, epoch uint64, replay Replay) (*Log, error) {
	l := newLog(cfg, epoch)
	base, err := l.latestCheckpoint(ctx)
	for err == nil {
		if err = l.restore(ctx, base, replay.Restore); err == nil {
			err = l.replayAndFence(ctx, replay.Apply)
		}
		if errors.Is(err, ErrFenced) {
			break
		}
		// A later checkpoint allows deletions. The fence, or a late fence that was replayed, may
		// then have the number of a deleted batch. A deletion also explains a missing object.
		latest, listErr := l.latestCheckpoint(ctx)
		if listErr == nil && latest == base {
			if err == nil {
				return l, nil
			}
			break
		}
		base, err = latest, listErr
	}
	return nil, fmt.Errorf("open %s in epoch %d: %w", cfg.Prefix, epoch, err)
}

func (l *Log) latestCheckpoint(ctx context.Context) (uint64, error) {
	position, err := l.last(ctx, manifestFolder, manifestFolder)
	if errors.Is(err, shared.ErrNotFound) {
		return 0, ErrNoCheckpoint
	}
	return position, err
}

// checkEarlier returns ErrFenced unless a is this opening, or one in a lower epoch.
func (l *Log) checkEarlier(a author) error {
	if a.epoch >= l.self.epoch && a != l.self {
		return fmt.Errorf("%w in epoch %d", ErrFenced, a.epoch)
	}
	return nil
}

// restore loads the checkpoint at position.
func (l *Log) restore(ctx context.Context, position uint64, restore func(io.Reader) error) error {
	manifest, err := l.read(ctx, manifestName(position))
	if err != nil {
		return err
	}
	if err := l.checkEarlier(manifest.author); err != nil {
		return err
	}
	count, n := binary.Uvarint(manifest.payload)
	if n <= 0 {
		return fmt.Errorf("%w: %s is no manifest", ErrDamaged, manifestName(position))
	}
	tail := manifest.payload[n:]
	parts := &partReader{parts: l.prefetch(ctx, count, partWindow, func(i uint64) string { return partName(position, manifest.id, i) })}
	defer parts.parts.close()
	err = restore(io.MultiReader(parts, bytes.NewReader(tail)))
	if parts.err != nil && !errors.Is(parts.err, io.EOF) {
		return parts.err // restore may have ignored it
	}
	l.end, l.checkpoint = position, position
	l.logBytes, l.logObjects, l.snapshotBytes = 0, 0, parts.bytes+int64(len(tail))
	return err
}

// replayAndFence applies the log until a fence gets the next number.
func (l *Log) replayAndFence(ctx context.Context, apply func([]byte) error) error {
	for {
		if err := l.replay(ctx, apply); err != nil {
			return err
		}
		switch err := l.claim(ctx, logName(l.end+1), object{author: l.self}); {
		case err == nil:
			l.advance(0)
			return nil
		case !errors.Is(err, ErrFenced):
			return err
		}
	}
}

// replay applies the log objects after l.end. It reads up to the last listed number, so that it
// can't take a lost object for the end of the log.
func (l *Log) replay(ctx context.Context, apply func([]byte) error) error {
	start := l.end
	last, err := l.last(ctx, logFolder, logName(start))
	if errors.Is(err, shared.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	entries := l.prefetch(ctx, last-start, logWindow, func(i uint64) string { return logName(start + 1 + i) })
	defer entries.close()
	for l.end < last {
		entry, err := entries.next()
		if err != nil {
			return err
		}
		if err := l.checkEarlier(entry.author); err != nil {
			return err
		}
		if len(entry.payload) > 0 {
			if err := apply(entry.payload); err != nil {
				return fmt.Errorf("apply %s: %w", logName(l.end+1), err)
			}
		}
		l.advance(len(entry.payload))
	}
	return nil
}
