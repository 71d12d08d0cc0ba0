package replicated

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// slowLink is 20 Mbit/s, in bytes a second.
const slowLink = 20e6 / 8

// simulateSlowLinks runs a test in which each host has one slow link to all others.
func simulateSlowLinks(t *testing.T, regions uint32, test func(t *testing.T, c *cluster)) {
	t.Helper()
	withDefaultLog := func(c *cluster) func(context.Context, Config) error {
		return func(ctx context.Context, cfg Config) error {
			cfg.SnapshotBytes = 0
			cfg.LogBytes = 0
			cfg.MaxLogBytes = 1 << 30
			return inMemory(c)(ctx, cfg)
		}
	}
	simulateWith(t, withDefaultLog, regions, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		c.awaitInSync()
		c.delayAllLinks(15 * time.Millisecond)
		hosts := []string{memberHost, frontendHost}
		for _, n := range c.nodes {
			hosts = append(hosts, n.ip)
		}
		for _, host := range hosts {
			c.net.Limit(slowLink, []string{host}, hosts)
		}
		test(t, c)
	})
}

// routeVersion rises with each change of a leader or of an in-sync set of the table "t".
func (c *cluster) routeVersion() uint64 {
	route, err := c.frontend.Routes().Fresh(c.t.Context(), frontend.TableName("t"))
	c.must(err)
	return route.Version
}

// writeAtOnce makes concurrent writes to different keys. Each must be applied once.
func (c *cluster) writeAtOnce(writes, bytes int) {
	var clients sync.WaitGroup
	value := make([]byte, bytes)
	for i := range writes {
		clients.Go(func() {
			if result, err := c.Write(c.t.Context(), "t", fmt.Sprint("large", i), value); string(result) != "1" {
				c.t.Errorf("write %d has returned %q (%v), want 1", i, result, err)
			}
		})
	}
	clients.Wait()
}

// A write of another region, and a ping, wait for seconds behind the data in the send buffer.
func TestRequestsBehindALargeWriteKeepTheirFollowers(t *testing.T) {
	simulateSlowLinks(t, 6, func(t *testing.T, c *cluster) {
		for _, n := range c.nodes {
			c.net.Limit(slowLink/5, []string{n.ip}, []string{c.nodes[0].ip, c.nodes[1].ip, c.nodes[2].ip})
		}
		before := c.routeVersion()
		c.underLoad(200*time.Millisecond, func() { c.writeAtOnce(1, 3e6) })
		if after := c.routeVersion(); after != before {
			t.Errorf("the route has changed from version %d to %d", before, after)
		}
	})
}

func TestWritesOverSlowLinksKeepFollowersInSync(t *testing.T) {
	suite.Simulation(t)
	for name, tc := range map[string]struct {
		regions       uint32
		writes, bytes int
	}{
		"one of 4 MB":          {1, 1, 4e6},
		"the largest":          {1, 1, MaxWriteBytes - 10},
		"several in a region":  {1, 3, 4e6},
		"several regions":      {9, 6, 4e6},
		"many through streams": {45, 400, 30e3},
	} {
		t.Run(name, func(t *testing.T) {
			simulateSlowLinks(t, tc.regions, func(t *testing.T, c *cluster) {
				before := c.routeVersion()
				c.underLoad(time.Second, func() { c.writeAtOnce(tc.writes, tc.bytes) })
				if after := c.routeVersion(); after != before {
					t.Errorf("the route has changed from version %d to %d", before, after)
				}
				if logged, want := c.sum("log_written_bytes_total"), 3*tc.writes*tc.bytes; logged > want+want/10 {
					t.Errorf("the datanodes have logged %d bytes, want about %d", logged, want)
				}
				health, err := c.Metasrv().Cluster().GetHealth(t.Context(), &metasrvpb.GetHealthRequest{})
				c.must(err)
				if problems := health.GetDetails(); len(problems) > 0 {
					t.Errorf("the cluster has problems: %v", problems)
				}
			})
		})
	}
}

