package objectlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/storetest"
)

func copyObjects(t *testing.T, from, to *storetest.Memory, prefix string) {
	for _, key := range from.Keys(prefix) {
		data, err := from.Get(t.Context(), key)
		must(t, err, to.Create(t.Context(), key, data))
	}
}

// wantAllOrDamage accepts an opening that has all batches, or that reports damage.
func (p *process) wantAllOrDamage(want ...string) {
	p.t.Helper()
	st := &state{}
	_, err := Open(p.t.Context(), p.config(testPrefix), 2, st.replay())
	if !errors.Is(err, ErrDamaged) && !slices.Equal(st.batches, want) {
		p.t.Errorf("the region has opened with %v (%v), want %v or ErrDamaged", st.batches, err, want)
	}
}

// loseSegment fills a node log, kills its process, and deletes the segment with "c".
func loseSegment(t *testing.T, store *storetest.Memory, p *process) (putBack func()) {
	p.write(testPrefix, "a", "b", "c", "d")
	p.kill()
	return loseObject(t, store, store.Keys(nodeLogsKey)[2])
}

func loseObject(t *testing.T, store *storetest.Memory, key string) (putBack func()) {
	data, err := store.Get(t.Context(), key)
	must(t, err, store.Delete(t.Context(), []string{key}))
	return func() { must(t, store.Create(t.Context(), key, data)) }
}

func TestLostSegmentFailsTheOpeningUntilItIsBack(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		putBack := loseSegment(t, store, p)
		if _, err := Open(t.Context(), other.config(testPrefix), 2, new(state).replay()); !errors.Is(err, ErrDamaged) {
			t.Errorf("got %v", err)
		}
		time.Sleep(4 * defaultMaxAge) // sweeps must keep the other segments
		putBack()
		other.wantOpening(testPrefix, 3, "a", "b", "c", "d")
	})
}

const otherTable = "1/20/"

// loseLastSegment fills a node log, kills its process, and deletes the segment with "c". It returns
// after three openings have failed.
func loseLastSegment(t *testing.T, store *storetest.Memory, p, other *process) (putBack func()) {
	p.write(otherTable+"0/", "x", "y")
	p.write(testPrefix, "a", "b", "c")
	p.kill()
	key := slices.Max(store.Keys(nodeLogsKey))
	create := loseObject(t, store, key)
	for epoch := uint64(2); epoch <= 4; epoch++ {
		if _, err := Open(t.Context(), other.config(testPrefix), epoch, new(state).replayOfAtLeast(3)); !errors.Is(err, ErrDamaged) {
			t.Errorf("epoch %d: got %v", epoch, err)
		}
	}
	return func() {
		must(t, store.Delete(t.Context(), []string{key})) // the seal
		create()
		time.Sleep(2 * contentLifetime)
	}
}

func TestLostLastSegmentCanBePutBackAfterASweep(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		putBack := loseLastSegment(t, store, p, other)
		time.Sleep(4 * defaultMaxAge)
		putBack()
		other.wantOpening(testPrefix, 5, "a", "b", "c")
		time.Sleep(4 * defaultMaxAge)
		if left := slices.DeleteFunc(store.Keys(nodeLogsKey), func(key string) bool { return !strings.Contains(key, wantedFolder) }); len(left) > 0 {
			t.Errorf("%v are left", left)
		}
	})
}

func TestPurgeWaitsForTheLostSegmentOfAnotherTable(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		putBack := loseLastSegment(t, store, p, other)
		if err := other.purge(otherTable); !errors.Is(err, ErrDamaged) {
			t.Errorf("got %v", err)
		}
		putBack()
		other.wantOpening(testPrefix, 5, "a", "b", "c")
		must(t, other.Purge(t.Context(), otherTable))
	})
}

func TestRepeatedOpeningsOfADamagedLogLeaveOneFence(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		loseLastSegment(t, store, p, other)
		if keys := store.Keys(testPrefix + logFolder); len(keys) != 3 {
			t.Errorf("the log has %v, want a fence, the link and a fence", keys)
		}
	})
}

