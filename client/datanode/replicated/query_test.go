package replicated

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	longQuery = 40 * time.Second
	// takeoverLimit is how long writes may wait after the caller of a query has gone.
	takeoverLimit = 15 * time.Second
)

// readFunc is Client.Read or Client.ReadFromFollower.
type readFunc func(ctx context.Context, table, key string, query []byte) ([]byte, error)

// abandonQuery sends a query of longQuery, and gives up after 2 s. awaitEnd waits for its end.
func (c *cluster) abandonQuery(read readFunc) (awaitEnd func()) {
	c.t.Helper()
	end := time.Now().Add(longQuery + 3*time.Second)
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
	defer cancel()
	if _, err := read(ctx, "t", "careless", []byte(longQuery.String())); err == nil {
		c.t.Fatal("the slow query has succeeded")
	}
	return func() { time.Sleep(time.Until(end)) }
}

// wantWriteWithin writes the key "k".
func (c *cluster) wantWriteWithin(limit time.Duration, want string) {
	c.t.Helper()
	began := time.Now()
	got, err := c.Write(c.t.Context(), "t", "k", nil)
	if string(got) != want {
		c.t.Errorf("wrote %q (%v), want %s", got, err, want)
	}
	if took := time.Since(began); took > limit {
		c.t.Errorf("the write has taken %s, want %s at most", took, limit)
	}
}

func (c *cluster) wantProblems(kinds ...string) {
	c.t.Helper()
	resp, err := c.Metasrv().Cluster().GetHealth(c.t.Context(), &metasrvpb.GetHealthRequest{})
	c.must(err)
	var got []string
	for _, p := range resp.GetDetails() {
		if p.GetSeverity() != metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_NOTICE {
			got = append(got, p.GetKind())
		}
	}
	if !slices.Equal(got, kinds) {
		c.t.Errorf("got the problems %q, want %q", resp.GetProblems(), kinds)
	}
}

// clientWith returns a client that passes each unary request to change before it is sent.
func (c *cluster) clientWith(change func(proto.Message)) *Client {
	cfg := c.clientConfig(c.net.Host("10.0.0.201"))
	intercept := func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
		change(request.(proto.Message))
		return call(ctx, method, request, reply, conn, o...)
	}
	db, err := NewClient(cfg, append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(intercept))...)
	c.must(err)
	return db
}

// releasedClient returns a client that reads like release 0.4.0: it cancels a slow attempt.
func (c *cluster) releasedClient() *Client {
	return c.clientWith(func(request proto.Message) {
		switch request := request.(type) {
		case *datanodepb.ReadRequest:
			request.AwaitsSlowQuery = false
		case *datanodepb.ScanRequest:
			request.AcceptsLargeKey = false
		}
	})
}

func TestFollowerTakesOverFromAnAbandonedQuery(t *testing.T) {
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		c.requireInSync("t", 3) // so the stuck replica must go on storing writes
		c.count(1, nil)
		stuck, _ := c.rolesOfFirstRegion()
		awaitEnd := c.abandonQuery(c.Read)
		c.wantWriteWithin(takeoverLimit, "2")
		c.wantWriteWithin(50*time.Millisecond, "3")
		c.awaitNotice(fmt.Sprintf(`on node %d wait behind a query for key "careless"`, stuck.id), "its caller has gone")
		c.wantProblems()
		awaitEnd()
		time.Sleep(5 * time.Second) // the finding outlasts the query
		c.wantOnEachNode("3")
	})
}

func TestFollowerTakesOverFromEachOfManyAbandonedQueries(t *testing.T) {
	suite.Simulation(t)
	simulate(t, 1, func(t *testing.T, c *cluster) {
		for n := 1; n <= 10; n++ {
			awaitEnd := c.abandonQuery(c.Read)
			c.wantWriteWithin(takeoverLimit, fmt.Sprint(n))
			awaitEnd()
			time.Sleep(10 * time.Second)
		}
	})
}

