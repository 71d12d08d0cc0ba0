package objectlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
)

const (
	testInterval = 100 * time.Millisecond
	testLatency  = 30 * time.Millisecond
	nodeLogsKey  = "1/" + nodeLogFolder
)

// process is a running Node with its own view of a store.
type process struct {
	t *testing.T
	*Node
	store shared.Store
	// paid counts the creations and listings, and gets the reads.
	paid, gets atomic.Int64
	killed     atomic.Bool
	stop       func()
}

func startProcess(t *testing.T, store *storetest.Memory, interval, latency time.Duration) *process {
	p := &process{t: t}
	p.store = storetest.Intercept(store, func(_ context.Context, call storetest.Call) error {
		time.Sleep(latency)
		switch {
		case p.killed.Load():
			return errors.New("killed")
		case call.Op == storetest.Get:
			p.gets.Add(1)
		case call.Op != storetest.Delete:
			p.paid.Add(1)
		}
		return call.Do()
	})
	p.Node = NewNode(testNodeConfig(p.store, interval))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { p.Run(ctx) })
	p.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(p.stop)
	return p
}

func (p *process) kill() {
	p.killed.Store(true)
	p.stop()
}

func (p *process) config(prefix string) Config {
	return Config{Store: p.store, Prefix: prefix, Node: p.Node}
}

// write creates a log, and appends batches.
func (p *process) write(prefix string, batches ...string) *Log {
	p.t.Helper()
	must(p.t, Create(p.t.Context(), p.config(prefix), new(state).write))
	l, err := Open(p.t.Context(), p.config(prefix), 1, new(state).replay())
	must(p.t, err)
	for _, batch := range batches {
		must(p.t, l.Append(p.t.Context(), []byte(batch)))
	}
	return l
}

// purge removes a table, as a datanode does.
func (p *process) purge(table string) error {
	ctx := p.t.Context()
	must(p.t, p.store.Create(ctx, tombstoneOf(p.relative(table)), []byte("purged")))
	if err := p.Purge(ctx, table); err != nil {
		return err
	}
	return objects{p.store, table}.deleteIf(ctx, "", func(shared.Object) bool { return true })
}

// intercept sends the calls for node logs through f.
func (p *process) intercept(f storetest.Interceptor) {
	p.cfg.Store = shared.WithRetries(storetest.Intercept(p.store, f))
}

func (p *process) wantOpening(prefix string, epoch uint64, want ...string) {
	p.t.Helper()
	st := &state{}
	if _, err := Open(p.t.Context(), p.config(prefix), epoch, st.replay()); err != nil || !slices.Equal(st.batches, want) {
		p.t.Errorf("%s has %v (%v), want %v", prefix, st.batches, err, want)
	}
}

// simulateNodes runs a test with a process that batches, and one that doesn't.
func simulateNodes(t *testing.T, test func(t *testing.T, store *storetest.Memory, batching, other *process)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		store := &storetest.Memory{}
		test(t, store, startProcess(t, store, testInterval, testLatency), startProcess(t, store, 0, testLatency))
	})
}

// keysWith returns the keys of the objects that contain text.
func keysWith(t *testing.T, store *storetest.Memory, text string) []string {
	return slices.DeleteFunc(store.Keys(""), func(key string) bool {
		data, _ := store.Get(t.Context(), key)
		return !bytes.Contains(data, []byte(text))
	})
}

func TestRequestsOfANodeHardlyGrowWithItsRegions(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, _ *process) {
		const regions, duration, pause = 100, 3 * time.Minute, 2 * time.Second
		var writers sync.WaitGroup
		for i := range regions {
			l := p.write(fmt.Sprintf("1/2/%d/", i))
			p.paid.Store(0)
			writers.Go(func() {
				time.Sleep(time.Duration(regions-i) * 230 * time.Millisecond)
				for began := time.Now(); time.Since(began) < duration; time.Sleep(pause) {
					must(t, l.Append(t.Context(), []byte("a")))
				}
			})
		}
		began := time.Now()
		writers.Wait()
		if rate := float64(p.paid.Load()) / time.Since(began).Seconds(); rate > 12.5 {
			t.Errorf("%.1f requests a second", rate)
		}
		if segments := len(store.Keys(nodeLogsKey)); segments > segmentsPerRegion*regions+1 {
			t.Errorf("the store has %d segments", segments)
		}
	})
}

