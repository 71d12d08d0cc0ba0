package replicated

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// zoneRoundTrip is the round trip between the datanodes in these tests. The frontend is near all.
const zoneRoundTrip = 30 * time.Millisecond

// configured returns k with a change to the configuration of each datanode.
func configured(k kind, change func(*Config)) kind {
	return func(c *cluster) func(context.Context, Config) error {
		run := k(c)
		return func(ctx context.Context, cfg Config) error {
			change(&cfg)
			return run(ctx, cfg)
		}
	}
}

func withLogLimit(k kind, limit int64) kind {
	return configured(k, func(cfg *Config) {
		cfg.SnapshotBytes = 0
		cfg.LogBytes = 0
		cfg.MaxLogBytes = limit
	})
}

// withAppendHook returns k with unary calls. Each Append runs through hook on the follower.
func withAppendHook(k kind, hook func(*datanodepb.AppendRequest, func() *datanodepb.AppendResponse)) kind {
	intercept := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (resp any, err error) {
		appendRequest, ok := request.(*datanodepb.AppendRequest)
		if !ok {
			return handle(ctx, request)
		}
		hook(appendRequest, func() *datanodepb.AppendResponse {
			resp, err = handle(ctx, request)
			appendResponse, _ := resp.(*datanodepb.AppendResponse)
			return appendResponse
		})
		return resp, err
	}
	return configured(k, func(cfg *Config) { cfg.ServerOptions = []grpc.ServerOption{grpc.ChainUnaryInterceptor(intercept)} })
}

// simulateDistance runs a test once the leaders have noticed that their followers are distant.
func simulateDistance(t *testing.T, k kind, regions uint32, test func(t *testing.T, c *cluster)) {
	t.Helper()
	simulateWith(t, k, regions, func(t *testing.T, c *cluster) {
		c.separateNodes()
		c.awaitInSync()
		time.Sleep(15 * time.Second)
		c.count(1, nil)
		test(t, c)
	})
}

func (c *cluster) separateNodes() {
	for i, n := range c.nodes {
		for _, other := range c.nodes[:i] {
			c.setRoundTrip(n.ip, other.ip, zoneRoundTrip)
		}
	}
}

// medianRoundTrips lets each client call do 12 times, after random pauses of up to maxPause. It
// returns the median time of a call.
func (c *cluster) medianRoundTrips(clients int, maxPause time.Duration, do func(key string) error) float64 {
	const calls = 12
	times := make([]time.Duration, clients*calls)
	var running sync.WaitGroup
	for client := range clients {
		random := rand.New(rand.NewPCG(seed.Base(c.t), uint64(client)))
		running.Go(func() {
			time.Sleep(time.Duration(random.Int64N(int64(zoneRoundTrip))))
			for i := range calls {
				time.Sleep(time.Duration(random.Int64N(int64(maxPause) + 1)))
				began := time.Now()
				if err := do(fmt.Sprint("timed", client)); err != nil {
					c.t.Error(err)
				}
				times[client*calls+i] = time.Since(began)
			}
		})
	}
	running.Wait()
	slices.Sort(times)
	return float64(times[len(times)/2]) / float64(zoneRoundTrip)
}

func (c *cluster) writeKey(key string) error {
	_, err := c.Write(c.t.Context(), "t", key, nil)
	return err
}

func TestDistantWriteTakesOneRoundTrip(t *testing.T) {
	streams := withLogLimit(inMemory, 1<<30)
	unary := withAppendHook(streams, func(_ *datanodepb.AppendRequest, handle func() *datanodepb.AppendResponse) { handle() })
	for name, tc := range map[string]struct {
		kind     kind
		clients  int
		maxPause time.Duration
		want     float64
	}{
		"1 client":             {streams, 1, 0, 1.01},
		"8 clients that pause": {streams, 8, 80 * time.Millisecond, 1.15},
		"64 clients":           {streams, 64, time.Millisecond, 1.2},
		"unary calls":          {unary, 16, 10 * time.Millisecond, 1.2},
	} {
		t.Run(name, func(t *testing.T) {
			simulateDistance(t, tc.kind, 1, func(t *testing.T, c *cluster) {
				got := c.medianRoundTrips(tc.clients, tc.maxPause, c.writeKey)
				t.Logf("a write takes %.2f round trips", got)
				if got > tc.want {
					t.Errorf("want at most %.2f", tc.want)
				}
			})
		})
	}
}