// A released client leaves the query on a follower and on the leader.
func TestLastFreeReplicaTakesOverFromAbandonedQueries(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.requireInSync("t", 2)
		c.count(1, nil)
		c.delayAllLinks(40 * time.Millisecond)
		released := c.releasedClient()
		defer released.Close()
		_, err := released.ReadFromFollower(t.Context(), "t", "k", nil)
		c.must(err)
		defer c.abandonQuery(released.ReadFromFollower)()
		c.wantWriteWithin(takeoverLimit, "2")
		c.awaitNotice("wait behind a query", "1 more replica")
		c.wantProblems()
		health, err := c.Metasrv().Cluster().GetHealth(t.Context(), &metasrvpb.GetHealthRequest{})
		c.must(err)
		if got := health.GetDatanodeFailures(); got != 0 {
			t.Errorf("%d datanodes may fail, although only the leader can lead", got)
		}
		leader, _ := c.rolesOfFirstRegion()
		for _, n := range c.nodes {
			stop, err := c.Metasrv().Cluster().CheckStop(t.Context(), &metasrvpb.CheckStopRequest{NodeIds: []uint64{uint64(n.id)}})
			c.must(err)
			if want := n != leader; stop.GetVerdict().GetOk() != want {
				t.Errorf("node %d may stop: got %v, want %v", n.id, stop.GetVerdict(), want)
			}
		}
	})
}

func TestOnlyFollowerWithoutAQueryMustNotStop(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		leader, _ := c.rolesOfFirstRegion()
		defer c.abandonQuery(c.ReadFromFollower)()
		var requests sync.WaitGroup
		defer requests.Wait()
		requests.Go(func() {
			if _, err := c.Read(t.Context(), "t", "patient", []byte("20s")); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(time.Second)
		requests.Go(func() { c.wantWriteWithin(20*time.Second, "2") })
		c.awaitProblem("blocking_query", `key "patient"`)
		c.awaitNotice(`key "careless"`)
		for _, n := range c.nodes {
			stop, err := c.Metasrv().Cluster().CheckStop(t.Context(), &metasrvpb.CheckStopRequest{NodeIds: []uint64{uint64(n.id)}})
			c.must(err)
			hasQuery := n == leader || strings.Contains(c.notices(), fmt.Sprintf("on node %d wait behind", n.id))
			if stop.GetVerdict().GetOk() != hasQuery {
				t.Errorf("node %d may stop: got %v, want %v", n.id, stop.GetVerdict(), hasQuery)
			}
		}
	})
}

func TestAbandonedQueryOnAFollowerDelaysNoRequest(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.requireInSync("t", 3)
		c.count(1, nil)
		defer c.abandonQuery(c.ReadFromFollower)()
		for n := 2; n < 12; n++ {
			c.wantWriteWithin(50*time.Millisecond, fmt.Sprint(n))
			time.Sleep(time.Second)
			began := time.Now()
			_, err := c.ReadFromFollower(t.Context(), "t", "other", nil)
			c.must(err)
			if took := time.Since(began); took > 0 {
				t.Errorf("a read from a follower has taken %s", took)
			}
		}
		c.wantProblems()
	})
}

func TestDrainDoesNotWaitForAnAbandonedQuery(t *testing.T) {
	suite.Simulation(t)
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		c.start(c.newNode())
		time.Sleep(3 * time.Second)
		stuck := c.leaderOf(0)
		awaitEnd := c.abandonQuery(c.Read)
		began := time.Now()
		var draining sync.WaitGroup
		draining.Go(func() { c.drain(stuck) })
		c.wantWriteWithin(takeoverLimit, "2")
		draining.Wait()
		if took := time.Since(began); took > longQuery/2 {
			t.Errorf("the drain has taken %s", took)
		}
		awaitEnd()
		c.kill(stuck)
		c.wantWriteWithin(time.Second, "3")
	})
}

// A quarantine pauses failover, so status must not promise a takeover.
func TestTakeoverFromAnAbandonedQueryWaitsForTheEndOfAQuarantine(t *testing.T) {
	suite.Simulation(t)
	simulate(t, 1, func(t *testing.T, c *cluster) {
		backup := c.backUp()
		c.count(1, nil)
		c.restore(backup)
		defer c.abandonQuery(c.Read)()
		var writing sync.WaitGroup
		writing.Go(func() { c.wantWriteWithin(takeoverLimit, "2") })
		c.awaitProblem("blocking_query", "No replica takes over while failover is paused")
		c.endQuarantine()
		writing.Wait()
	})
}

func TestAnotherOwnerTakesOverFromAnAbandonedQuery(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(1, nil)
		defer c.abandonQuery(c.Read)()
		c.wantWriteWithin(takeoverLimit, "2")
		c.wantCount("2")
	})
}

