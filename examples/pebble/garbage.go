package main

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// A span is due for a compaction if more than 1/garbageDivisor of it is garbage.
	garbageDivisor = 4
	// The spans are checked once their garbage has grown by urgentBytes, or after maxDelay.
	urgentBytes = 16 << 20
	maxDelay    = 15 * time.Second
	// The pauses after failed compactions grow to maxRetryPause.
	maxRetryPause = 4 * time.Minute
	// One compaction rewrites about pieceBytes, so it needs little free space.
	pieceBytes = 4 << 20
	// The first exactWrites of a second are measured, then every second one of as many, and so on.
	exactWrites = 50
)

// garbage counts the bytes of deleted and overwritten rows. Pebble frees them only in compactions,
// and may begin none without further writes.
type garbage struct {
	// puts and deletes count the writes of this second, so that many puts don't hide a few deletes.
	puts, deletes atomic.Uint64

	mu       sync.Mutex
	counters map[keyspace]*atomic.Uint64
	// dropped has the keyspaces that need one last compaction.
	dropped []keyspace
}

func (g *garbage) counter(k keyspace) *atomic.Uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.counters[k] = &atomic.Uint64{}
	return g.counters[k]
}

func (g *garbage) drop(k keyspace) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.counters, k)
	g.dropped = append(g.dropped, k)
}

// estimate returns the garbage that a write to key makes. Under load, it measures only a sample.
func (g *garbage) estimate(from pebble.Reader, key []byte, isDelete bool) uint64 {
	writes := &g.puts
	if isDelete {
		writes = &g.deletes
	}
	weight := 1 + writes.Add(1)/exactWrites
	if rand.N(weight) > 0 {
		return 0
	}
	old, closer, err := from.Get(key)
	if err != nil {
		return 0
	}
	defer closer.Close()
	return weight * uint64(len(key)+len(old))
}

// total returns the garbage of the open keyspaces, and whether a dropped keyspace waits.
func (g *garbage) total() (total uint64, anyDropped bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, counter := range g.counters {
		total += counter.Load()
	}
	return total, len(g.dropped) > 0
}

// keyspaceGarbage is the garbage that a keyspace had at some time. counter is nil after a drop.
type keyspaceGarbage struct {
	keyspace
	counter *atomic.Uint64
	bytes   uint64
}

// takeAll returns the garbage of all keyspaces, in order. It returns a dropped keyspace once.
func (g *garbage) takeAll() (all []keyspaceGarbage) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for k, counter := range g.counters {
		all = append(all, keyspaceGarbage{k, counter, counter.Load()})
	}
	for _, k := range g.dropped {
		all = append(all, keyspaceGarbage{keyspace: k})
	}
	g.dropped = nil
	slices.SortFunc(all, func(a, b keyspaceGarbage) int { return cmp.Compare(a.keyspace, b.keyspace) })
	return all
}

// span has one large keyspace, or adjacent small ones. Small keyspaces share their files, so a
// compaction of one would rewrite them all. The sample of one would also say little.
type span []keyspaceGarbage

func (s span) start() []byte { return s[0].position() }
func (s span) end() []byte   { return s[len(s)-1].end() }

// dueSpans returns the spans that need a compaction.
func (e *engine) dueSpans(ctx context.Context) (due []span) {
	for rest := span(e.garbage.takeAll()); len(rest) > 0 && ctx.Err() == nil; {
		length := e.spanLength(rest)
		if e.isDue(rest[:length]) {
			due = append(due, rest[:length])
		}
		rest = rest[length:]
	}
	return due
}

// spanLength returns how many of the first keyspaces form a span. Each measurement reads files, so
// it doubles the length.
func (e *engine) spanLength(rest span) int {
	length := 1
	for length < len(rest) {
		next := rest[:min(2*length, len(rest))]
		if e.size(next.start(), next.end()) > pieceBytes {
			break
		}
		length = len(next)
	}
	return length
}

func (e *engine) isDue(s span) bool {
	total := uint64(0)
	for _, g := range s {
		if g.counter == nil {
			return true
		}
		total += g.bytes
	}
	return total > 0 && total > e.size(s.start(), s.end())/garbageDivisor
}

// reclaimSpace compacts the spans with much garbage, until ctx is done.
func (e *engine) reclaimSpace(ctx context.Context) {
	checkedAt := time.Now()
	retryPause := maxDelay
	tolerated := uint64(0) // the garbage that the last check has left
	for pause(ctx, time.Second) {
		e.garbage.puts.Store(0)
		e.garbage.deletes.Store(0)
		total, anyDropped := e.garbage.total()
		urgent := anyDropped || total >= tolerated+urgentBytes
		if !urgent && (total == 0 || time.Since(checkedAt) < maxDelay) {
			continue
		}
		var err error
		for _, s := range e.dueSpans(ctx) {
			err = cmp.Or(err, e.compact(ctx, s))
		}
		if err == nil {
			retryPause = maxDelay
		} else if ctx.Err() == nil { // each attempt may fill the disk
			slog.Warn("a compaction has failed, so some disk space is not freed yet", "error", err.Error())
			pause(ctx, retryPause)
			retryPause = min(4*retryPause, maxRetryPause)
		}
		checkedAt = time.Now()
		left, _ := e.garbage.total()
		tolerated = min(total, left)
	}
}

// compact compacts a span in pieces, and lowers its counters. It pauses for half of the time.
func (e *engine) compact(ctx context.Context, s span) error {
	bounds, err := e.pieces(s)
	for i := 1; i < len(bounds) && err == nil; i++ {
		began := time.Now()
		err = e.db.Compact(ctx, bounds[i-1], bounds[i], false)
		pause(ctx, time.Since(began))
	}
	if e.checkRead(err) != nil && e.Damage() == nil {
		return err
	}
	for _, g := range s { // after damage, another attempt would fail too
		if g.counter != nil {
			g.counter.Add(-g.bytes)
		}
	}
	return nil
}

// pieces returns the bounds that divide a span, by the files of the lowest level.
func (e *engine) pieces(s span) (bounds [][]byte, err error) {
	files, err := e.bottomFiles(s.start(), s.end())
	bounds = [][]byte{s.start()}
	size := uint64(0)
	for _, file := range files {
		if size >= pieceBytes {
			bounds = append(bounds, file.Smallest.UserKey)
			size = 0
		}
		size += file.Size
	}
	return append(bounds, s.end()), err
}

// deleteOwnFiles deletes the files of the lowest level that have only keys of k. Unlike a
// compaction, it needs no space, and doesn't wait for the snapshots of other machines.
func (e *engine) deleteOwnFiles(k keyspace) error {
	files, err := e.bottomFiles(k.position(), k.end())
	files = slices.DeleteFunc(files, func(file pebble.SSTableInfo) bool {
		return bytes.Compare(file.Smallest.UserKey, k.position()) < 0 || bytes.Compare(file.Largest.UserKey, k.end()) >= 0
	})
	if len(files) == 0 {
		return err
	}
	end := append(bytes.Clone(files[len(files)-1].Largest.UserKey), 0)
	return e.db.Excise(context.Background(), pebble.KeyRange{Start: files[0].Smallest.UserKey, End: end})
}

// bottomFiles returns the sorted files of the lowest level that overlap a range.
func (e *engine) bottomFiles(start, end []byte) ([]pebble.SSTableInfo, error) {
	levels, err := e.db.SSTables(pebble.WithKeyRangeFilter(start, end))
	if err != nil {
		return nil, err
	}
	return levels[len(levels)-1], nil
}

// pause reports whether d has passed before ctx was done.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
