package fsm

import (
	"maps"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Readers come and go while entries are executed. Each reader gets a complete state that never
// changes, and that is not older than the last entry before the read.
func TestReadersGetTheStateOfTheirMoment(t *testing.T) {
	b := newFixture(t)
	var readers sync.WaitGroup
	stop := make(chan struct{})
	for range 3 {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				executed := b.Applied.Index()
				a := b.Applied.Load()
				if a.Index() < executed {
					t.Errorf("a reader got the state at %d after %d was executed", a.Index(), executed)
					return
				}
				for range 2 {
					if !maps.Equal(pairsOf(a.View), stateAt(a.Index())) {
						t.Errorf("the view of index %d is not the state of that index", a.Index())
						return
					}
				}
			}
		})
	}
	for range 3000 {
		b.putNext()
	}
	close(stop)
	readers.Wait()
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}

// No view is taken if nobody reads, because later writes pay for each view.
func TestViewsAreTakenForReadersOnly(t *testing.T) {
	b := newFixture(t)
	taken := b.Applied.lastView.Load()
	for range 10 {
		b.putNext()
	}
	if b.Applied.lastView.Load() != taken {
		t.Error("a view was taken though nobody read")
	}
	if got := b.Applied.Load(); got.Index() != 10 {
		t.Errorf("the state is at %d, want 10", got.Index())
	}
	b.putNext()
	if got := b.Applied.lastView.Load(); got.Index() != 10 {
		t.Errorf("a look now and then had an entry publish its state, %d", got.Index())
	}
	for range minReadsToPublishView {
		b.Applied.Load()
	}
	b.putNext()
	if got := b.Applied.lastView.Load(); got.Index() != 12 {
		t.Errorf("an entry between readers did not publish its state: it is at %d", got.Index())
	}
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}

// Peek shows the state between two entries, and doesn't slow down later writes.
func TestPeekTakesNoView(t *testing.T) {
	b := newFixture(t)
	taken := b.Applied.lastView.Load()
	var writers sync.WaitGroup
	writers.Go(func() {
		for range 1000 {
			b.putNext()
		}
	})
	for index := uint64(0); index < 1000; {
		b.Applied.Peek(func(v state.View) {
			index = b.Applied.Index()
			if !maps.Equal(pairsOf(v), stateAt(index)) || v.Revision() != index {
				t.Errorf("a glance at index %d did not show the state of that index", index)
			}
		})
	}
	writers.Wait()
	if b.Applied.lastView.Load() != taken {
		t.Error("a view was taken for a glance")
	}
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}

func TestWaitEndsAtThePosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		reached := make(chan *checkpoint.State, 1)
		go func() {
			a, err := b.Applied.Wait(t.Context(), func(p *machine.Position) bool { return p.Index >= 2 })
			if err != nil {
				t.Error(err)
			}
			reached <- a
		}()
		b.putNext()
		synctest.Wait()
		if len(reached) != 0 {
			t.Fatal("the wait for index 2 ended at index 1")
		}
		b.putNext()
		if a := <-reached; a.Index() != 2 {
			t.Errorf("the wait for index 2 returned %d", a.Index())
		}
		if err := b.Checkpoints.Close(false); err != nil {
			t.Fatal(err)
		}
	})
}