// underPipelinedLoad is underLoad with enough clients to keep several batches in flight. Some of
// their writes are refused.
func (c *cluster) underPipelinedLoad(do func()) {
	var clients sync.WaitGroup
	var done atomic.Bool
	defer clients.Wait()
	defer done.Store(true)
	prefix := time.Now().String()
	for client := range 6 {
		clients.Go(func() {
			key := fmt.Sprint(prefix, client)
			for n := 1; !done.Load(); n++ {
				time.Sleep(time.Duration(40+7*client) * time.Millisecond)
				if err := c.countOnce(key, n); err != nil {
					c.t.Errorf("client %d, write %d: %v", client, n, err)
					return
				}
			}
		})
	}
	time.Sleep(500 * time.Millisecond)
	do()
	time.Sleep(500 * time.Millisecond)
}

// countOnce makes the nth write to key, and checks its result.
func (c *cluster) countOnce(key string, n int) error {
	if n%8 == 0 {
		if _, err := c.Write(c.t.Context(), "t", key, []byte("refuse")); !errors.Is(err, ErrRefused) && !errors.Is(err, ErrResultLost) {
			return fmt.Errorf("want a refusal, got %w", err)
		}
	}
	got, err := c.Write(c.t.Context(), "t", key, nil)
	if errors.Is(err, ErrResultLost) || err == nil && n%4 == 0 {
		got, err = c.Read(c.t.Context(), "t", key, nil)
	}
	if err == nil && string(got) != fmt.Sprint(n) {
		return fmt.Errorf("the count is %s", got)
	}
	return err
}

func TestPipelinedWritesAreAppliedOnce(t *testing.T) {
	const staging = "slow syncs"
	restart := func(c *cluster, n *node, absence time.Duration) {
		c.kill(n)
		time.Sleep(absence)
		c.start(n)
		c.awaitInSync()
	}
	for name, event := range map[string]func(c *cluster, leader, follower *node){
		"failover":         func(c *cluster, leader, _ *node) { restart(c, leader, 8*time.Second) },
		"leader restarts":  func(c *cluster, leader, _ *node) { restart(c, leader, 0) },
		"follower returns": func(c *cluster, _, follower *node) { restart(c, follower, 3*time.Second) },
		"follower restarts": func(c *cluster, _, follower *node) {
			restart(c, follower, 0)
		},
		"requests are held": func(c *cluster, leader, follower *node) {
			c.net.Hold(leader.ip, follower.ip)
			time.Sleep(3 * time.Second)
			c.net.Release(leader.ip, follower.ip)
			c.awaitInSync()
		},
		"handover": func(c *cluster, _, follower *node) { c.moveLeaderTo(follower) },
		"split and merge": func(c *cluster, _, _ *node) {
			c.await(c.Metasrv().SplitRegion(c.t.Context(), c.firstRegion("t")))
			time.Sleep(time.Second)
			c.await(c.Metasrv().MergeRegions(c.t.Context(), c.firstRegion("t"), 0))
		},
		"drain": func(c *cluster, leader, _ *node) {
			spare := c.newNode()
			c.separateNodes()
			c.start(spare)
			time.Sleep(2 * time.Second)
			c.drain(leader)
		},
		"restore": func(c *cluster, _, _ *node) {
			c.restore(c.backUp())
			c.endQuarantine()
		},
	} {
		for kindName, k := range map[string]kind{
			"memory": withLogLimit(inMemory, 1<<30), "engine with a tiny log": onDisk, staging: (&slowDisks{}).kind,
		} {
			t.Run(name+"/"+kindName, func(t *testing.T) {
				if name != "failover" {
					suite.Simulation(t)
				}
				simulateDistance(t, k, 1, func(t *testing.T, c *cluster) {
					leader, followers := c.rolesOfFirstRegion()
					c.underPipelinedLoad(func() {
						staged := c.sum("staged_groups_total")
						if kindName == staging && staged == 0 {
							t.Error("no write was staged")
						}
						event(c, leader, followers[0])
					})
					c.awaitRepaired()
					c.wantRollbackNotice(false)
					if damaged := c.sum("damaged_replicas_total"); damaged != 0 {
						t.Errorf("%d replicas were damaged", damaged)
					}
				})
			})
		}
	}
}

func TestFollowerPutsBatchesInOrder(t *testing.T) {
	var arrivals, failures, exclusive atomic.Int64
	delaySome := func(request *datanodepb.AppendRequest, handle func() *datanodepb.AppendResponse) {
		if !isPipelined(request) {
			exclusive.Add(1)
			handle()
			return
		}
		if arrivals.Add(1)%3 == 0 {
			time.Sleep(zoneRoundTrip)
		}
		if handle().GetAck() == nil {
			failures.Add(1)
		}
	}
	simulateDistance(t, withAppendHook(withLogLimit(inMemory, 1<<30), delaySome), 1, func(t *testing.T, c *cluster) {
		exclusive.Store(0)
		c.underPipelinedLoad(func() {})
		if failures.Load() != 0 {
			t.Errorf("%d of %d batches have failed", failures.Load(), arrivals.Load())
		}
		if exclusive.Load() != 0 {
			t.Errorf("the leader has fallen back to %d exclusive requests", exclusive.Load())
		}
		c.wantOnEachNode("1")
	})
}

