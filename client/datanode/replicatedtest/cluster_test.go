package replicatedtest_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/datanode/replicatedtest"
	"github.com/metasrv/metasrv/internal/devtools/disputed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	release = disputed.Release{Number: 1}
	machine = replicatedtest.Machine("v1", release.NewMachine)
	engine  = replicatedtest.Engine("v1", release.OpenEngine)
	shared  = replicatedtest.Shared("v1", release.NewMachine)

	allKinds = map[string]replicatedtest.Program{"machine": machine, "engine": engine, "shared": shared}
)

// startWithKey returns a cluster whose table "t" has the key "k".
func startWithKey(t *testing.T, program replicatedtest.Program, nodes ...metasrv.NodeID) *replicatedtest.Cluster {
	t.Helper()
	t.Parallel()
	c := replicatedtest.NewEmptyCluster(t)
	c.Start(program, nodes...)
	c.CreateTable("t", 1)
	if _, err := c.Client.Write(t.Context(), "t", "k", []byte("v")); err != nil {
		t.Fatal(err)
	}
	return c
}

func wantKey(t *testing.T, c *replicatedtest.Cluster) {
	t.Helper()
	if got, err := c.Client.Read(t.Context(), "t", "k", nil); string(got) != "v" {
		t.Errorf("got %q (%v), want v", got, err)
	}
}

func TestKilledLeaderIsReplaced(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	for name, program := range allKinds {
		t.Run(name, func(t *testing.T) {
			c := startWithKey(t, program, 1, 2, 3)
			killed := c.Leader("t", "k")
			c.Kill(killed)
			if c.Leader("t", "k") == killed {
				t.Error("the killed datanode still leads")
			}
			wantKey(t, c)
		})
	}
}

func TestLeaderMovesToAnEmptiedNode(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	for name, program := range allKinds {
		t.Run(name, func(t *testing.T) {
			c := startWithKey(t, program, 1, 2, 3)
			emptied := c.Leader("t", "k")
			c.Stop(emptied)
			c.EmptyDisk(emptied)
			c.Start(program, emptied)
			c.AwaitInSync()
			c.MoveLeader("t", "k", emptied)
			if got := c.Leader("t", "k"); got != emptied {
				t.Errorf("datanode %d leads, want %d", got, emptied)
			}
			wantKey(t, c)
		})
	}
}

func TestMoveLeaderWaitsForANodeThatStalls(t *testing.T) {
	suite.E2E(t)
	var stallsUntil atomic.Int64
	stall := func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, o...)
		return stallingStream{stream, &stallsUntil}, err
	}
	c := startWithKey(t, machine, 1, 2, 3)
	follower := c.Leader("t", "k")%3 + 1
	c.Restart(machine.WithConfig(func(cfg *replicated.Config) {
		cfg.Metasrv.DialOptions = append(cfg.Metasrv.DialOptions, grpc.WithChainStreamInterceptor(stall))
	}), follower)
	stallsUntil.Store(time.Now().Add(3 * time.Second).UnixNano())
	c.MoveLeader("t", "k", follower)
	if got := c.Leader("t", "k"); got != follower {
		t.Errorf("datanode %d leads, want %d", got, follower)
	}
}

// stallingStream sends no heartbeat before a time.
type stallingStream struct {
	grpc.ClientStream
	untilUnixNano *atomic.Int64
}

func (s stallingStream) SendMsg(message any) error {
	time.Sleep(time.Until(time.Unix(0, s.untilUnixNano.Load())))
	return s.ClientStream.SendMsg(message)
}

func TestSplit(t *testing.T) {
	suite.E2E(t)
	c := startWithKey(t, machine, 1, 2, 3)
	c.Split("t", "k")
	resp, err := c.Client.Metasrv().Cluster().ListRegions(t.Context(), &metasrvpb.ListRegionsRequest{})
	if len(resp.GetRegions()) != 2 {
		t.Errorf("got %d regions (%v), want 2", len(resp.GetRegions()), err)
	}
	wantKey(t, c)
}

// countingMachine counts the calls of Apply.
type countingMachine struct {
	*disputed.Machine
	applied *atomic.Int32
}

func (m countingMachine) Apply(key string, value []byte) ([]byte, error) {
	m.applied.Add(1)
	return m.Machine.Apply(key, value)
}

func TestOnlyStopSavesTheState(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	for name, constructor := range map[string]func(string, func(datanode.ReplicaInfo) countingMachine) replicatedtest.Program{
		"machine": replicatedtest.Machine[countingMachine], "shared": replicatedtest.Shared[countingMachine],
	} {
		for _, killed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", killed: ", killed), func(t *testing.T) {
				c := startWithKey(t, allKinds[name], 1)
				if killed {
					c.Kill(1)
				} else {
					c.Stop(1)
				}
				var applied atomic.Int32
				c.Start(constructor("v2", func(info datanode.ReplicaInfo) countingMachine {
					return countingMachine{release.NewMachine(info), &applied}
				}), 1)
				wantKey(t, c)
				if replayed := applied.Load() > 0; replayed != killed {
					t.Errorf("the write was replayed: %t", replayed)
				}
			})
		}
	}
}

func TestHealthNamesAKilledNode(t *testing.T) {
	suite.E2E(t)
	c := startWithKey(t, machine, 1, 2, 3)
	poller := testwait.Poller{Timeout: time.Minute, Interval: 20 * time.Millisecond}
	c.Kill(2)
	// After a stall of the machine, the other nodes may have problems too.
	poller.Until(t, "the health names node 2", func() bool {
		return slices.ContainsFunc(c.Health().GetDetails(), func(p *metasrvpb.Problem) bool { return strings.Contains(p.GetText(), "node 2") })
	})
}

// fatalRecorder is a test that keeps the message of Fatalf, and doesn't fail.
type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Errorf(string, ...any) {}

func (r *fatalRecorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestFailuresNameTheirCause(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	recorder := &fatalRecorder{TB: t}
	c := replicatedtest.NewEmptyCluster(recorder)
	c.Start(machine, 1)
	broken := replicatedtest.Engine("v1", func(string) (replicated.Engine, error) { return nil, errors.New("no license") })
	for _, test := range []struct {
		call func()
		want string
	}{
		{func() { c.Start(machine, 1) }, "start datanode 1: it is running"},
		{func() { c.Start(replicatedtest.Program{}, 2) }, "the program needs the name of its build"},
		{func() { c.Kill(7) }, "kill datanode 7: it is not running"},
		{func() { c.EmptyDisk(1) }, "it must have been stopped or killed"},
		{func() { c.Leader("missing", "k") }, "greptime.public.missing"},
		{func() { c.Start(broken, 2) }, "no license"},
	} {
		var call sync.WaitGroup
		call.Go(test.call)
		call.Wait()
		if !strings.Contains(recorder.message, test.want) {
			t.Errorf("got %q, want %q", recorder.message, test.want)
		}
	}
}