func TestErrorNamesTheFolderOfALostFlush(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		p.write(testPrefix, "a", "b")
		time.Sleep(2 * defaultMaxAge)
		p.kill()
		folder := testPrefix + logFolder
		loseObject(t, store, slices.Max(store.Keys(folder)))
		if _, err := Open(t.Context(), other.config(testPrefix), 2, new(state).replay()); !strings.Contains(fmt.Sprint(err), folder) {
			t.Errorf("got %v, want the name %s", err, folder)
		}
	})
}

func TestSalvageKeepsTheBatchesBeforeALostSegment(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		loseSegment(t, store, p)
		st := &state{}
		damage := mustFindDamage(t, other.config(testPrefix), st.replay())
		must(t, damage.Overwrite(t.Context(), 1, st.write))
		other.wantOpening(testPrefix, 2, "a", "b")
	})
}

func TestMissingNodeLogIsNoticed(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, _ *process) {
		p.write(testPrefix, "a", "b", "c")
		busy := p.write("1/9/0/")
		copied := &storetest.Memory{}
		copyObjects(t, store, copied, testPrefix) // digits sort before "nodes/"
		for began := time.Now(); time.Since(began) < time.Minute; {
			must(t, busy.Append(t.Context(), []byte("x")))
		}
		copyObjects(t, store, copied, nodeLogsKey)
		startProcess(t, copied, 0, 0).wantAllOrDamage("a", "b", "c")
	})
}

func TestLostSpillIsNoticed(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		p.write(testPrefix, "a", "b", "c")
		p.kill()
		time.Sleep(4 * defaultMaxAge)
		must(t, store.Delete(t.Context(), []string{testPrefix + spillName(2)}))
		other.wantAllOrDamage("a", "b", "c")
	})
}

func TestSweepKeepsTheBatchesOfARegionThatIsPutBack(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		p.write(testPrefix, "a", "b", "c")
		p.kill()
		saved := &storetest.Memory{}
		copyObjects(t, store, saved, testPrefix)
		must(t, store.Delete(t.Context(), store.Keys(testPrefix)))
		time.Sleep(4 * defaultMaxAge)
		copyObjects(t, saved, store, testPrefix)
		other.wantAllOrDamage("a", "b", "c")
	})
}

func TestRepeatedSalvageKeepsTheSameBatches(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		loseSegment(t, store, p)
		damage := mustFindDamage(t, other.config(testPrefix), new(state).replay())
		if damage.Overwrite(t.Context(), 1, func(io.Writer) error { return context.Canceled }) == nil {
			t.Fatal("the checkpoint has not failed")
		}
		st := &state{}
		damage = mustFindDamage(t, other.config(testPrefix), st.replay())
		must(t, damage.Overwrite(t.Context(), 1, st.write))
		other.wantOpening(testPrefix, 2, "a", "b")
	})
}

func TestPurgeRemovesADamagedSegment(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		p.write("1/2/0/", "first", "secret").Close()
		store.FlipBit(store.Keys(nodeLogsKey)[1], 20)
		err := other.purge("1/2/")
		if keys := keysWith(t, store, "secret"); err != nil || len(keys) > 0 {
			t.Errorf("the batch is in %v (%v)", keys, err)
		}
	})
}

func TestDamagedSegmentSparesRegionsWithLaterRecords(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		l := p.write(testPrefix, "a")
		p.write("1/9/0/", "x", "y")
		must(t, l.Append(t.Context(), []byte("b")), l.Append(t.Context(), []byte("c")))
		p.kill()
		store.FlipBit(keysWith(t, store, "9/0/")[0], 20)
		other.wantOpening(testPrefix, 2, "a", "b", "c")
	})
}

func TestSegmentCanBePutBackAfterASweep(t *testing.T) {
	simulateNodes(t, func(t *testing.T, store *storetest.Memory, p, other *process) {
		p.write(testPrefix, "a", "b")
		must(t, p.write("1/8/0/", "x", "y").Unlink(t.Context()))
		p.kill()
		key := store.Keys(nodeLogsKey)[1]
		data, err := store.Get(t.Context(), key)
		must(t, err, store.Delete(t.Context(), []string{key}))
		time.Sleep(4 * defaultMaxAge)
		must(t, store.Create(t.Context(), key, data))
		other.wantOpening(testPrefix, 2, "a", "b")
	})
}