func TestNodeLogEndsAtItsSize(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, _ *process) {
		large := strings.Repeat("a", maxUnflushedBytes)
		for i := range maxNodeLogBytes / maxUnflushedBytes {
			p.write(fmt.Sprintf("1/2/%d/", i), "first", large)
		}
		time.Sleep(time.Second)
		if left := store.Keys(nodeLogsKey); len(left) > 1 {
			t.Errorf("%d segments are left", len(left))
		}
	})
}

func TestIdleProcessHasNoNodeLog(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		p.write(testPrefix, "a", "b")
		time.Sleep(3 * defaultMaxAge)
		p.paid.Store(0)
		time.Sleep(time.Hour)
		if requests := p.paid.Load(); requests > 4 {
			t.Errorf("%d requests in an idle hour", requests)
		}
		other.wantOpening(testPrefix, 2, "a", "b")
		if left := store.Keys(nodeLogsKey); len(left) > 0 {
			t.Errorf("%v are left", left)
		}
	})
}

func TestFirstBatchedWriteFollowsAnObjectThatTheReleaseRefuses(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, _ *process) {
		p.write(testPrefix, "a")
		data, err := store.Get(t.Context(), testPrefix+logName(2))
		must(t, err)
		if data[0] == 1 || len(store.Keys(nodeLogsKey)) > 1 {
			t.Errorf("the link has format %d, and the store has %v", data[0], store.Keys(""))
		}
	})
}

func TestRegionsOfAFailedProcessShareOneRead(t *testing.T) {
	simulateNodes(t, func(t *testing.T, _ *storetest.Memory, p, other *process) {
		const regions = 20
		for i := range regions {
			p.write(fmt.Sprintf("1/2/%d/", i), "a", "b", "c")
		}
		p.kill()
		for i := range regions {
			other.wantOpening(fmt.Sprintf("1/2/%d/", i), 2, "a", "b", "c")
		}
		const manifestFenceAndLink, segments = 3, 2
		if gets := other.gets.Load(); gets > regions*(manifestFenceAndLink+segments)+2 {
			t.Errorf("%d reads", gets)
		}
	})
}

func TestDistantOpenerSealsABusyNodeLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &storetest.Memory{}
		p := startProcess(t, store, 10*time.Millisecond, 15*time.Millisecond)
		p.write(testPrefix, "a", "b")
		busy := p.write("1/2/4/")
		var stop atomic.Bool
		var writer sync.WaitGroup
		writer.Go(func() {
			for began := time.Now(); !stop.Load(); must(t, busy.Append(t.Context(), []byte("c"))) {
				if time.Since(began) > 5*time.Second {
					t.Error("the opener has not sealed the node log")
					return
				}
			}
		})
		startProcess(t, store, 0, 80*time.Millisecond).wantOpening(testPrefix, 2, "a", "b")
		stop.Store(true)
		writer.Wait()
	})
}

func TestSweepDeletesTheNodeLogOfAFailedProcess(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		p.write(testPrefix, "first", "second")
		p.kill()
		time.Sleep(4 * defaultMaxAge)
		if keys := keysWith(t, store, "second"); !slices.Equal(keys, []string{testPrefix + spillName(2)}) {
			t.Errorf("the batch is in %v", keys)
		}
		other.wantOpening(testPrefix, 2, "first", "second")
	})
}

