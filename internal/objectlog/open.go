package objectlog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
)

const (
	// A replay reads up to maxLogWindow log objects at a time, and about windowBytes.
	maxLogWindow = 64
	windowBytes  = 32 << 20
	// maxLoads is how often one CatchUp may load a checkpoint.
	maxLoads = 3
	// noFence is a position beyond all objects.
	noFence = math.MaxUint64
)

// ErrOvertaken means that the owner replaces its checkpoints faster than a Follower loads them.
var ErrOvertaken = errors.New("the owner's checkpoints overtake the replay")

// Replay gets the content of a log. The caller must discard its state if Open fails.
type Replay struct {
	// Restore replaces the whole state by a snapshot. It is called again if the replay starts over.
	Restore func(snapshot io.Reader) error
	// Apply executes the next batch. It may keep batch.
	Apply func(batch []byte) error
	// CheckEnd returns an error if the log is shorter than the caller knows it was. rest has the
	// last batches, which Apply has not got yet. CheckEnd may be nil.
	CheckEnd func(rest [][]byte) error
}

// Follower replays a log that may have a writer. Its calls must not overlap.
type Follower struct {
	log    *Log
	replay Replay
	// loaded is true while the state is the state after log.end.
	loaded bool
	// firstFence is the first fence since the last look at the checkpoints, or noFence.
	firstFence uint64
	// highest is the author with the highest epoch, other than this opening.
	highest author
	// link is the link in the last object that is no fence.
	link link
}

// Follow returns a Follower that has read nothing yet.
func Follow(cfg Config, replay Replay) *Follower {
	return &Follower{log: newLog(cfg, math.MaxUint64), replay: replay}
}

// Open is Follower.Open for a log that nobody has followed.
func Open(ctx context.Context, cfg Config, epoch uint64, replay Replay) (*Log, error) {
	return Follow(cfg, replay).Open(ctx, epoch)
}

// CatchUp replays what the region's own log has now. It stores nothing, so it disturbs no writer.
// It may be called again after an error.
func (f *Follower) CatchUp(ctx context.Context) error {
	return f.readVerified(ctx, f.replayLog, maxLoads)
}

