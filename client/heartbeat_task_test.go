package client

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fakeLeader serves heartbeat streams and records the heartbeats.
type fakeLeader struct {
	incarnation uint64
	interval    time.Duration
	cluster     uint64          // 0 if unknown
	identity    clusterIdentity // set if the cluster was restored

	mu       sync.Mutex
	beats    []*metasrvpb.HeartbeatRequest
	payload  [][]byte // sent with every response
	silent   bool     // sends no responses
	end      error    // ends streams at their next heartbeat
	streams  int
	ignoring int // number of heartbeats to receive without a response
	// editResponse modifies each response before it is sent.
	editResponse func(request *metasrvpb.HeartbeatRequest, response *metasrvpb.HeartbeatResponse)
}

func (f *fakeLeader) serve(_ string, stream grpc.ServerStream) error {
	f.mu.Lock()
	f.streams++
	f.mu.Unlock()
	for {
		request := &metasrvpb.HeartbeatRequest{}
		if err := stream.RecvMsg(request); err != nil {
			return err
		}
		f.mu.Lock()
		if f.end != nil {
			defer f.mu.Unlock()
			return f.end
		}
		f.beats = append(f.beats, request)
		response := &metasrvpb.HeartbeatResponse{
			Header: &metasrvpb.ResponseHeader{
				ClusterId: f.cluster, ClusterIncarnation: f.identity.incarnation, ClusterGeneration: f.identity.generation,
			},
			Sequence:            request.GetSequence(),
			Incarnation:         f.incarnation,
			HeartbeatIntervalMs: uint64(f.interval.Milliseconds()),
			Payload:             f.payload,
		}
		if f.editResponse != nil {
			f.editResponse(request, response)
		}
		quiet := f.silent || f.ignoring > 0
		if f.ignoring > 0 {
			f.ignoring--
		}
		f.mu.Unlock()
		if quiet {
			continue
		}
		if err := stream.SendMsg(response); err != nil {
			return err
		}
	}
}

func (f *fakeLeader) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fakeLeader) all() []*metasrvpb.HeartbeatRequest {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]*metasrvpb.HeartbeatRequest(nil), f.beats...)
}

// await waits for the n-th heartbeat and returns all heartbeats so far.
func (f *fakeLeader) await(t *testing.T, n int) []*metasrvpb.HeartbeatRequest {
	t.Helper()
	eventually(t, "beats", func() bool { return len(f.all()) >= n })
	return f.all()
}

// beatFrom runs a task with the client until the test ends or stop is called. stop returns the
// error of Run.
func beatFrom(t *testing.T, c *Client, change func(*HeartbeatConfig)) (task *HeartbeatTask, stop func() error) {
	t.Helper()
	cfg := HeartbeatConfig{
		Peer:     &metasrvpb.Peer{Id: 7, Addr: "h:1"},
		NodeInfo: &metasrvpb.NodeInfo{Version: "v1"},
		Interval: 20 * time.Millisecond,
		Collect: func(context.Context) (HeartbeatReport, error) {
			return HeartbeatReport{NodeStat: &metasrvpb.NodeStat{Wcus: 1}}, nil
		},
	}
	if change != nil {
		change(&cfg)
	}
	task = NewHeartbeatTask(c, cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- task.Run(ctx) }()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-done
	})
	t.Cleanup(func() { _ = stop() })
	return task, stop
}

func leaderMember(t *testing.T) (*fakeMember, *fakeLeader) {
	t.Helper()
	m, f := startMember(t), &fakeLeader{incarnation: 5, interval: 20 * time.Millisecond}
	m.onStream(f.serve)
	return m, f
}

func TestHeartbeatRegisters(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.interval = 300 * time.Millisecond
		follower := startMember(t)
		follower.follows(m.addr)
		c := dial(t, nil, deadAddr(t), follower.addr)
		registered := make(chan uint64, 10)
		task, stop := beatFrom(t, c, func(cfg *HeartbeatConfig) {
			cfg.OnRegistered = func(incarnation uint64) { registered <- incarnation }
		})
		beats := f.await(t, 3)
		first, second, third := beats[0], beats[1], beats[2]
		if first.GetIncarnation() != 0 || first.GetNode().GetRegistrationNonce() == 0 || first.GetNode().GetVersion() != "v1" {
			t.Errorf("first beat: %v", first)
		}
		if first.GetPeer().GetId() != 7 || first.GetHeader().GetMemberId() != 7 || !first.GetFullReport() {
			t.Errorf("first beat: %v", first)
		}
		if third.GetIncarnation() != 5 || second.GetNode() != nil {
			t.Errorf("later beats: %v, %v", second, third)
		}
		for i, b := range beats {
			if b.GetSequence() != uint64(i+1) {
				t.Errorf("beat %d has sequence %d", i, b.GetSequence())
			}
		}
		if err := stop(); err != nil {
			t.Errorf("Run returned %v", err)
		}
		if task.Incarnation() != 5 || len(registered) != 1 || <-registered != 5 {
			t.Errorf("incarnation %d, %d calls more of OnRegistered", task.Incarnation(), len(registered))
		}
		if c.Leader() != m.addr {
			t.Errorf("leader is %q", c.Leader())
		}
	})
}

