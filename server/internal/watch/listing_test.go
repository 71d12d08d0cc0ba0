package watch

import (
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// countedTopic returns a topic with n events of 1 KB. made counts the events. If end is not nil,
// the list fails with it after the last event.
func countedTopic(n int, made *int, end error) Topic[metasrvpb.WatchCatalogResponse, *metasrvpb.CatalogEvent] {
	return Topic[metasrvpb.WatchCatalogResponse, *metasrvpb.CatalogEvent]{
		InitialEvents: func(state.View) iter.Seq2[*metasrvpb.CatalogEvent, error] {
			return func(yield func(*metasrvpb.CatalogEvent, error) bool) {
				for i := range n {
					*made++
					if !yield(&metasrvpb.CatalogEvent{Revision: uint64(i + 1)}, nil) {
						return
					}
				}
				if end != nil {
					yield(nil, end)
				}
			}
		},
		EventSize: func(*metasrvpb.CatalogEvent) int { return 1 << 10 },
		NewMessage: func(_ state.View, h *metasrvpb.ResponseHeader, e []*metasrvpb.CatalogEvent, revision uint64) *metasrvpb.WatchCatalogResponse {
			return &metasrvpb.WatchCatalogResponse{Header: h, Events: e, Revision: revision}
		},
	}
}

// readAll reads a list to its end, and returns the number of events. It fails if an event is
// missing or repeated.
func readAll(t *testing.T, l *listingReader) (events int) {
	t.Helper()
	for i := 0; ; i++ {
		page, last, err := l.next(t.Context())
		if err != nil {
			t.Error(err)
			return events
		}
		m := &metasrvpb.WatchCatalogResponse{}
		if err := state.Decode(page, m); err != nil {
			t.Error(err)
			return events
		}
		for _, e := range m.GetEvents() {
			if events++; e.GetRevision() != uint64(events) {
				t.Errorf("event %d is the one of %d", events, e.GetRevision())
			}
		}
		if last != (m.GetRevision() == 7) {
			t.Errorf("page %d has revision %d, last: %t", i, m.GetRevision(), last)
		}
		if last {
			return events
		}
	}
}

// Watches that begin together must share one list. Each page must be made only when a reader needs
// it. The list must end with its last reader.
func TestBeginningsAreShared(t *testing.T) {
	for _, n := range []int{0, 1, 127, 128, 129, 1000} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			made, begun := 0, 0
			begin := func() *sharedListing {
				begun++
				return newSharedListing(countedTopic(n, &made, nil), fixedRevision{revision: 7})
			}
			var lists SharedListingCache
			stays := lists.newReader(0, begin)
			var wg sync.WaitGroup
			for range 20 {
				l := lists.newReader(7, begin)
				wg.Go(func() {
					defer l.close()
					if got := readAll(t, l); got != n {
						t.Errorf("a reader got %d events, want %d", got, n)
					}
				})
			}
			wg.Wait()
			if made != n || begun != 1 {
				t.Errorf("%d events were made in %d lists, want %d in one", made, begun, n)
			}
			newer := lists.newReader(8, begin)
			if newer.list == stays.list {
				t.Error("a watch got a list from before what it has seen")
			}
			newer.close()
			stays.close()
			if lists.current != nil {
				t.Error("a list without readers is kept")
			}
		})
	}
}

func TestListThatFails(t *testing.T) {
	made, broken := 0, errors.New("broken")
	var lists SharedListingCache
	begin := func() *sharedListing {
		return newSharedListing(countedTopic(300, &made, broken), fixedRevision{revision: 7})
	}
	// The second reader must get the same pages.
	for _, l := range []*listingReader{lists.newReader(0, begin), lists.newReader(0, begin)} {
		defer l.close()
		for i := 0; ; i++ {
			_, last, err := l.next(t.Context())
			if last {
				t.Fatal("a list that failed has a last page")
			}
			if err != nil {
				if !errors.Is(err, broken) || i < 1 {
					t.Errorf("page %d: %v", i, err)
				}
				break
			}
		}
	}
}

// A long list must keep only a few pages. A reader that stops reading is left behind, but must
// still get every page.
func TestListsKeepFewPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const events = 40_000 // 1 KB each
		made := 0
		var lists SharedListingCache
		begin := func() *sharedListing {
			topic := countedTopic(events, &made, nil)
			message := topic.NewMessage
			topic.NewMessage = func(v state.View, h *metasrvpb.ResponseHeader, e []*metasrvpb.CatalogEvent, revision uint64) *metasrvpb.WatchCatalogResponse {
				for _, event := range e {
					event.Change = &metasrvpb.CatalogEvent_Catalog{Catalog: &metasrvpb.CatalogInfo{Name: strings.Repeat("x", 1<<10)}}
				}
				return message(v, h, e, revision)
			}
			return newSharedListing(topic, fixedRevision{revision: 7})
		}
		fast, slow := lists.newReader(0, begin), lists.newReader(0, begin)
		defer slow.close()
		highest := 0
		for last := false; !last; {
			var err error
			if _, last, err = fast.next(t.Context()); err != nil {
				t.Fatal(err)
			}
			highest = max(highest, fast.list.bytes)
		}
		if highest > 2*maxListingBufferBytes {
			t.Errorf("the list kept %d bytes, of %d", highest, events<<10)
		}
		fast.close()
		if got := readAll(t, slow); got != events {
			t.Errorf("the slow reader got %d events, want %d", got, events)
		}
	})
}
