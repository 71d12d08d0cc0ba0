package objectlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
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

func testNodeConfig(store shared.Store, interval time.Duration) NodeConfig {
	return NodeConfig{
		Store: store, Root: func() string { return "1/" }, Interval: interval, Logger: slog.New(slog.DiscardHandler), ReportBatching: func(error) {},
		IsPurged: func(ctx context.Context, region string) (bool, error) {
			_, err := shared.WithRetries(store).Get(ctx, tombstoneOf(region))
			if errors.Is(err, shared.ErrNotFound) {
				return false, nil
			}
			return err == nil, err
		},
	}
}

// tombstoneOf returns the key that marks the table of a prefix as purged.
func tombstoneOf(relative string) string {
	table, _, _ := strings.Cut(relative, "/")
	return "tombstones/" + table
}

// schedule runs writers that know no lease, so only the log keeps them apart.
type schedule struct {
	t     *testing.T
	store *storetest.Memory
	// running counts the writers, and late the requests that are still on their way.
	running, late sync.WaitGroup

	mu     sync.Mutex
	random *rand.Rand
	// faultRate is the probability of each kind of fault in a call.
	faultRate float64
	// nodes has the processes. Each writer runs in one of them.
	nodes []*Node
}

// scheduledRegion is one log of a schedule. schedule.mu guards it.
type scheduledRegion struct {
	*schedule
	prefix string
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
		s.late.Go(func() {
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

func (s *schedule) faultyStore() shared.Store {
	return &flippingStore{Store: storetest.Intercept(s.store, s.disturb), s: s}
}

func (s *schedule) anyNode() *Node { return s.nodes[s.intN(len(s.nodes))] }

func (s *scheduledRegion) config() Config {
	cfg := testConfig(s.faultyStore())
	cfg.Prefix = s.prefix
	cfg.Node = s.anyNode()
	cfg.CheckLease = func() error {
		if s.intN(4) == 0 {
			return errors.New("no lease")
		}
		return nil
	}
	return cfg
}

// confirm checks that all confirmed states are prefixes of one history.
func (s *scheduledRegion) confirm(what string, epoch uint64, batches []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := min(len(batches), len(s.history)); !slices.Equal(batches[:n], s.history[:n]) {
		s.t.Errorf("%s in epoch %d confirms %v after %v", what, epoch, batches, s.history)
	}
	if len(batches) > len(s.history) {
		s.history = slices.Clone(batches)
	}
}

// open returns nil if a higher epoch has fenced the opening. It first follows the log for some
// rounds.
func (s *scheduledRegion) open(cfg Config, epoch uint64, rounds int) (*Log, *state) {
	st := &state{}
	follower := Follow(cfg, st.replay())
	for range rounds {
		ctx, cancel := s.impatient(4)
		if err := follower.CatchUp(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, ErrOvertaken) {
			s.t.Errorf("the follower of epoch %d: %v", epoch, err)
		}
		cancel()
		time.Sleep(s.upTo(100 * time.Millisecond))
	}
	s.mu.Lock()
	s.started = max(s.started, epoch)
	confirmed, opened := len(s.history), s.opened
	s.mu.Unlock()
	l, err := follower.Open(s.t.Context(), epoch)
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

func (s *scheduledRegion) runWriter(epoch uint64) {
	l, st := s.open(s.config(), epoch, max(0, s.intN(6)-2))
	if l == nil {
		return
	}
	gaveUp := false
	for i := range s.intN(20) {
		batch := fmt.Sprintf("%d.%d", epoch, i)
		ctx, cancel := s.impatient(15)
		if s.intN(2) == 0 {
			defer l.AwaitSegment(ctx)()
		}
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
	switch s.intN(4) { // Freeze must refuse a linked log by itself, and Append a failed one
	case 0, 1:
		_ = l.Unlink(s.t.Context())
	case 2:
		_ = l.MarkEnd(s.t.Context())
	}
	snapshot, err := l.Freeze((&state{slices.Clone(st.batches)}).write)
	if err != nil {
		return
	}
	s.running.Go(func() {
		ctx, cancel := s.impatient(4)
		defer cancel()
		_ = l.Checkpoint(ctx, snapshot)
		_ = l.Collect(s.t.Context())
	})
}

const scheduledEpochs = 12

func (s *scheduledRegion) create() {
	if err := Create(s.t.Context(), s.config(), new(state).write); err != nil {
		s.t.Error(err)
	}
}

func (s *scheduledRegion) startWriters() {
	s.create()
	for epoch := range uint64(scheduledEpochs) {
		time.Sleep(s.upTo(400 * time.Millisecond))
		s.running.Go(func() {
			if s.intN(5) == 0 {
				time.Sleep(s.upTo(time.Second))
				s.create()
			}
			s.runWriter(epoch + 1)
		})
	}
}

// retireAtRandom retires node logs at any time, as purges do.
func (s *schedule) retireAtRandom() {
	for range s.intN(scheduledEpochs) {
		time.Sleep(s.upTo(500 * time.Millisecond))
		s.running.Go(func() {
			ctx, cancel := s.impatient(4)
			defer cancel()
			n := s.anyNode()
			logs, _ := n.listNodeLogs(ctx)
			for id := range logs {
				_ = n.retire(ctx, id, s.intN(2) == 0)
			}
		})
	}
}

// checkEnd opens the log without faults. A checkpoint must then replace all other objects.
func (s *scheduledRegion) checkEnd() {
	cfg := testConfig(s.store)
	cfg.Prefix = s.prefix
	cfg.Node = NewNode(testNodeConfig(s.store, 0))
	l, st := s.open(cfg, scheduledEpochs+1, 0)
	if l == nil {
		return
	}
	snapshot, _ := l.Snapshot(st.write)
	if err := errors.Join(l.Checkpoint(s.t.Context(), snapshot), l.Collect(s.t.Context())); err != nil {
		s.t.Error(err)
	}
	left, _ := shared.ListAll(s.t.Context(), s.store, s.prefix, "")
	left = slices.DeleteFunc(left, func(o shared.Object) bool { return o.Size == fenceBytes })
	if objects := max(1, (l.Bytes()+int64(cfg.PartBytes)-1)/int64(cfg.PartBytes)); int64(len(left)) != objects {
		s.t.Errorf("a collection has left %v", left)
	}
	s.open(cfg, scheduledEpochs+2, 0)
}

// run runs two regions in three processes, of which the given number write node logs.
func (s *schedule) run(batching int) {
	ctx, stopNodes := context.WithCancel(s.t.Context())
	var nodes sync.WaitGroup
	for i := range 3 {
		cfg := testNodeConfig(s.faultyStore(), 0)
		if i < batching {
			cfg.Interval = s.upTo(20 * time.Millisecond)
		}
		cfg.MinSegments = 1 + s.intN(20)
		cfg.MaxAge = 200*time.Millisecond + s.upTo(2*time.Second)
		n := NewNode(cfg)
		s.nodes = append(s.nodes, n)
		nodes.Go(func() { n.Run(ctx) })
	}
	regions := []*scheduledRegion{{schedule: s, prefix: testPrefix}, {schedule: s, prefix: "1/2/4/"}}
	for _, r := range regions {
		s.running.Go(r.startWriters)
	}
	s.running.Go(s.retireAtRandom)
	s.running.Wait()
	stopNodes()
	nodes.Wait()
	s.late.Wait()
	for _, r := range regions {
		r.checkEnd()
	}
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
			if s.run(int(n % 4)); t.Failed() {
				t.Logf("replay with SEED=%d", n)
			}
		})
	}
}
