package objectlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
)

const testPrefix = "1/2/3/"

// state is a list of batches. Its snapshots differ for equal states, like those of a map.
type state struct{ batches []string }

func (s *state) write(w io.Writer) error {
	_, err := io.WriteString(w, strings.Repeat(" ", rand.N(8))+strings.Join(s.batches, " "))
	return err
}

func (s *state) replay() Replay {
	return Replay{
		Restore: func(r io.Reader) error {
			data, _ := io.ReadAll(r) // Open must notice an error by itself
			s.batches = strings.Fields(string(data))
			return nil
		},
		Apply: func(batch []byte) error {
			s.batches = append(s.batches, string(batch))
			return nil
		},
	}
}

func testConfig(store shared.Store) Config {
	return Config{Store: store, Prefix: testPrefix, MinLogBytes: 2 * requestCost, PartBytes: 64}
}

// schedule runs writers that know no lease, so only the log keeps them apart.
type schedule struct {
	t       *testing.T
	store   *storetest.Memory
	running sync.WaitGroup

	mu     sync.Mutex
	random *rand.Rand
	// faultRate is the probability of each kind of fault in a call.
	faultRate float64
	// history is the longest state that an Open or an Append has confirmed.
	history []string
	// started and opened are the highest epochs in which Open was called, and has succeeded.
	started, opened uint64
}

func (s *schedule) intN(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.IntN(n)
}

func (s *schedule) fault() bool { return float64(s.intN(1000)) < 1000*s.faultRate }

func (s *schedule) upTo(d time.Duration) time.Duration { return time.Duration(1 + s.intN(int(d))) }

// disturb delays each call. Some calls pause their process, fail, or take effect much later.
func (s *schedule) disturb(ctx context.Context, call storetest.Call) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	delay := func() {
		if time.Sleep(s.upTo(10 * time.Millisecond)); s.fault() {
			time.Sleep(s.upTo(time.Second))
		}
	}
	delay()
	defer delay()
	if s.fault() {
		s.running.Go(func() {
			time.Sleep(s.upTo(time.Second))
			_ = call.Do()
		})
		return errors.New("the request is late")
	}
	if s.fault() {
		_ = call.Do()
		return fmt.Errorf("the response is lost: %w", io.EOF)
	}
	return call.Do()
}

// flippingStore damages some responses, but never two in a row for one object.
type flippingStore struct {
	shared.Store
	s       *schedule
	flipped sync.Map
}

func (f *flippingStore) Get(ctx context.Context, key string) ([]byte, error) {
	data, err := f.Store.Get(ctx, key)
	if err == nil && f.s.fault() {
		if _, again := f.flipped.LoadOrStore(key, true); !again {
			data[f.s.intN(len(data))] ^= 1 << f.s.intN(8)
		}
	}
	return data, err
}

func (s *schedule) config() Config {
	return testConfig(&flippingStore{Store: storetest.Intercept(s.store, s.disturb), s: s})
}

// confirm checks that all confirmed states are prefixes of one history.
func (s *schedule) confirm(what string, epoch uint64, batches []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := min(len(batches), len(s.history)); !slices.Equal(batches[:n], s.history[:n]) {
		s.t.Errorf("%s in epoch %d confirms %v after %v", what, epoch, batches, s.history)
	}
	if len(batches) > len(s.history) {
		s.history = slices.Clone(batches)
	}
}

// open returns nil if a higher epoch has fenced the opening.
func (s *schedule) open(cfg Config, epoch uint64) (*Log, *state) {
	s.mu.Lock()
	s.started = max(s.started, epoch)
	confirmed, opened := len(s.history), s.opened
	s.mu.Unlock()
	st := &state{}
	l, err := Open(s.t.Context(), cfg, epoch, st.replay())
	if err == nil {
		s.confirm("Open", epoch, st.batches)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case errors.Is(err, ErrFenced) && s.started > epoch:
	case err != nil:
		s.t.Errorf("epoch %d: %v", epoch, err)
	case opened > epoch:
		s.t.Errorf("epoch %d has opened the log after epoch %d", epoch, opened)
	case len(st.batches) < confirmed:
		s.t.Errorf("epoch %d has opened %v after %v", epoch, st.batches, s.history[:confirmed])
	default:
		s.opened = max(s.opened, epoch)
	}
	return l, st
}

