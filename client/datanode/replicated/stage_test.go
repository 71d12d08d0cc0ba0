package replicated

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// slowSync is the time of a sync in these tests, and slowestSync on a faulty disk.
const slowSync, slowestSync = 10 * time.Millisecond, 500 * time.Millisecond

// slowDisks makes each sync of a log take slowSync.
type slowDisks struct {
	// slowest is the node whose syncs take slowestSync.
	slowest atomic.Uint64
	// A sync of the node hanging lasts until resume is closed.
	hanging atomic.Uint64
	resume  chan struct{}
}

func (d *slowDisks) kind(*cluster) func(context.Context, Config) error {
	d.resume = make(chan struct{})
	return func(ctx context.Context, cfg Config) error {
		cfg.SnapshotBytes = 0
		cfg.LogBytes = 0
		cfg.MaxLogBytes = 1 << 30
		cfg.StopTimeout = time.Millisecond // so that kill takes less time than a failover
		p := memoryProgram(1<<20, func(datanode.ReplicaInfo) counters { return counters{} })
		p.afterSync = func() {
			time.Sleep(slowSync)
			if metasrv.NodeID(d.slowest.Load()) == cfg.ID {
				time.Sleep(slowestSync - slowSync)
			}
			if metasrv.NodeID(d.hanging.Load()) == cfg.ID {
				<-d.resume
			}
		}
		return runDatanode(ctx, cfg, p)
	}
}

// simulateSlowDisks runs a test once the key "k" has the count 3, and the followers stage writes.
func simulateSlowDisks(t *testing.T, test func(t *testing.T, c *cluster, disks *slowDisks)) {
	t.Helper()
	disks := &slowDisks{}
	simulateWith(t, disks.kind, 1, func(t *testing.T, c *cluster) {
		c.awaitInSync()
		c.count(3, nil)
		test(t, c, disks)
	})
}

// cutPowerDuringAWrite lets the followers stage a write, which the leader's disk then loses.
func (c *cluster) cutPowerDuringAWrite(disks *slowDisks, leader *node) {
	c.t.Helper()
	image := filepath.Join(c.t.TempDir(), "image")
	c.must(os.CopyFS(image, os.DirFS(leader.dir)))
	staged := c.sum("staged_groups_total")
	disks.hanging.Store(uint64(leader.id))
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*slowSync)
	defer cancel()
	if _, err := c.Write(ctx, "t", "k", nil); err == nil {
		c.t.Fatal("a write was acknowledged before the leader's sync had ended")
	}
	if got := c.sum("staged_groups_total") - staged; got != 2 {
		c.t.Fatalf("%d followers have staged the write, want 2", got)
	}
	time.AfterFunc(time.Millisecond, func() { close(disks.resume) })
	c.kill(leader)
	c.must(os.RemoveAll(leader.dir))
	c.must(os.Rename(image, leader.dir))
}

func TestWriteWaitsForOneSync(t *testing.T) {
	simulateSlowDisks(t, func(t *testing.T, c *cluster, _ *slowDisks) {
		_, followers := c.rolesOfFirstRegion()
		syncs := c.metric(followers[0], "log_sync_duration_seconds")
		began := time.Now()
		c.must(c.writeKey("k"))
		if took := time.Since(began); took != slowSync {
			t.Errorf("a write takes %s, want one sync of %s", took, slowSync)
		}
		if got := c.metric(followers[0], "log_sync_duration_seconds") - syncs; got != 1 {
			t.Errorf("a follower has synced %d times, want once", got)
		}
		c.wantOnEachNode("4")
	})
}

func TestDistantWriteWaitsForOneSync(t *testing.T) {
	simulateSlowDisks(t, func(t *testing.T, c *cluster, _ *slowDisks) {
		c.separateNodes()
		c.count(2, nil)
		began := time.Now()
		c.must(c.writeKey("k"))
		if took := time.Since(began); took != zoneRoundTrip+slowSync {
			t.Errorf("a write takes %s, want a round trip and one sync", took)
		}
	})
}

// The leader stays down, so only the staged records have the last write.
func TestStagedWriteSurvivesACrashOfTheFollowers(t *testing.T) {
	simulateSlowDisks(t, func(t *testing.T, c *cluster, _ *slowDisks) {
		leader, followers := c.rolesOfFirstRegion()
		c.must(c.writeKey("k"))
		c.kill(leader)
		for _, n := range followers {
			c.kill(n)
			c.start(n)
		}
		if got, err := c.Read(t.Context(), "t", "k", nil); string(got) != "4" {
			t.Errorf("the count is %q (%v), want 4", got, err)
		}
	})
}

// The write that a follower's disk delays is the staged one.
func TestFollowerWithSlowStagedWritesLeavesTheInSyncSet(t *testing.T) {
	simulateSlowDisks(t, func(t *testing.T, c *cluster, disks *slowDisks) {
		_, followers := c.rolesOfFirstRegion()
		disks.slowest.Store(uint64(followers[0].id))
		c.count(60, nil)
		began := time.Now()
		c.must(c.writeKey("k"))
		if took := time.Since(began); took >= slowestSync {
			t.Errorf("a write still waits %s for the slow follower", took)
		}
	})
}