func TestFollowerOfAnEarlierReleaseGetsNoBatches(t *testing.T) {
	var toOld, toNew atomic.Int64
	var old atomic.Uint64
	hideAbility := func(request *datanodepb.AppendRequest, handle func() *datanodepb.AppendResponse) {
		isOld := request.GetRoute().GetNodeId() == old.Load()
		switch {
		case !isPipelined(request):
		case isOld:
			toOld.Add(1)
		default:
			toNew.Add(1)
		}
		if ack := handle().GetAck(); ack != nil && isOld {
			ack.AcceptsPipelining = false
		}
	}
	simulateDistance(t, withAppendHook(inMemory, hideAbility), 1, func(t *testing.T, c *cluster) {
		_, followers := c.rolesOfFirstRegion()
		c.kill(followers[0])
		old.Store(uint64(followers[0].id))
		c.start(followers[0])
		time.Sleep(5 * time.Second)
		toOld.Store(0)
		toNew.Store(0)
		c.underPipelinedLoad(func() {})
		if toOld.Load() != 0 {
			t.Errorf("the old follower has got %d batches", toOld.Load())
		}
		if toNew.Load() == 0 {
			t.Error("the new follower has got no batches")
		}
	})
}

// No follower responds, and a write arrives every few milliseconds. Each region logs one write, and
// further ones only within the limits.
func TestMemoryOfPipelinedWritesIsLimited(t *testing.T) {
	const valueBytes = 100 << 10
	for name, tc := range map[string]struct {
		regions     uint32
		maxLogBytes int64
		limit       int
	}{
		"for a region": {1, 1 << 30, maxRegionPipelineBytes},
		"for a node":   {12, 12 << 20, 12 << 20 / 8},
	} {
		t.Run(name, func(t *testing.T) {
			simulateDistance(t, withLogLimit(inMemory, tc.maxLogBytes), tc.regions, func(t *testing.T, c *cluster) {
				c.medianRoundTrips(8, 0, func(string) error { return c.writeKey(fmt.Sprint(time.Now().UnixNano())) }) // it opens all pipelines
				leader, followers := c.rolesOfFirstRegion()
				for _, f := range followers {
					c.net.Hold(leader.ip, f.ip)
					c.net.Hold(f.ip, leader.ip)
				}
				before := c.metric(leader, "log_written_bytes_total")
				var clients sync.WaitGroup
				for i := range 15 * tc.regions {
					clients.Go(func() {
						if _, err := c.Write(t.Context(), "t", fmt.Sprint("large", i), make([]byte, valueBytes)); err != nil {
							t.Error(err)
						}
					})
					time.Sleep(4 * time.Millisecond)
				}
				logged := c.metric(leader, "log_written_bytes_total") - before
				firstWrites := int(tc.regions+2) / 3 * valueBytes
				if logged > firstWrites+tc.limit || logged < tc.limit-valueBytes {
					t.Errorf("the leader has logged %d bytes, want about %d and at most %d more", logged, tc.limit, firstWrites)
				}
				for _, f := range followers {
					c.net.Release(leader.ip, f.ip)
					c.net.Release(f.ip, leader.ip)
				}
				clients.Wait()
			})
		})
	}
}

// The last writes wait for longer than their timeout, behind batches that arrive one by one.
func TestPipelinedWritesOverASlowLinkKeepTheirFollowers(t *testing.T) {
	for name, valueBytes := range map[string]int{"in the stream": 20e3, "in unary calls": 200e3} {
		t.Run(name, func(t *testing.T) {
			simulateDistance(t, withLogLimit(inMemory, 1<<30), 1, func(t *testing.T, c *cluster) {
				leader, followers := c.rolesOfFirstRegion()
				c.net.Limit(200e3, []string{leader.ip}, []string{followers[0].ip, followers[1].ip})
				before := c.routeVersion()
				var clients sync.WaitGroup
				for i := range 600e3 / valueBytes {
					clients.Go(func() {
						if result, err := c.Write(t.Context(), "t", fmt.Sprint("large", i), make([]byte, valueBytes)); string(result) != "1" {
							t.Errorf("write %d has returned %q (%v), want 1", i, result, err)
						}
					})
					time.Sleep(4 * time.Millisecond)
				}
				clients.Wait()
				if after := c.routeVersion(); after != before {
					t.Errorf("the route has changed from version %d to %d", before, after)
				}
			})
		})
	}
}