// Open replays the rest of the log, and fences all earlier writers. It returns ErrFenced if the log
// was opened in this epoch or a higher one. epoch must not be 0. The caller must close the Log, and
// must not use the Follower again.
func (f *Follower) Open(ctx context.Context, epoch uint64) (*Log, error) {
	l := f.log
	l.self = newAuthor(epoch)
	err := f.checkEarlier(f.highest)
	if err == nil {
		err = f.readVerified(ctx, f.replayAndFence, math.MaxInt)
	}
	if err == nil && f.link.nodeLog != 0 {
		err = f.adoptLinked(ctx)
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// readVerified calls read with a loaded state. It starts over if a collection may have interfered.
func (f *Follower) readVerified(ctx context.Context, read func(context.Context) error, loads int) error {
	l := f.log
	latest := l.checkpoint
	var err error
	if !f.loaded {
		latest, err = l.latestCheckpoint(ctx)
	}
	if err != nil {
		return err
	}
	for range loads {
		base := latest
		if !f.loaded {
			err = f.restore(ctx, base)
		}
		if f.loaded {
			err = read(ctx)
		}
		if errors.Is(err, ErrFenced) {
			return err
		}
		var listErr error
		if latest, listErr = l.latestCheckpoint(ctx); listErr != nil {
			return listErr
		}
		// A later checkpoint allows deletions. They explain a missing object, and a fence may have
		// the number of a deleted batch. Otherwise the checkpoint has nothing that the state lacks.
		harmless := err == nil && latest > base && latest <= l.end && latest < f.firstFence
		if latest == base || harmless {
			f.firstFence = noFence
			l.checkpoint = latest
			return err
		}
		f.loaded = false
	}
	return ErrOvertaken
}

func (l *Log) latestCheckpoint(ctx context.Context) (uint64, error) {
	manifests, err := l.list(ctx, manifestFolder, manifestFolder)
	if err == nil && !manifests.found {
		return 0, fmt.Errorf("%w below %s%s", ErrNoCheckpoint, l.prefix, manifestFolder)
	}
	return manifests.last, err
}

// checkEarlier returns ErrFenced unless a is this opening, or one in a lower epoch.
func (f *Follower) checkEarlier(a author) error {
	if a == f.log.self {
		return nil
	}
	if a.epoch > f.highest.epoch {
		f.highest = a
	}
	if a.epoch >= f.log.self.epoch {
		return fmt.Errorf("%w in epoch %d", ErrFenced, a.epoch)
	}
	return nil
}

// restore loads the checkpoint at position.
func (f *Follower) restore(ctx context.Context, position uint64) error {
	l := f.log
	manifest, err := l.readListed(ctx, manifestName(position))
	if err != nil {
		return err
	}
	if err := f.checkEarlier(manifest.author); err != nil {
		return err
	}
	count, n := binary.Uvarint(manifest.payload)
	if n <= 0 {
		return fmt.Errorf("%w: %s is no manifest", ErrDamaged, manifestName(position))
	}
	tail := manifest.payload[n:]
	parts := &partReader{parts: l.prefetch(ctx, count, partWindow, func(i uint64) string { return partName(position, manifest.id, i) })}
	defer parts.parts.close()
	err = f.replay.Restore(io.MultiReader(parts, bytes.NewReader(tail)))
	if parts.err != nil && !errors.Is(parts.err, io.EOF) {
		return parts.err // Restore may have ignored it
	}
	l.end = position
	l.checkpoint = position
	l.logBytes = 0
	l.logObjects = 0
	l.snapshotBytes = parts.bytes + int64(len(tail))
	f.firstFence = noFence
	f.link = link{}
	f.loaded = err == nil
	return err
}

// replayAndFence applies the log until a fence gets the next number.
func (f *Follower) replayAndFence(ctx context.Context) error {
	l := f.log
	for {
		if err := f.replayLog(ctx); err != nil {
			return err
		}
		if err := f.checkBeforeFence(ctx); errors.Is(err, errLogHasGrown) {
			continue
		} else if err != nil {
			return err
		}
		switch err := l.appendObject(ctx, object{author: l.self}); {
		case err == nil:
			f.firstFence = min(f.firstFence, l.end)
			return nil
		case !errors.Is(err, ErrFenced):
			return err
		}
	}
}

// replayLog applies the log objects after log.end. It reads up to the last listed number, so that
// it can't take a lost object for the end of the log.
func (f *Follower) replayLog(ctx context.Context) error {
	l := f.log
	start := l.end
	listed, err := l.list(ctx, logFolder, logName(start))
	if err != nil || !listed.found {
		return err
	}
	window := min(max(2, windowBytes/max(1, listed.maxBytes)), maxLogWindow)
	entries := l.prefetch(ctx, listed.last-start, int(window), func(i uint64) string { return logName(start + 1 + i) })
	defer entries.close()
	for l.end < listed.last {
		entry, err := entries.next()
		if err != nil {
			return err
		}
		if err := f.checkEarlier(entry.author); err != nil {
			return err
		}
		if err := f.replayObject(entry, l.end+1); err != nil {
			return fmt.Errorf("apply %s%s: %w", l.prefix, logName(l.end+1), err)
		}
		l.advance(len(entry.payload))
	}
	return nil
}

func (f *Follower) replayObject(o object, position uint64) error {
	if len(o.payload) == 0 {
		f.firstFence = min(f.firstFence, position)
		return nil
	}
	content := flush{batches: [][]byte{o.payload}}
	if o.isFlush {
		var err error
		if content, err = decodeFlush(o.payload); err != nil {
			return err
		}
	}
	f.link = link{nodeLog: content.nodeLog, position: position}
	return f.apply(content.batches)
}

func (f *Follower) apply(batches [][]byte) error {
	for _, batch := range batches {
		if err := f.replay.Apply(batch); err != nil {
			f.loaded = false
			return err
		}
	}
	return nil
}
