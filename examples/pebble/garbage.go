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

// total returns the garbage of all keyspaces. Each dropped keyspace counts as urgentBytes.
func (g *garbage) total() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	total := uint64(len(g.dropped)) * urgentBytes
	for _, counter := range g.counters {
		total += counter.Load()
	}
	return total
}

// share is the garbage that a keyspace had at some time. A dropped keyspace has no counter.
type share struct {
	keyspace
	counter *atomic.Uint64
	bytes   uint64
}

// takeShares returns the garbage of all keyspaces, in their order. It returns a dropped one once.
func (g *garbage) takeShares() (shares []share) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for k, counter := range g.counters {
		shares = append(shares, share{k, counter, counter.Load()})
	}
	for _, k := range g.dropped {
		shares = append(shares, share{keyspace: k})
	}
	g.dropped = nil
	slices.SortFunc(shares, func(a, b share) int { return cmp.Compare(a.keyspace, b.keyspace) })
	return shares
}

// span has one large keyspace, or adjacent small ones. Those share their files, so a compaction of
// one would rewrite them all. The sample of one small keyspace would also say little.
type span []share

func (s span) start() []byte { return s[0].position() }
func (s span) end() []byte   { return s[len(s)-1].end() }

// dueSpans returns the spans that need a compaction.
func (e *engine) dueSpans() (due []span) {
	for rest := span(e.garbage.takeShares()); len(rest) > 0; {
		length := 1
		for length < len(rest) && e.size(rest.start(), rest[length].end()) <= pieceBytes {
			length++
		}
		if e.isDue(rest[:length]) {
			due = append(due, rest[:length])
		}
		rest = rest[length:]
	}
	return due
}

func (e *engine) isDue(s span) bool {
	total := uint64(0)
	for _, share := range s {
		if share.counter == nil {
			return true
		}
		total += share.bytes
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
		total := e.garbage.total()
		if total == 0 || total < tolerated+urgentBytes && time.Since(checkedAt) < maxDelay {
			continue
		}
		var err error
		for _, s := range e.dueSpans() {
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
		tolerated = min(total, e.garbage.total())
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
	for _, share := range s { // after damage, another attempt would fail too
		if share.counter != nil {
			share.counter.Add(-share.bytes)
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
