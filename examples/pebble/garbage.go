package main

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// A keyspace is due for a compaction if more than 1/garbageDivisor of it is garbage.
	garbageDivisor = 4
	// Due keyspaces wait until they have urgentBytes of garbage together, or for maxDelay.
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

// due returns the garbage of each keyspace that is due, and the sum. A dropped keyspace is urgent,
// and is returned once.
func (g *garbage) due(size func(keyspace) uint64) (due map[keyspace]*atomic.Uint64, total uint64) {
	g.mu.Lock()
	due = maps.Clone(g.counters)
	dropped := g.dropped
	g.dropped = nil
	g.mu.Unlock()
	for k, counter := range due {
		if count := counter.Load(); count > 0 && count > size(k)/garbageDivisor {
			total += count
		} else {
			delete(due, k)
		}
	}
	for _, k := range dropped {
		due[k] = &atomic.Uint64{}
		total += urgentBytes
	}
	return due, total
}

// reclaimSpace compacts the keyspaces with much garbage, until ctx is done.
func (e *engine) reclaimSpace(ctx context.Context) {
	compactedAt := time.Now()
	retryPause := maxDelay
	for pause(ctx, time.Second) {
		e.garbage.puts.Store(0)
		e.garbage.deletes.Store(0)
		due, total := e.garbage.due(e.size)
		if total == 0 || total < urgentBytes && time.Since(compactedAt) < maxDelay {
			continue
		}
		var err error
		for _, k := range slices.Sorted(maps.Keys(due)) {
			err = cmp.Or(err, e.compact(ctx, k, due[k]))
		}
		if err == nil {
			retryPause = maxDelay
		} else if ctx.Err() == nil { // each attempt may fill the disk
			slog.Warn("a compaction has failed, so some disk space is not freed yet", "error", err.Error())
			pause(ctx, retryPause)
			retryPause = min(4*retryPause, maxRetryPause)
		}
		compactedAt = time.Now()
	}
}

// compact compacts a keyspace in pieces, and lowers its counter. It pauses for half of the time.
func (e *engine) compact(ctx context.Context, k keyspace, counter *atomic.Uint64) error {
	freed := counter.Load()
	bounds, err := e.pieces(k)
	for i := 1; i < len(bounds) && err == nil; i++ {
		began := time.Now()
		err = e.db.Compact(ctx, bounds[i-1], bounds[i], false)
		pause(ctx, time.Since(began))
	}
	if e.checkRead(err) != nil && e.Damage() == nil {
		return err
	}
	counter.Add(-freed) // after damage, another attempt would fail too
	return nil
}

// pieces returns the bounds that divide a keyspace, by the files of the lowest level.
func (e *engine) pieces(k keyspace) (bounds [][]byte, err error) {
	files, err := e.bottomFiles(k)
	bounds = [][]byte{k.position()}
	size := uint64(0)
	for _, file := range files {
		if size >= pieceBytes {
			bounds = append(bounds, file.Smallest.UserKey)
			size = 0
		}
		size += file.Size
	}
	return append(bounds, k.end()), err
}

// deleteOwnFiles deletes the files of the lowest level that have only keys of k. Unlike a
// compaction, it needs no space, and doesn't wait for the snapshots of other machines.
func (e *engine) deleteOwnFiles(k keyspace) error {
	files, err := e.bottomFiles(k)
	files = slices.DeleteFunc(files, func(file pebble.SSTableInfo) bool {
		return bytes.Compare(file.Smallest.UserKey, k.position()) < 0 || bytes.Compare(file.Largest.UserKey, k.end()) >= 0
	})
	if len(files) == 0 {
		return err
	}
	end := append(bytes.Clone(files[len(files)-1].Largest.UserKey), 0)
	return e.db.Excise(context.Background(), pebble.KeyRange{Start: files[0].Smallest.UserKey, End: end})
}

// bottomFiles returns the sorted files of the lowest level whose ranges overlap k.
func (e *engine) bottomFiles(k keyspace) ([]pebble.SSTableInfo, error) {
	levels, err := e.db.SSTables(pebble.WithKeyRangeFilter(k.position(), k.end()))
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