func TestHeartbeatSurvivesLeaderChanges(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, fa := leaderMember(t)
		b, fb := leaderMember(t)
		b.follows(a.addr)
		c := dial(t, nil, a.addr, b.addr)
		task, stop := beatFrom(t, c, nil)
		nonce := fa.await(t, 3)[0].GetNode().GetRegistrationNonce()

		b.onStream(fb.serve)
		a.follows(b.addr)
		fa.set(func() { fa.end = notLeader(b.addr) })
		beats := fb.await(t, 3)
		if beats[0].GetIncarnation() != 5 || beats[0].GetSequence() != 1 || beats[0].GetNode().GetRegistrationNonce() != nonce {
			t.Errorf("first beat at the new leader: %v", beats[0])
		}

		// The member is killed, and a new one starts at its address.
		b.stop()
		startMemberAt(t, b.addr, func(again *fakeMember) { again.onStream(fb.serve) })
		fb.await(t, len(fb.all())+3)
		if err := stop(); err != nil {
			t.Errorf("Run returned %v", err)
		}
		if task.Incarnation() != 5 {
			t.Errorf("incarnation %d", task.Incarnation())
		}
	})
}

// The confirmed intervals have no gaps or overlaps, whatever happens to streams and responses.
func TestHeartbeatIntervalsAreContiguous(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		c := dial(t, nil, m.addr)
		var counted atomic.Uint64
		_, stop := beatFrom(t, c, func(cfg *HeartbeatConfig) {
			cfg.Collect = func(context.Context) (HeartbeatReport, error) {
				counted.Add(3)
				return HeartbeatReport{NodeStat: &metasrvpb.NodeStat{Wcus: 3}}, nil
			}
		})
		f.await(t, 2)
		f.set(func() { f.silent = true })
		f.await(t, len(f.all())+2)
		f.set(func() { f.silent, f.end = false, notLeader("") })
		eventually(t, "a refused stream", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return f.streams > 2 })
		f.set(func() { f.end = nil })
		f.await(t, len(f.all())+3)
		if err := stop(); err != nil {
			t.Fatal(err)
		}

		// Heartbeats without a response are replaced by later ones. A later interval may begin
		// where an unanswered one began, and then contains it.
		var covered []*metasrvpb.HeartbeatRequest
		for _, b := range f.all() {
			for len(covered) > 0 && covered[len(covered)-1].GetReportInterval().GetStartTimestampMillis() >= b.GetReportInterval().GetStartTimestampMillis() &&
				b.GetSequence() == 1 {
				covered = covered[:len(covered)-1]
			}
			covered = append(covered, b)
		}
		wcus := uint64(0)
		for i, b := range covered {
			wcus += b.GetNodeStat().GetWcus()
			if i > 0 && covered[i-1].GetReportInterval().GetEndTimestampMillis() != b.GetReportInterval().GetStartTimestampMillis() {
				t.Errorf("interval %v follows %v", b.GetReportInterval(), covered[i-1].GetReportInterval())
			}
		}
		if lost := counted.Load() - wcus; lost > 3 {
			t.Errorf("%d of %d counts were not reported", lost, counted.Load())
		}
	})
}

func TestHeartbeatIntervalOfTheLeaderWins(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		c := dial(t, nil, m.addr)
		beatFrom(t, c, func(cfg *HeartbeatConfig) { cfg.Interval = time.Hour })
		f.await(t, 3)
	})
}

