package datanode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testRegion = 1024 << 32

var (
	errAway = errors.New("away")
	leased  = client.LeaseStatus{Leads: true, Granted: true, Valid: true, Optional: true}
	expired = client.LeaseStatus{Leads: true, Granted: true, Optional: true}
)

// world is everything around a Manager with replica 1 of one region: its store, metasrv, and the
// follower, replica 2.
type world struct {
	t *testing.T
	m *Manager

	mu      sync.Mutex
	state   ReplicaState
	lease   client.LeaseStatus
	diskErr error
	// asked has the requested in-sync sets.
	asked [][]uint64
	// follower responds to CatchUp, given the end of the leader's log. progress is the last
	// argument.
	follower func(end Position) (*Ack, error)
	progress Progress
	// latency delays the responses of the follower.
	latency time.Duration
}

func storing(incarnation uint64) func(Position) (*Ack, error) {
	return func(end Position) (*Ack, error) {
		return &Ack{LogEpoch: end.Epoch, LogSequence: end.Seq, Incarnation: incarnation}, nil
	}
}

func endingAt(end Position) func(Position) (*Ack, error) {
	return func(Position) (*Ack, error) { return storing(1)(end) }
}

func away(Position) (*Ack, error) { return nil, errAway }

// configWith returns a configuration that replica 1 leads.
func configWith(epoch, conf uint64, others ...*metasrvpb.ReplicaConfig) *metasrvpb.RegionConfig {
	return &metasrvpb.RegionConfig{
		RegionId: testRegion, LeaderEpoch: epoch, ConfVersion: conf, LeaderReplicaId: 1,
		Replicas: append(others, &metasrvpb.ReplicaConfig{ReplicaId: 1, InSync: true}),
	}
}

func inSync() *metasrvpb.ReplicaConfig { return &metasrvpb.ReplicaConfig{ReplicaId: 2, InSync: true} }

// simulate runs a test in simulated time. Replica 1 is a follower with five entries of epoch 1.
func simulate(t *testing.T, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, lease: leased, follower: storing(1)}
		w.state = ReplicaState{Region: testRegion, ID: 1, LogEnd: Position{1, 5}, Assignment: Assignment{Role: followerRole, Epoch: 1, ConfVersion: 1}}
		w.m = NewManager(ManagerConfig{Self: client.Addressee{Node: 1, Cluster: func() uint64 { return 7 }}, Store: w, Heartbeats: w, Leases: w})
		defer w.m.Close()
		w.m.Start()
		test(w)
	})
}

func (w *world) locked(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}

func (w *world) want(what string, got, want error) {
	w.t.Helper()
	if !errors.Is(got, want) {
		w.t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (w *world) wantInvalidRoute(what string, err error) {
	w.t.Helper()
	if _, ok := AsInvalidRoute(ToGRPC(err)); !ok {
		w.t.Errorf("%s: got %v, want an invalid route", what, err)
	}
}

// wantAsked waits, and compares the in-sync sets that the leader has asked for so far.
func (w *world) wantAsked(after time.Duration, want string) {
	w.t.Helper()
	time.Sleep(after)
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := fmt.Sprint(w.asked); got != want {
		w.t.Errorf("the leader has asked for %s, want %s", got, want)
	}
}

func (w *world) tryPromote(config *metasrvpb.RegionConfig) error {
	defer synctest.Wait()
	return w.m.Instruct(w.t.Context(), &metasrvpb.Instruction{
		Instruction: &metasrvpb.Instruction_PromoteRegion{PromoteRegion: &metasrvpb.PromoteRegion{ReplicaId: 1, Config: config}},
	})
}

func (w *world) promote(config *metasrvpb.RegionConfig) {
	w.t.Helper()
	w.want("promotion", w.tryPromote(config), nil)
}

func routeIn(epoch uint64) *Route {
	return &Route{RegionId: testRegion, ReplicaId: 1, LeaderEpoch: epoch}
}

// write appends an entry in epoch 2. The functions run while it is stored.
func (w *world) write(meanwhile ...func()) error {
	return w.m.Write(w.t.Context(), routeIn(2), func(a Append) error {
		for _, fn := range meanwhile {
			fn()
		}
		w.locked(func() { w.state.LogEnd = Position{a.Epoch, w.state.LogEnd.Seq + 1} })
		return nil
	})
}

func (w *world) read() error { return w.m.Read(w.t.Context(), routeIn(2), func() error { return nil }) }

func (*world) Incarnation() uint64                                             { return 1 }
func (*world) Beat()                                                           {}
func (*world) Lead(metasrv.RegionID, metasrv.ReplicaID, uint64)                {}
func (*world) Stop(metasrv.RegionID)                                           {}
func (*world) AwaitFirstLease(context.Context, metasrv.RegionID, uint64) error { return nil }
func (*world) Regions() []metasrv.RegionID                                     { return []metasrv.RegionID{testRegion} }
func (*world) FillStat(*metasrvpb.RegionStat)                                  {}
func (*world) LastDiskError() error                                            { return nil }

func (w *world) ChangeInSync(c *metasrvpb.InSyncChange) {
	w.locked(func() { w.asked = append(w.asked, c.GetInSyncReplicaIds()) })
}

func (w *world) Lease(metasrv.RegionID, uint64) (lease client.LeaseStatus) {
	w.locked(func() { lease = w.lease })
	return lease
}

func (w *world) State(metasrv.RegionID) (state ReplicaState, ok bool) {
	w.locked(func() { state = w.state })
	return state, state.ID != 0
}

func (w *world) ProbeDisk() (err error) {
	w.locked(func() { err = w.diskErr })
	return err
}

func (w *world) Create(_ context.Context, state ReplicaState) error {
	w.locked(func() { w.state = state })
	return nil
}

func (w *world) Drop(ctx context.Context, _ ReplicaState) error { return w.Create(ctx, ReplicaState{}) }

func (w *world) Assign(_ context.Context, _ metasrv.RegionID, a Assignment) (err error) {
	if err = w.ProbeDisk(); err == nil {
		w.locked(func() { w.state.Assignment = a })
	}
	return err
}

func (w *world) CatchUp(_ context.Context, f *Follower) (ack *Ack, err error) {
	p := f.Progress()
	if p.Route.GetReplicaId() != 2 {
		return nil, errAway
	}
	w.locked(func() {
		w.progress = p
		ack, err = w.follower(w.state.LogEnd)
	})
	time.Sleep(w.latency)
	return ack, err
}
