package watch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// feedNode is a node that has only a feed and a view.
type feedNode struct {
	Source
	*machine.Feed
	view fixedRevision
}

type fixedRevision struct {
	state.View
	revision uint64
}

func (v fixedRevision) Revision() uint64 { return v.revision }

func (n *feedNode) View() state.View { return n.view }

func (n *feedNode) Read(ctx context.Context, from uint64) ([]state.Revision, error) {
	return n.Feed.Read(ctx, from)
}

func (n *feedNode) Remembered() (uint64, int) { return n.Feed.Remembered() }

// The index must find each watcher of a key once per matching range, and no other watcher.
func TestRangeIndex(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		key := rapid.StringOfN(rapid.RuneFrom([]rune("abc")), 0, 3, 3)
		watchers := map[*watcher]struct{}{}
		for range rapid.IntRange(0, 12).Draw(t, "watchers") {
			w := &watcher{}
			for range rapid.IntRange(1, 2).Draw(t, "ranges") {
				w.ranges = append(w.ranges, KeyRange{key.Draw(t, "from"), key.Draw(t, "to")})
			}
			watchers[w] = struct{}{}
		}
		x := newRangeIndex(watchers)
		for range 10 {
			k := key.Draw(t, "key")
			got, want := map[*watcher]int{}, map[*watcher]int{}
			x.find(k, func(w *watcher) { got[w]++ })
			for w := range watchers {
				for _, r := range w.ranges {
					if r.contains(k) {
						want[w]++
					}
				}
			}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("%q: found %v, want %v", k, got, want)
			}
		}
	})
}

// A watcher must get each change in its ranges once and in order. It must get whole revisions. It
// must be able to resume after the reported revision. This must hold however the watcher begins,
// lags and is read.
func TestHubAgainstTheHistory(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		n := &feedNode{Feed: machine.NewFeed(0, 1<<30)}
		h := NewHub(n)
		var history []state.Revision
		type reader struct {
			*watcher
			from, upTo uint64
			got        []string
		}
		var readers []*reader
		take := func(r *reader) (idle bool) {
			got, err := r.nextBatch(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			for _, revision := range got.revisions {
				if revision.Number <= r.upTo {
					t.Fatalf("revision %d comes after %d was complete", revision.Number, r.upTo)
				}
				r.got = append(r.got, fmt.Sprint(revision.Number, keysOf(revision)))
			}
			if got.upTo < r.upTo {
				t.Fatalf("complete up to %d, before up to %d", got.upTo, r.upTo)
			}
			r.upTo = got.upTo
			return got.idle
		}
		t.Repeat(map[string]func(*rapid.T){
			"publish": func(t *rapid.T) {
				r := state.Revision{Number: uint64(len(history) + 1)}
				for range rapid.IntRange(1, 3).Draw(t, "changes") {
					r.Changes = append(r.Changes, state.Change{Key: rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(t, "key")})
				}
				history = append(history, r)
				n.Publish([]state.Revision{r})
			},
			"dispatch": func(t *rapid.T) {
				if uint64(len(history)) >= h.nextRevision {
					read, err := n.Read(context.Background(), h.nextRevision)
					if err != nil {
						t.Fatal(err)
					}
					h.dispatch(read[:rapid.IntRange(1, len(read)).Draw(t, "some")])
				}
			},
			"watch": func(t *rapid.T) {
				from := rapid.Uint64Range(1, uint64(len(history))+3).Draw(t, "from")
				ranges := rapid.SampledFrom([][]KeyRange{{{"a", "b"}}, {{"a", "c"}}, {{"b", "e"}}, {{"a", "b"}, {"c", "d"}}}).Draw(t, "ranges")
				readers = append(readers, &reader{watcher: h.addWatcher(ranges, from), from: from, upTo: from - 1})
			},
			"take": func(t *rapid.T) {
				if len(readers) > 0 {
					take(rapid.SampledFrom(readers).Draw(t, "reader"))
				}
			},
			"overflow": func(t *rapid.T) {
				if len(readers) > 0 {
					r := rapid.SampledFrom(readers).Draw(t, "reader")
					r.mu.Lock()
					r.queuedBytes = maxQueueBytes + 1 // the next change makes the watcher lag
					r.mu.Unlock()
				}
			},
		})
		if uint64(len(history)) >= h.nextRevision {
			read, _ := n.Read(context.Background(), h.nextRevision)
			h.dispatch(read)
		}
		for _, r := range readers {
			for !take(r) {
			}
			var want []string
			for i := range history {
				if concerning, ok := r.filterRevision(&history[i]); ok && history[i].Number >= r.from {
					want = append(want, fmt.Sprint(history[i].Number, keysOf(concerning)))
				}
			}
			if !slices.Equal(r.got, want) || r.upTo != max(uint64(len(history)), r.from-1) {
				t.Fatalf("watcher of %v from %d got %q up to %d, want %q up to %d", r.ranges, r.from, r.got, r.upTo, want, len(history))
			}
		}
	})
}