func TestAwaitedQuerySucceedsOnItsLeader(t *testing.T) {
	t.Parallel()
	for name, isReleased := range map[string]bool{"current client": false, "released client": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, c *cluster) {
				db := c.Client
				if isReleased {
					db = c.releasedClient()
					defer db.Close()
				}
				c.count(1, nil)
				epoch := c.leaderEpoch()
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				var requests sync.WaitGroup
				requests.Go(func() {
					if _, err := db.Read(ctx, "t", "patient", []byte("25s")); err != nil {
						t.Error(err)
					}
				})
				time.Sleep(time.Second)
				requests.Go(func() { c.wantWriteWithin(25*time.Second, "2") })
				time.Sleep(23 * time.Second)
				c.awaitProblem("blocking_query", `wait behind a query for key "patient"`)
				c.wantProblems("blocking_query")
				requests.Wait()
				if got := c.leaderEpoch(); got != epoch {
					t.Errorf("the epoch has risen from %d to %d", epoch, got)
				}
			})
		})
	}
}

func TestSlowQueryRunsOnce(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		for _, read := range []readFunc{c.Read, c.ReadFromFollower} {
			began := time.Now()
			_, err := read(t.Context(), "t", "k", []byte("20s"))
			c.must(err)
			if took := time.Since(began); took != 20*time.Second {
				t.Errorf("the read has taken %s", took)
			}
		}
		began := time.Now()
		if _, err := c.Read(t.Context(), "t", "k", []byte("35s")); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != retryTime {
			t.Errorf("a read without a deadline has ended after %s with %v", time.Since(began), err)
		}
		time.Sleep(2 * time.Second)
		c.wantProblems() // the network is not at fault
		time.Sleep(4 * time.Second)
	})
}

// cancelableCounters ends its sleep with the context, and then reports a failure, as some libraries
// do.
type cancelableCounters struct{ counters }

var _ ContextQuerier = cancelableCounters{}

func (c cancelableCounters) QueryContext(ctx context.Context, key string, query []byte) ([]byte, error) {
	select {
	case <-ctx.Done():
		return nil, ErrEngineFailed
	case <-time.After(durationOf(query)):
		return c.Query(key, nil)
	}
}

func TestQueryEndsWithItsCaller(t *testing.T) {
	cancelable := func(*cluster) func(context.Context, Config) error {
		return runnerOf(func(datanode.ReplicaInfo) cancelableCounters { return cancelableCounters{counters{}} })
	}
	simulateWith(t, cancelable, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		c.abandonQuery(c.Read)
		c.wantWriteWithin(50*time.Millisecond, "2")
		if damaged := c.sum("damaged_replicas_total"); damaged != 0 {
			t.Errorf("%d replicas are damaged", damaged)
		}
	})
}

// concurrentEngine is a fileEngine whose queries read at the end of their sleep.
type concurrentEngine struct{ *fileEngine }

var _ ConcurrentEngine = concurrentEngine{}

func (concurrentEngine) QueriesRunBesideApply() {}

type concurrentMachine struct{ *fileMachine }

func (e concurrentEngine) Open(info MachineInfo) (DiskMachine, error) {
	m, err := e.fileEngine.Open(info)
	return concurrentMachine{m.(*fileMachine)}, err
}

func (m concurrentMachine) Query(read Read) ([]byte, error) {
	time.Sleep(durationOf(read.Query))
	defer m.e.lock()()
	return fmt.Appendf(nil, "%d in version %d", m.Counts[read.Key], read.DataVersion), nil
}

func concurrently(versions datanode.DataVersions) kind {
	return func(c *cluster) func(context.Context, Config) error {
		return func(ctx context.Context, cfg Config) error {
			cfg.DataVersions = versions
			return RunEngine(ctx, cfg, func(dir string) (concurrentEngine, error) {
				e, err := openFileEngine(dir, c.node(cfg.ID))
				return concurrentEngine{e}, err
			})
		}
	}
}

func TestConcurrentQueryDelaysNoWrite(t *testing.T) {
	simulateWith(t, concurrently(datanode.DataVersions{}), 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		defer c.abandonQuery(c.Read)()
		for n := 2; n < 12; n++ {
			c.wantWriteWithin(50*time.Millisecond, fmt.Sprint(n))
			if got, err := c.Read(t.Context(), "t", "k", nil); !strings.HasPrefix(string(got), fmt.Sprint(n, " ")) {
				t.Errorf("read %q (%v), want %d", got, err, n)
			}
			time.Sleep(time.Second)
		}
		if notices := c.notices(); strings.Contains(notices, "query") {
			t.Errorf("got the notices %q", notices)
		}
	})
}