// impatient returns a context that sometimes ends during a call.
func (s *schedule) impatient(oneIn int) (context.Context, context.CancelFunc) {
	if s.intN(oneIn) == 0 {
		return context.WithTimeout(s.t.Context(), s.upTo(30*time.Millisecond))
	}
	return context.WithCancel(s.t.Context())
}

func (s *schedule) runWriter(epoch uint64) {
	l, st := s.open(s.config(), epoch)
	if l == nil {
		return
	}
	gaveUp := false
	for i := range s.intN(20) {
		batch := fmt.Sprintf("%d.%d", epoch, i)
		ctx, cancel := s.impatient(5)
		err := l.Append(ctx, []byte(batch))
		gaveUp = gaveUp || err != nil && ctx.Err() != nil
		cancel()
		if err != nil {
			s.mu.Lock()
			if !gaveUp && s.started == epoch {
				s.t.Errorf("the last writer has failed: %v", err)
			}
			s.mu.Unlock()
			time.Sleep(s.upTo(time.Second))
			continue // the log must refuse the next batch by itself
		}
		st.batches = append(st.batches, batch)
		if s.confirm("Append", epoch, st.batches); l.CheckpointDue() {
			s.checkpoint(l, st)
			if s.intN(4) == 0 {
				s.checkpoint(l, st)
			}
		}
	}
}

// checkpoint collects even after a failed upload.
func (s *schedule) checkpoint(l *Log, st *state) {
	snapshot, _ := l.Snapshot(st.write)
	s.running.Go(func() {
		ctx, cancel := s.impatient(4)
		defer cancel()
		_ = l.Checkpoint(ctx, snapshot)
		_ = l.Collect(s.t.Context())
	})
}

func (s *schedule) run() {
	const epochs = 12
	create := func() {
		if err := Create(s.t.Context(), s.config(), new(state).write); err != nil {
			s.t.Error(err)
		}
	}
	create()
	for epoch := range uint64(epochs) {
		time.Sleep(s.upTo(400 * time.Millisecond))
		s.running.Go(func() {
			if s.intN(5) == 0 {
				time.Sleep(s.upTo(time.Second))
				create()
			}
			s.runWriter(epoch + 1)
		})
	}
	s.running.Wait()
	l, st := s.open(testConfig(s.store), epochs+1)
	if l == nil {
		return
	}
	snapshot, _ := l.Snapshot(st.write)
	if err := errors.Join(l.Checkpoint(s.t.Context(), snapshot), l.Collect(s.t.Context())); err != nil {
		s.t.Error(err)
	}
	left, _ := shared.ListAll(s.t.Context(), s.store, testPrefix, "")
	if left = slices.DeleteFunc(left, func(o shared.Object) bool { return o.Size == fenceBytes }); len(left) != 1+len(snapshot.parts) {
		s.t.Errorf("a collection has left %v", left)
	}
	s.open(testConfig(s.store), epochs+2)
}

func TestRandomSchedules(t *testing.T) {
	first, count := seed.Base(t), uint64(300)
	if testing.Short() {
		count = 20
	}
	if only, ok := seed.ToReplay(t); ok {
		first, count = only, 1
	}
	for n := first; n < first+count; n++ {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(n, 0))
			s := &schedule{t: t, store: &storetest.Memory{PageSize: random.IntN(2) * (2 + random.IntN(30))}, random: random, faultRate: 0.01 + 0.05*random.Float64()}
			if s.run(); t.Failed() {
				t.Logf("replay with SEED=%d", n)
			}
		})
	}
}
