package zones

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/keyhistory"
	"github.com/metasrv/metasrv/internal/devtools/keyhttp"
	"github.com/metasrv/metasrv/internal/loadgen"
)

const (
	// The load is light, because several clusters share the machine. These are the longest pauses
	// between the requests of a zone.
	maxWritePause, maxReadPause = 400 * time.Millisecond, 600 * time.Millisecond
	// hotKeys is the number of keys that all clients share. They cover all regions.
	hotKeys = 24
	// minStall is the shortest write that counts as a stall.
	minStall = 500 * time.Millisecond
)

// load is the writes and reads of some zones, on the rows or on the metadata. A write doesn't wait
// for earlier writes, so a region that stalls doesn't keep the load from the other regions.
type load struct {
	cluster *cluster
	name    string
	storeOf func(zone string) keyhttp.Store
	history *keyhistory.History
	// stop cancels the requests that are running. It may be called twice.
	stop func()
	// showsPending is true if a read may see a write that is not acknowledged, and a later read may
	// miss it. The example database allows that, so the history omits the first of these reads.
	showsPending bool

	mu sync.Mutex
	// writes has the writes of each zone, also those that are running.
	writes map[string][]*write
	// pending has the values that were sent and are not acknowledged.
	pending map[string]bool
	lastErr error
}

// write lasts from its first attempt until an attempt succeeds.
type write struct{ began, succeeded time.Time }

func (c *cluster) writeRows(zones ...string) *load {
	l := &load{name: "rows", storeOf: func(zone string) keyhttp.Store { return c.clients[zone].rows }, showsPending: c.tsdb}
	return c.startLoad(l, zones)
}

func (c *cluster) writeMetadata(zones ...string) *load {
	l := &load{name: "metadata", storeOf: func(zone string) keyhttp.Store { return c.clients[zone].metadata }}
	return c.startLoad(l, zones)
}

func (c *cluster) startLoad(l *load, zones []string) *load {
	l.cluster = c
	l.history = keyhistory.New()
	l.writes = map[string][]*write{}
	l.pending = map[string]bool{}
	ctx, cancel := context.WithCancel(c.t.Context())
	var clients sync.WaitGroup
	for id, zone := range zones {
		clients.Go(func() {
			for loadgen.Sleep(ctx, rand.N(maxWritePause)) {
				clients.Go(func() { l.write(ctx, id, zone) })
			}
		})
		clients.Go(func() {
			for loadgen.Sleep(ctx, rand.N(maxReadPause)) {
				_ = l.read(ctx, id, zone, l.randomKey())
			}
		})
	}
	l.stop = func() {
		cancel()
		clients.Wait()
	}
	c.t.Cleanup(l.stop)
	time.Sleep(2 * time.Second) // the clients connect, and fetch their routes
	return l
}

func (l *load) randomKey() string { return l.history.KeyOf(rand.IntN(hotKeys)) }

// write makes attempts until one succeeds, or ctx is done.
func (l *load) write(ctx context.Context, id int, zone string) {
	w := &write{began: time.Now()}
	l.mu.Lock()
	l.writes[zone] = append(l.writes[zone], w)
	l.mu.Unlock()
	for l.attempt(ctx, id, zone) != nil {
		if !loadgen.Sleep(ctx, maxWritePause) {
			return
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	w.succeeded = time.Now()
}

// attempt puts a new value into a random key.
func (l *load) attempt(ctx context.Context, id int, zone string) error {
	key := l.randomKey()
	began := l.history.Tick()
	op := keyhistory.Operation{Kind: keyhistory.Put, Value: fmt.Sprint(zone, began), Outcome: keyhistory.Unknown}
	l.mu.Lock()
	l.pending[op.Value] = true
	l.mu.Unlock()

	err := l.storeOf(zone).Write(ctx, key, op.Value)

	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		op.Outcome = keyhistory.Succeeded
		delete(l.pending, op.Value)
	} else if ctx.Err() == nil {
		l.lastErr = err
	}
	l.history.Record(id, key, began, op)
	return err
}

func (l *load) read(ctx context.Context, id int, zone, key string) error {
	began := l.history.Tick()
	value, err := l.storeOf(zone).Read(ctx, key)
	l.mu.Lock()
	omit := l.showsPending && l.pending[value]
	l.mu.Unlock()
	if err == nil && !omit {
		l.history.Record(id, key, began, keyhistory.Operation{Kind: keyhistory.Get, Value: value, Outcome: keyhistory.Succeeded})
	}
	return err
}

// checkHistory stops the load, reads each key once more, and checks that all is linearizable.
func (l *load) checkHistory() {
	c := l.cluster
	l.stop()
	for _, key := range l.history.Keys() {
		c.await("the last read of "+key, setupTimeout, func(ctx context.Context) error { return l.read(ctx, 0, "b", key) })
	}
	dir := filepath.Join(c.dir, l.name)
	c.must(os.Mkdir(dir, 0o700))
	l.history.Check(c.t, dir)
}

// awaitFlowing waits until the writes that the zones have begun so far have succeeded.
func (l *load) awaitFlowing(zones ...string) {
	l.cluster.t.Helper()
	now := time.Now()
	isWaiting := func(w *write) bool { return w.succeeded.IsZero() && w.began.Before(now) }
	l.cluster.await("writes of "+l.name+" succeed", setupTimeout, func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, zone := range zones {
			if slices.ContainsFunc(l.writes[zone], isWaiting) {
				return fmt.Errorf("a write in zone %s is waiting; last error: %w", zone, l.lastErr)
			}
		}
		return nil
	})
}

// stall is a time in which a write was waiting, counted from the start of a fault.
type stall struct{ from, to time.Duration }

type stalls []stall

// stallsSince returns when any slow write of the zones was waiting, and logs these times.
func (l *load) stallsSince(start time.Time, zones ...string) stalls {
	l.cluster.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	var all stalls
	for _, zone := range zones {
		for _, w := range l.writes[zone] {
			ended := cmp.Or(w.succeeded, time.Now())
			if ended.After(start) && ended.Sub(w.began) >= minStall {
				all = append(all, stall{from: max(w.began.Sub(start), 0), to: ended.Sub(start)})
			}
		}
	}
	all = all.merged()
	l.cluster.logf("writes of %s in %v stalled: %.500v; last error: %v", l.name, zones, all, l.lastErr)
	return all
}

// merged joins the stalls that overlap.
func (all stalls) merged() (merged stalls) {
	slices.SortFunc(all, func(a, b stall) int { return cmp.Compare(a.from, b.from) })
	for _, s := range all {
		if last := len(merged) - 1; last >= 0 && s.from <= merged[last].to {
			merged[last].to = max(merged[last].to, s.to)
		} else {
			merged = append(merged, s)
		}
	}
	return merged
}

func (all stalls) longest() (longest time.Duration) {
	for _, s := range all {
		longest = max(longest, s.to-s.from)
	}
	return longest
}

func (all stalls) total() (total time.Duration) {
	for _, s := range all {
		total += s.to - s.from
	}
	return total
}

func (all stalls) String() string {
	var spans []string
	for _, s := range all {
		spans = append(spans, fmt.Sprintf("%.1f–%.1f s", s.from.Seconds(), s.to.Seconds()))
	}
	return cmp.Or(strings.Join(spans, ", "), "never")
}