func TestLeaderResignsIfItCanNotStoreAnOfferedWrite(t *testing.T) {
	simulateSlowDisks(t, func(t *testing.T, c *cluster, _ *slowDisks) {
		leader, _ := c.rolesOfFirstRegion()
		epoch := c.leaderEpoch()
		segments, err := filepath.Glob(filepath.Join(leader.dir, logDir, "*.wal"))
		c.must(err)
		newest := slices.Max(segments)
		c.must(os.Rename(newest, newest+".away")) // the next sync fails
		time.AfterFunc(slowSync/2, func() { c.must(os.Rename(newest+".away", newest)) })
		if got := c.count(1, nil); got != "4" {
			t.Errorf("the count is %s, want 4", got)
		}
		if c.leaderEpoch() == epoch {
			t.Error("the retry has got the position of the failed write")
		}
		c.wantRollbackNotice(false)
	})
}

// dropOffers is a stream that loses the offers in the messages that it receives.
type dropOffers struct{ grpc.ServerStream }

func (s dropOffers) RecvMsg(message any) error {
	err := s.ServerStream.RecvMsg(message)
	if calls, ok := message.(*datanodepb.Calls); ok {
		calls.Calls = slices.DeleteFunc(calls.GetCalls(), func(c *datanodepb.Call) bool { return c.GetId() == 0 })
	}
	return err
}

func TestLeaderSendsTheEntriesOfALostOffer(t *testing.T) {
	intercept := func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		return handle(server, dropOffers{stream})
	}
	lossy := configured((&slowDisks{}).kind, func(cfg *Config) {
		cfg.StreamWrites = true
		cfg.ServerOptions = []grpc.ServerOption{grpc.ChainStreamInterceptor(intercept)}
	})
	simulateWith(t, lossy, 1, func(t *testing.T, c *cluster) {
		c.awaitInSync()
		c.count(3, nil)
		began := time.Now()
		c.must(c.writeKey("k"))
		if took, want := time.Since(began), offerTimeout+2*slowSync; took != want {
			t.Errorf("a write takes %s, want %s", took, want)
		}
		c.wantOnEachNode("4")
	})
}

func TestPowerCutOfALeaderNeedsNoOperator(t *testing.T) {
	for name, recovery := range map[string]func(c *cluster, leader *node, followers []*node){
		"the leader returns at once": func(c *cluster, leader *node, _ []*node) { c.start(leader) },
		"the leader returns after a failover": func(c *cluster, leader *node, _ []*node) {
			time.Sleep(10 * time.Second)
			c.start(leader)
		},
		"the leader forks without its followers": func(c *cluster, leader *node, followers []*node) {
			c.startAlone(leader, followers)
		},
		"the followers restart after the fork": func(c *cluster, leader *node, followers []*node) {
			c.startAlone(leader, followers)
			c.awaitInSync()
			for _, f := range followers {
				c.kill(f)
				c.start(f)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateSlowDisks(t, func(t *testing.T, c *cluster, disks *slowDisks) {
				leader, followers := c.rolesOfFirstRegion()
				epoch := c.leaderEpoch()
				c.cutPowerDuringAWrite(disks, leader)
				recovery(c, leader, followers)
				time.Sleep(70 * time.Second) // metasrv avoids a leader that has resigned for some time
				c.awaitRepaired()
				if c.leaderEpoch() == epoch {
					t.Error("the next write gets the position of the lost one")
				}
				c.wantRollbackNotice(false)
				c.wantOnEachNode("3")
			})
		})
	}
}

// leaderEpoch returns the epoch of the only region.
func (c *cluster) leaderEpoch() uint64 {
	route, err := c.frontend.Routes().Fresh(c.t.Context(), frontend.TableName("t"))
	c.must(err)
	return route.Regions[0].LeaderEpoch
}

// startAlone starts a region leader while its followers are cut off, until it has forked.
func (c *cluster) startAlone(leader *node, followers []*node) {
	c.t.Helper()
	each := func(change func(from, to string)) {
		for _, f := range followers {
			for _, other := range []string{memberHost, leader.ip} {
				change(f.ip, other)
				change(other, f.ip)
			}
		}
	}
	each(c.net.Hold)
	defer each(c.net.Release)
	epoch := c.leaderEpoch()
	c.start(leader)
	time.Sleep(10 * time.Second)
	if now, _ := c.rolesOfFirstRegion(); now != leader || c.leaderEpoch() == epoch {
		c.t.Fatal("the leader has not forked")
	}
}

// The restarted follower has a write that the leader and the other follower lack.
func TestFollowerRestartsWithAWriteThatItsLeaderHasLost(t *testing.T) {
	simulateSlowDisks(t, func(t *testing.T, c *cluster, disks *slowDisks) {
		leader, followers := c.rolesOfFirstRegion()
		c.cutPowerDuringAWrite(disks, leader)
		c.kill(followers[0])
		c.start(followers[0])
		c.start(leader)
		time.Sleep(70 * time.Second)
		count := c.count(1, nil)
		if count != "4" && count != "5" {
			t.Fatalf("the count is %s, want 4 without the lost write or 5 with it", count)
		}
		c.wantOnEachNode(count)
	})
}

func TestRequestWaitsForTheOfferThatItNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLocalNode(t, countersProgram(1<<20)).replica(1)
		offer := &datanodepb.AppendRequest{StageId: 7}
		time.AfterFunc(offerTimeout/2, func() { r.keepOffer(offer) })
		if got := r.takeOffer(t.Context(), 7); got != offer {
			t.Errorf("got the offer %v", got)
		}
	})
}

func TestUnusedOfferExpires(t *testing.T) {
	r := newLocalNode(t, countersProgram(1<<20)).replica(1)
	r.keepOffer(&datanodepb.AppendRequest{StageId: 7})
	for round, want := range []bool{true, false} {
		r.runUpkeep(&sync.WaitGroup{})
		if kept := r.offered.Load() != nil; kept != want {
			t.Errorf("after round %d, the offer is kept: %t", round, kept)
		}
	}
}
