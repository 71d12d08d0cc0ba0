package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metasrv/internal/linear"
	"github.com/metasrv/metasrv/cmd/metasrv/internal/workload"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/links"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

const (
	// shortSoak is the duration in a normal test run. DURATION sets a longer one.
	shortSoak = 12 * time.Second
	// soakRound is how long clients work between two checks. Each round uses new keys and tables.
	soakRound = 15 * time.Second
)

// Three processes are killed, stopped, paused and cut off, and the leadership is transferred.
// Everything that clients see is linearizable. At the end, every member has everything that was
// acknowledged.
func TestSoak(t *testing.T) {
	suite.SlowE2E(t)
	s := newSoak(t)
	var total linear.Report
	began, rounds := time.Now(), 0
	for ; rounds == 0 || time.Since(began) < s.duration; rounds++ {
		r := s.round(rounds)
		total.Add(r)
		if r.Failed() {
			t.Errorf("seed %d, round %d: %s", s.seed, rounds, r)
			break
		}
	}
	t.Logf("seed %d: %d rounds in %s; faults: %s\n%s", s.seed, rounds, time.Since(began).Round(time.Second), s.tally(), &total)
	if err := total.CheckEnoughPartitionsDecided(); err != nil {
		t.Error(err)
	}
}

// soak is a cluster with its faults.
type soak struct {
	*cluster
	links    *links.ProxyNetwork
	library  *client.Client
	seed     uint64
	random   *rand.Rand
	duration time.Duration
	conns    []*grpc.ClientConn
	runs     []atomic.Int64
	made     map[string]int
	out      string
	nodes    func(id uint64) uint64
}

func newSoak(t *testing.T) *soak {
	s := &soak{cluster: prepareCluster(t, t.TempDir()), seed: seed.ForSingleRun(t), duration: shortSoak, made: map[string]int{}, out: outDir()}
	if d, err := time.ParseDuration(os.Getenv("DURATION")); err == nil {
		s.duration = d
	}
	s.random = rand.New(rand.NewPCG(s.seed, 0))
	s.links = newLinks(t, s.members)
	s.runs = make([]atomic.Int64, len(s.members))
	s.addSlowDisks(s.random)
	// The proxies must know the processes before the first one connects.
	for i := range s.members {
		s.begin(i)
	}
	s.connect(s.endpoints())
	s.leader()
	nodes := s.datanodes(s.library, 1)
	s.nodes = func(id uint64) uint64 { return nodes[id].Incarnation() }
	return s
}

func (s *soak) connect(endpoints []string) {
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.5, MaxDelay: 300 * time.Millisecond},
			MinConnectTimeout: time.Second,
		}),
	}
	for i, m := range s.members {
		conn, err := grpc.NewClient(endpoints[i], options...)
		if err != nil {
			s.t.Fatal(err)
		}
		m.conn = conn
		s.conns = append(s.conns, conn)
	}
	s.t.Cleanup(s.end)
	library, err := client.New(client.Config{Endpoints: endpoints, DialOptions: options, AttemptTimeout: 500 * time.Millisecond})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = library.Close() })
	s.library = library
}

// begin starts a member.
func (s *soak) begin(i int) {
	m := s.members[i]
	s.runs[i].Add(1)
	s.start(m)
	s.links.RegisterProcess(m.ID, m.PID())
}