func TestPurgeRemovesOnlyTheBatchesOfItsTable(t *testing.T) {
	for _, killed := range []bool{false, true} {
		simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
			p.write("1/2/0/", "first", "secret").Close()
			kept := p.write("1/20/0/", "a", "b")
			if killed {
				p.kill()
			}
			must(t, other.purge("1/2/"))
			if keys := keysWith(t, store, "secret"); len(keys) > 0 {
				t.Errorf("killed: %t: the batch is in %v", killed, keys)
			}
			want := []string{"a", "b"}
			if !killed {
				must(t, kept.Append(t.Context(), []byte("c")))
				want = append(want, "c")
			}
			other.wantOpening("1/20/0/", 2, want...)
		})
	}
}

func TestPurgesReadEachSegmentOnceAndSealNoOtherNodeLog(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		p.write(testPrefix, "a", "b", "c")
		before := store.Keys("1/")
		must(t, other.purge("1/5/"), other.purge("1/6/"))
		if gets := other.gets.Load(); gets != 3 || !slices.Equal(store.Keys("1/"), before) {
			t.Errorf("%d reads, and the store has %v", gets, store.Keys(""))
		}
	})
}

func TestWritesGoOnWhileOnlyNodeLogsFail(t *testing.T) {
	for name, fault := range map[string]func(context.Context) error{
		"refused": func(context.Context) error { return errors.New("access denied") },
		"hanging": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
			var broken, reported atomic.Bool
			p.cfg.ReportBatching = func(err error) { reported.Store(err != nil) }
			p.intercept(func(ctx context.Context, call storetest.Call) error {
				if broken.Load() && call.Op == storetest.Create {
					return fault(ctx)
				}
				return call.Do()
			})
			l := p.write(testPrefix, "a", "a")
			broken.Store(true)
			var waited time.Duration
			for range 100 {
				began := time.Now()
				must(t, l.Append(t.Context(), []byte("a")))
				waited += time.Since(began)
				time.Sleep(3 * time.Second)
			}
			if waited > 2*segmentTimeout || !reported.Load() {
				t.Errorf("%s: the writes took %s, and the failure was reported: %t", name, waited, reported.Load())
			}
			broken.Store(false)
			time.Sleep(2 * failurePause)
			must(t, l.Append(t.Context(), []byte("a")), l.Append(t.Context(), []byte("a")))
			if reported.Load() || len(store.Keys(nodeLogsKey)) != 2 {
				t.Errorf("%s: batching has not resumed: %v", name, store.Keys(nodeLogsKey))
			}
			other.wantOpening(testPrefix, 2, slices.Repeat([]string{"a"}, 104)...)
		})
	}
}

func TestRareWritesNeedOneRequestEach(t *testing.T) {
	simulateNodes(t, func(t *testing.T, _ *storetest.Memory, p, _ *process) {
		l := p.write(testPrefix, "a")
		time.Sleep(2 * defaultMaxAge)
		p.paid.Store(0)
		const writes, sweeps = 10, 10
		for range writes {
			must(t, l.Append(t.Context(), []byte("a")))
			time.Sleep(defaultMaxAge * 3 / 2)
		}
		if requests := p.paid.Load(); requests > writes+sweeps {
			t.Errorf("%d requests", requests)
		}
	})
}

func TestPurgesLeaveNothingOfARunningProcess(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		for i := range 20 {
			table := fmt.Sprintf("1/%d/", i+2)
			p.write(table+"0/", "a", "b", "c").Close()
			must(t, other.purge(table))
		}
		time.Sleep(2 * defaultMaxAge)
		if left := store.Keys(nodeLogsKey); len(left) > 0 {
			t.Errorf("%v are left", left)
		}
	})
}

func TestPurgeFindsTheRecordOfACancelledAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &storetest.Memory{}
		l := startProcess(t, store, time.Second, 0).write(testPrefix, "a", "b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := l.Append(ctx, []byte("secret")); err == nil {
			t.Fatal("the append has not waited")
		}
		l.Close()
		l.AwaitLastRecord(t.Context())
		if len(keysWith(t, store, "secret")) == 0 {
			t.Error("the record is still on its way")
		}
		must(t, startProcess(t, store, 0, 0).purge("1/2/"))
		if keys := keysWith(t, store, "secret"); len(keys) > 0 {
			t.Errorf("the batch is in %v", keys)
		}
	})
}