func keysOf(r state.Revision) (keys []string) {
	for _, c := range r.Changes {
		keys = append(keys, c.Key)
	}
	return keys
}

// When the state is replaced, only the watches that lack changes must end.
func TestReplacedStateCutsThoseWhoLackSomething(t *testing.T) {
	n := &feedNode{Feed: machine.NewFeed(10, 1<<20), view: fixedRevision{revision: 10}}
	h := NewHub(n)
	all := []KeyRange{{"", "z"}}
	lacks, future, lags := h.addWatcher(all, 11), h.addWatcher(all, 51), h.addWatcher(all, 11)
	for _, w := range []*watcher{lacks, future} {
		if _, err := w.nextBatch(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	n.Reset(50)
	_, err := n.Read(t.Context(), h.nextRevision)
	e, _ := errors.AsType[*metasrv.Error](err)
	h.skipTo(e.Revision, err)
	for _, w := range []*watcher{lacks, lags} {
		_, err := w.nextBatch(t.Context())
		if e, ok := errors.AsType[*metasrv.Error](err); !ok || !errors.Is(err, metasrv.ErrCompacted) || e.Revision != 51 {
			t.Errorf("one who lacks revisions is told %v", err)
		}
	}
	n.Publish([]state.Revision{{Number: 51, Changes: []state.Change{{Key: "a"}}}})
	read, err := n.Read(t.Context(), h.nextRevision)
	if err != nil {
		t.Fatal(err)
	}
	h.dispatch(read)
	if got, err := future.nextBatch(t.Context()); err != nil || len(got.revisions) != 1 || got.revisions[0].Number != 51 {
		t.Errorf("one who lacks nothing got %v, %v", got, err)
	}
}

// The queue of a watcher must not keep other changes in memory. All changes of an entry share one
// array.
func TestQueueKeepsOnlyWhatConcernsTheWatcher(t *testing.T) {
	n := &feedNode{Feed: machine.NewFeed(0, 1<<20)}
	h := NewHub(n)
	w := h.addWatcher([]KeyRange{{"b", "c"}}, 1)
	if _, err := w.nextBatch(t.Context()); err != nil {
		t.Fatal(err)
	}
	entry := []state.Change{{Key: "a"}, {Key: "b"}, {Key: "c"}}
	h.dispatch([]state.Revision{{Number: 1, Changes: entry[:1:1]}, {Number: 2, Changes: entry[1:2:2]}, {Number: 3, Changes: entry[2:]}})
	if len(w.queue) != 1 || len(w.queue[0].Changes) != 1 || w.queue[0].Changes[0].Key != "b" {
		t.Fatalf("%v waits for the watcher, want the change of b", w.queue)
	}
	if &w.queue[0].Changes[0] == &entry[1] {
		t.Error("the changes of the whole entry are kept")
	}
}

// A client that accepts no message must lose its watch sooner if it was already far behind.
// Otherwise the feed would forget changes that it needs. A client that accepts messages must keep
// its watch, even if it is far behind.
func TestStalledWatcherFarBehindIsCutOffSooner(t *testing.T) {
	n := &feedNode{Feed: machine.NewFeed(10, 64<<20), view: fixedRevision{revision: 10}}
	h := NewHub(n)
	value := make([]byte, 1<<20)
	write := func(mb int) {
		for range mb {
			n.Publish([]state.Revision{{Number: h.nextRevision, Changes: []state.Change{{Key: "k", Value: value}}}})
			read, err := n.Read(t.Context(), h.nextRevision)
			if err != nil {
				t.Fatal(err)
			}
			h.dispatch(read)
		}
	}
	behind, near, takes := h.addWatcher([]KeyRange{{"", "z"}}, 11), h.addWatcher([]KeyRange{{"", "z"}}, 11), h.addWatcher([]KeyRange{{"", "z"}}, 11)
	for _, w := range []*watcher{behind, near, takes} {
		w.resumeRevision.Store(11)
	}
	write(14)
	near.resumeRevision.Store(25)
	for _, w := range []*watcher{behind, near, takes} {
		w.sendStartOffset.Store(1 + h.dispatchedBytes.Load())
	}
	write(3)
	takes.sendStartOffset.Store(1 + h.dispatchedBytes.Load())
	write(2)
	if behind.cancelCause() == nil || near.cancelCause() != nil || takes.cancelCause() != nil {
		t.Errorf("far behind: %v, near: %v, taking: %v; want only the first to be cut off", behind.cancelCause(), near.cancelCause(), takes.cancelCause())
	}
}