// round lets clients work under faults, waits until the faults are over, and checks the history.
func (s *soak) round(number int) *linear.Report {
	var history linear.History
	load := &workload.Config{
		Seed: s.seed + uint64(number), History: &history, Client: s.library,
		Workers: 8, Pause: 60 * time.Millisecond, Timeout: 3 * time.Second, AttemptTimeout: 600 * time.Millisecond,
		TableWorkers: 1, Incarnation: s.nodes, SessionTTL: raftfsm.DefaultSessionTTL,
	}
	for i := range 6 {
		load.Groups = append(load.Groups, fmt.Sprintf("r%d-%c", number, 'a'+i))
	}
	for i := range 2 {
		load.Tables = append(load.Tables, fmt.Sprintf("r%d_%c", number, 'a'+i))
	}
	for i, m := range s.members {
		load.Members = append(load.Members, workload.Member{ID: m.ID, Conn: s.conns[i], ProcessName: func() string {
			return fmt.Sprintf("%s life %d", m.ID, s.runs[i].Load())
		}})
	}
	ctx, stop := context.WithTimeout(s.t.Context(), min(soakRound, s.duration))
	defer stop()
	var faults sync.WaitGroup
	faults.Go(func() { s.disturb(ctx) })
	workload.Run(ctx, load)
	faults.Wait()

	ctx, cancel := context.WithTimeout(s.t.Context(), waitLimit)
	defer cancel()
	if err := workload.RecordFinalReads(ctx, load); err != nil {
		s.t.Errorf("seed %d, round %d: after all faults were undone: %v", s.seed, number, err)
	}
	r, err := linear.Check(history.Ops(), filepath.Join(s.out, fmt.Sprintf("seed-%d-round-%d", s.seed, number)))
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

// disturb makes one fault after the other until ctx ends. Each fault is undone before the next one.
func (s *soak) disturb(ctx context.Context) {
	for {
		pause := time.Duration(s.random.Int64N(int64(1200 * time.Millisecond)))
		lasts := time.Duration(s.random.Int64N(int64(2500 * time.Millisecond)))
		i, peer, kind := s.random.IntN(3), s.random.IntN(2), s.random.IntN(len(soakFaults))
		if s.random.IntN(3) > 0 {
			i = s.leading(i)
		}
		if !sleep.For(ctx, pause) {
			return
		}
		fault := soakFaults[kind]
		s.made[fault.name]++
		fault.make(ctx, s, i, s.members[(i+1+peer)%3], lasts)
	}
}

// soakFaults has the kinds of faults. Each function makes a fault, undoes it, and returns.
var soakFaults = []struct {
	name string
	make func(ctx context.Context, s *soak, i int, peer *member, lasts time.Duration)
}{
	{"kill -9", func(ctx context.Context, s *soak, i int, _ *member, lasts time.Duration) {
		s.kill(s.members[i])
		sleep.For(ctx, lasts)
		s.begin(i)
	}},
	{"SIGTERM", func(ctx context.Context, s *soak, i int, _ *member, lasts time.Duration) {
		_ = s.members[i].Signal(syscall.SIGTERM)
		<-s.members[i].Done()
		sleep.For(ctx, lasts/4)
		s.begin(i)
	}},
	{"SIGTERM of all", func(ctx context.Context, s *soak, _ int, _ *member, lasts time.Duration) {
		for _, m := range s.members {
			_ = m.Signal(syscall.SIGTERM)
		}
		for _, m := range s.members {
			<-m.Done()
		}
		sleep.For(ctx, lasts/4)
		for i := range s.members {
			s.begin(i)
		}
	}},
	{"SIGSTOP", func(ctx context.Context, s *soak, i int, _ *member, lasts time.Duration) {
		_ = s.members[i].Signal(syscall.SIGSTOP)
		sleep.For(ctx, lasts)
		_ = s.members[i].Signal(syscall.SIGCONT)
	}},
	{"links held", func(ctx context.Context, s *soak, i int, _ *member, lasts time.Duration) {
		for _, other := range s.members {
			s.links.PauseTraffic(s.members[i].ID, other.ID)
			s.links.PauseTraffic(other.ID, s.members[i].ID)
		}
		sleep.For(ctx, lasts)
		for _, other := range s.members {
			s.links.ResumeTraffic(s.members[i].ID, other.ID)
			s.links.ResumeTraffic(other.ID, s.members[i].ID)
		}
	}},
	{"link held one way", func(ctx context.Context, s *soak, i int, peer *member, lasts time.Duration) {
		s.links.PauseTraffic(s.members[i].ID, peer.ID)
		sleep.For(ctx, lasts)
		s.links.ResumeTraffic(s.members[i].ID, peer.ID)
	}},
	{"slow disk", func(ctx context.Context, s *soak, i int, _ *member, lasts time.Duration) {
		s.slowDisks(ctx, lasts, s.members[i])
	}},
	{"slow disk of each", func(ctx context.Context, s *soak, _ int, _ *member, lasts time.Duration) {
		s.slowDisks(ctx, lasts, s.members...)
	}},
	{"kill -9 with a slow disk", func(ctx context.Context, s *soak, i int, _ *member, lasts time.Duration) {
		s.slowDisks(ctx, lasts, s.members[i])
		s.kill(s.members[i])
		s.begin(i)
	}},
	{"links reset", func(_ context.Context, s *soak, i int, _ *member, _ time.Duration) {
		s.links.ResetConnections(s.members[i].ID)
	}},
	{"transfer", func(ctx context.Context, s *soak, i int, peer *member, _ time.Duration) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		// The request may be refused, for example while there is no leader.
		_, _ = metasrvpb.NewMaintenanceClient(s.library).TransferLeadership(ctx, &metasrvpb.TransferLeadershipRequest{Id: peer.ID})
	}},
	{"kill -9 of all", func(ctx context.Context, s *soak, _ int, _ *member, lasts time.Duration) {
		for _, m := range s.members {
			s.kill(m)
		}
		sleep.For(ctx, lasts/4)
		for i := range s.members {
			s.begin(i)
		}
	}},
}

// slowDisks makes the disks of some members slow for a while.
func (s *soak) slowDisks(ctx context.Context, lasts time.Duration, members ...*member) {
	for _, m := range members {
		m.disk.slow.Store(true)
		defer m.disk.slow.Store(false)
	}
	sleep.For(ctx, lasts)
}

// leading returns the index of the metasrv leader, according to the first member that responds. If
// no member responds, it returns the given index.
func (s *soak) leading(otherwise int) int {
	for i := range s.conns {
		ctx, cancel := context.WithTimeout(s.t.Context(), 300*time.Millisecond)
		status, err := metasrvpb.NewClusterClient(s.conns[i]).Status(ctx, &metasrvpb.StatusRequest{})
		cancel()
		if err == nil && status.GetLeaderReady() {
			return i
		}
	}
	return otherwise
}

// tally returns how often each fault was made.
func (s *soak) tally() string {
	var parts []string
	for _, f := range soakFaults {
		parts = append(parts, fmt.Sprintf("%s %d", f.name, s.made[f.name]))
	}
	return strings.Join(parts, ", ")
}

// outDir returns the folder for pages that show wrong histories.
func outDir() string {
	if dir := os.Getenv("LINEAR_OUT"); dir != "" {
		return dir
	}
	return filepath.Join(os.TempDir(), "metasrv-linear")
}