func TestHeartbeatLeavesASilentMember(t *testing.T) {
	simulate(t, func(t *testing.T) {
		hung, fh := leaderMember(t)
		m, f := leaderMember(t)
		fh.interval = 300 * time.Millisecond
		c := dial(t, func(cfg *Config) { cfg.AttemptTimeout = 100 * time.Millisecond }, hung.addr, m.addr)
		beatFrom(t, c, nil)
		fh.await(t, 2)
		fh.set(func() { fh.silent = true })
		f.await(t, 2)

		// This member is silent from the beginning.
		hung.hangs()
		f.set(func() { f.silent = true })
		eventually(t, "the hung member was tried", func() bool { return hung.count(metasrvpb.Heartbeat_Heartbeat_FullMethodName) > 1 })
		f.set(func() { f.silent = false })
		f.await(t, len(f.all())+2)
	})
}

func TestLargeHeartbeatMayTakeLongWhileItFlows(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, leader := leaderMember(t)
		networkOf(t).net.Limit(100e3, []string{m.addr}, []string{m.addr})
		began := time.Now()
		beatFrom(t, dial(t, nil, m.addr), func(cfg *HeartbeatConfig) {
			cfg.NodeInfo.Version = strings.Repeat("v", 1e6)
		})
		time.Sleep(12 * time.Second)
		if len(leader.all()) == 0 {
			t.Errorf("no heartbeat has arrived after %s, and one attempt needs 10 s", time.Since(began))
		}
	})
}

func TestRefusalEndsRun(t *testing.T) {
	for _, refused := range []*metasrv.Error{
		metasrv.ErrStaleIncarnation.With("node 7 is registered as 6"),
		metasrv.ErrNodeIDTaken.With("node 7 is live"),
		metasrv.ErrNodeRemoved.With("node 7 was removed"),
	} {
		t.Run(refused.Reason, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				m, f := leaderMember(t)
				c := dial(t, nil, m.addr)
				task := NewHeartbeatTask(c, HeartbeatConfig{Peer: &metasrvpb.Peer{Id: 7, Addr: "h:1"}, Interval: time.Millisecond})
				f.end = refusal(refused)
				err := task.Run(t.Context())
				wantIs(t, err, refused)
			})
		})
	}
}

func TestHeartbeatConfigIsValidated(t *testing.T) {
	c := dial(t, nil, deadAddr(t))
	for _, cfg := range []HeartbeatConfig{
		{},
		{Peer: &metasrvpb.Peer{Addr: "h:1"}},
		{Peer: &metasrvpb.Peer{Id: 1}},
		{Peer: &metasrvpb.Peer{Id: 1, Addr: "h:1"}, Interval: -1},
	} {
		wantIs(t, NewHeartbeatTask(c, cfg).Run(t.Context()), metasrv.ErrInvalidArgument)
	}
}

func TestCloseEndsRun(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		c := dial(t, nil, m.addr)
		task := NewHeartbeatTask(c, HeartbeatConfig{Peer: &metasrvpb.Peer{Id: 7, Addr: "h:1"}})
		done := make(chan error, 1)
		go func() { done <- task.Run(context.Background()) }()
		f.await(t, 1)
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if err := <-done; !errors.Is(err, errClosed) {
			t.Errorf("Run returned %v", err)
		}
	})
}

func TestBeatAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.interval = 2 * time.Second
		c := dial(t, nil, m.addr)
		task, _ := beatFrom(t, c, func(cfg *HeartbeatConfig) { cfg.Interval = 2 * time.Second })
		f.await(t, 1)
		began := time.Now()
		task.Beat()
		f.await(t, 2)
		if took := time.Since(began); took > time.Second {
			t.Errorf("beat after %s", took)
		}
	})
}

func TestCollectErrorStillBeats(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		c := dial(t, nil, m.addr)
		var broken atomic.Bool
		beatFrom(t, c, func(cfg *HeartbeatConfig) {
			cfg.Collect = func(context.Context) (HeartbeatReport, error) {
				if broken.Load() {
					return HeartbeatReport{}, errors.New("disk gone")
				}
				return HeartbeatReport{NodeStat: &metasrvpb.NodeStat{}}, nil
			}
		})
		n := len(f.await(t, 2))
		broken.Store(true)
		f.await(t, n+4)
		broken.Store(false)
		f.await(t, n+8)
		end, without := uint64(0), 0
		for _, b := range f.all() {
			if b.GetReportInterval() == nil {
				if b.GetFullReport() {
					t.Error("a beat without a report claims to be full")
				}
				without++
				continue
			}
			if end != 0 && b.GetReportInterval().GetStartTimestampMillis() != end {
				t.Errorf("interval starts at %d, the last one ended at %d", b.GetReportInterval().GetStartTimestampMillis(), end)
			}
			end = b.GetReportInterval().GetEndTimestampMillis()
		}
		if without == 0 {
			t.Error("no beat while collecting failed")
		}
	})
}