func TestConcurrentQueryIsRepeatedInANewDataVersion(t *testing.T) {
	simulateWith(t, concurrently(datanode.DataVersions{Lowest: 1, Highest: 1}), 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		leader, followers := c.rolesOfFirstRegion()
		restart := func(n *node) {
			n.stop()
			c.start(n)
			c.awaitRepaired()
		}
		c.run = concurrently(datanode.DataVersions{Lowest: 1, Highest: 2})(c)
		restart(leader)
		restart(followers[0])
		c.moveLeaderTo(leader)
		var upgrading sync.WaitGroup
		defer upgrading.Wait()
		upgrading.Go(func() { restart(followers[1]) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if got, err := c.Read(ctx, "t", "k", []byte("15s")); string(got) != "1 in version 2" {
			t.Errorf("read %q (%v), want the result of version 2", got, err)
		}
	})
}

// The stuck replica gets more writes than its node's log can keep.
func TestAbandonedQueryLeavesRoomInTheLog(t *testing.T) {
	suite.Simulation(t)
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("other", 1, 3)))
		c.requireInSync("t", 2)
		c.count(1, nil)
		awaitEnd := c.abandonQuery(c.Read)
		c.wantWriteWithin(takeoverLimit, "2")
		for n := 3; n <= 200; n++ {
			time.Sleep(100 * time.Millisecond)
			c.wantWriteWithin(3*time.Second, fmt.Sprint(n))
			began := time.Now()
			_, err := c.Write(t.Context(), "other", "k", nil)
			c.must(err)
			if took := time.Since(began); took > time.Second {
				t.Fatalf("a write to another table has taken %s", took)
			}
		}
		c.awaitNotice("wait behind a query")
		awaitEnd()
		time.Sleep(5 * time.Second) // the finding outlasts the query
		c.wantOnEachNode("200")
	})
}

func TestStopDoesNotWaitForAnAbandonedQuery(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, c *cluster) {
		c.count(1, nil)
		stuck, _ := c.rolesOfFirstRegion()
		defer c.abandonQuery(c.Read)()
		var writing sync.WaitGroup
		defer writing.Wait()
		writing.Go(func() { c.wantWriteWithin(takeoverLimit, "2") })
		time.Sleep(time.Second)
		began := time.Now()
		stuck.stop()
		if took := time.Since(began); took > 20*time.Second {
			t.Errorf("the stop has taken %s", took)
		}
	}
	t.Run("disk", func(t *testing.T) { simulateWith(t, onDisk, 1, test) })
	t.Run("shared", func(t *testing.T) { simulateShared(t, 1, func(t *testing.T, c *sharedCluster) { test(t, c.cluster) }) })
}

func TestSplitAndStopDoNotWaitForAnAbandonedQuery(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		stuck, _ := c.rolesOfFirstRegion()
		defer c.abandonQuery(c.Read)()
		began := time.Now()
		c.wantWriteWithin(takeoverLimit, "1")
		c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion("t")))
		time.Sleep(3 * time.Second) // the source is dropped
		stuck.stop()
		if took := time.Since(began); took > longQuery-10*time.Second {
			t.Errorf("the split and the stop have taken %s", took)
		}
	})
}

func TestAbandonedQueriesAreBounded(t *testing.T) {
	suite.Simulation(t)
	synctest.Test(t, func(t *testing.T) {
		all := &slowQueries{}
		stuck := &queryGate{all: all, closed: t.Context()}
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		var callers sync.WaitGroup
		defer callers.Wait()
		const perSecond = 500
		abandon := func(limit int64, keyOf func(int) string) {
			for i := range limit + 3*perSecond {
				if i%perSecond == 0 {
					time.Sleep(time.Second)
				}
				request := &datanodepb.ReadRequest{Key: []byte(keyOf(int(i)))}
				callers.Go(func() { _ = stuck.run(gone, request, func(context.Context) { time.Sleep(time.Hour) }) })
			}
			time.Sleep(time.Second)
			if got := all.count.Load(); got > limit+perSecond {
				t.Errorf("%d queries run, want about %d", got, limit)
			}
		}
		wantAdmitted := func(g *queryGate) {
			if err := g.run(t.Context(), &datanodepb.ReadRequest{Key: []byte("other")}, func(context.Context) {}); err != nil {
				t.Error(err)
			}
		}
		abandon(maxAbandonedQueries, func(int) string { return "careless" })
		wantAdmitted(stuck)
		abandon(maxAbandonedOfAllKeys, strconv.Itoa)
		wantAdmitted(&queryGate{all: all, closed: t.Context()})
	})
}