func TestFollowerLeavesWhenItsTransferStops(t *testing.T) {
	for name, fault := range map[string]func(c *cluster, leader, follower *node){
		"requests are lost":      func(c *cluster, leader, follower *node) { c.net.Hold(leader.ip, follower.ip) },
		"responses are lost":     func(c *cluster, leader, follower *node) { c.net.Hold(follower.ip, leader.ip) },
		"large packets are lost": func(c *cluster, leader, follower *node) { c.net.DropLarge(leader.ip, follower.ip, 1400) },
	} {
		t.Run(name, func(t *testing.T) {
			simulateSlowLinks(t, 1, func(t *testing.T, c *cluster) {
				leader, followers := c.rolesOfFirstRegion()
				var writing sync.WaitGroup
				defer writing.Wait()
				writing.Go(func() { c.writeAtOnce(1, 8e6) })
				time.Sleep(6 * time.Second) // the leader has sent for almost 3 s
				if n := c.outOfSync(); n != 0 {
					t.Fatalf("%d replicas are out of sync before the fault", n)
				}
				fault(c, leader, followers[0])
				time.Sleep(2500 * time.Millisecond)
				if n := c.outOfSync(); n != 1 {
					t.Errorf("%d replicas are out of sync 2.5 s after the fault, want 1", n)
				}
			})
		})
	}
}

// writeTwice sends each attempt of a write a second time.
func (c *cluster) writeTwice(value []byte) {
	db := c.interceptWrites(func(_ *datanodepb.WriteRequest, send func() error) error {
		_ = send() // the last attempt has the result
		return send()
	})
	defer db.Close()
	if result, err := db.Write(c.t.Context(), "t", "repeated", value); string(result) != "1" {
		c.t.Errorf("the write has returned %q (%v), want 1", result, err)
	}
}

func TestRetryIsNotLoggedAgain(t *testing.T) {
	const size = 1 << 20
	t.Run("after the first attempt", func(t *testing.T) {
		simulateSlowLinks(t, 1, func(t *testing.T, c *cluster) {
			c.writeTwice(make([]byte, size))
			if copies := c.sum("log_written_bytes_total") / size; copies != 3 {
				t.Errorf("the logs have %d copies, want 3", copies)
			}
		})
	})
	t.Run("after an attempt that has failed in the log", func(t *testing.T) {
		simulateSlowLinks(t, 1, func(t *testing.T, c *cluster) {
			leader, followers := c.rolesOfFirstRegion()
			c.requireInSync("t", 3)
			c.net.Hold(leader.ip, followers[0].ip)
			time.AfterFunc(8*time.Second, func() { c.net.Release(leader.ip, followers[0].ip) })
			c.writeAtOnce(1, size)
			if copies := c.sum("log_written_bytes_total") / size; copies != 3 {
				t.Errorf("the logs have %d copies, want 3", copies)
			}
		})
	})
	t.Run("on shared storage", func(t *testing.T) {
		simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
			c.writeTwice(make([]byte, size/4))
			if copies := c.sum("log_written_bytes_total") / (size / 4); copies != 1 {
				t.Errorf("the log has %d copies, want 1", copies)
			}
		})
	})
}

func TestGroupHasOneEntryForEachWriteID(t *testing.T) {
	p := progressOf(&datanodepb.SnapshotHeader{})
	var group []*queuedWrite
	for _, id := range []string{"a", "b", "a"} {
		group = append(group, &queuedWrite{WriteRequest: &datanodepb.WriteRequest{WriteId: []byte(id)}})
	}
	if entries := newEntries(p.ids, group, time.Now()); len(entries) != 2 {
		t.Errorf("the group has the entries %v, want a and b", entries)
	}
}

func TestLargeValuesOfMetasrvCrossSlowLinks(t *testing.T) {
	simulateSlowLinks(t, 1, func(t *testing.T, c *cluster) {
		c.net.Limit(slowLink/10, []string{frontendHost}, []string{memberHost})
		c.net.Limit(slowLink/10, []string{memberHost}, []string{frontendHost})
		request := &metasrvpb.BatchPutRequest{}
		for i := range 8 {
			request.Kvs = append(request.Kvs, &metasrvpb.KeyValue{Key: fmt.Append(nil, "k", i), Value: make([]byte, 500e3)})
		}
		began := time.Now()
		_, err := c.Metasrv().Store().BatchPut(t.Context(), request)
		c.must(err)
		if took := time.Since(began); took > 18*time.Second {
			t.Errorf("the put has taken %s, and one attempt needs 16 s", took)
		}
		began = time.Now()
		_, err = c.Metasrv().Store().Range(t.Context(), &metasrvpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
		c.must(err)
		if took := time.Since(began); took < 16*time.Second || took > 25*time.Second {
			t.Errorf("the read has taken %s, want 16 s and a first attempt that fills the send buffer", took)
		}
	})
}
