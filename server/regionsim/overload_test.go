package regionsim

import (
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/internal/health"
)

// recoveryTime is how long the metasrv leader may keep extended leases after an overload has ended.
const recoveryTime = 7 * time.Minute

// overload delays the answers to all heartbeats for a while.
func (f *fault) overload() {
	delay := interval/2 + f.upTo(interval)
	f.note("heartbeats wait for %s", delay)
	f.quorum.barrier.Store(int64(delay))
	f.pause(5*time.Second + f.upTo(10*time.Second))
	f.quorum.barrier.Store(0)
	f.note("heartbeats don't wait any more")
}

// overload delays the answers to all heartbeats, and waits until the leases have the given length.
func (c *scenario) overload(delay, want time.Duration) {
	c.t.Helper()
	c.quorum.barrier.Store(int64(delay))
	c.eventually("leases are extended to "+want.String(), func() bool { return c.extendedLease() == want })
}

func (c *cluster) extendedLease() time.Duration {
	settings, err := config.Of(c.quorum.View())
	if err != nil {
		panic(err)
	}
	return time.Duration(settings.GetExtendedLeaseMs()) * time.Millisecond
}

// wantLeasesFor checks that the node keeps its lease of a region for the given time.
func (c *scenario) wantLeasesFor(d time.Duration, n *datanode, region uint64) {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(interval / 10) {
		if !n.hasLease(region) {
			c.t.Fatalf("the lease has ended after %s", time.Since(began))
		}
	}
}

func (c *scenario) awaitHealthProblem(parts ...string) {
	c.t.Helper()
	c.eventually("the status says: "+strings.Join(parts, " … "), func() bool { return contains(strings.Join(c.healthStatus().Problems, "; "), parts...) })
}

// A leader that needs longer than an interval for each heartbeat must grant leases all the same,
// also while it tries shorter intervals, and after a leader change. Afterwards everything is as
// before.
func TestOverloadSlowsHeartbeatsDown(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader := c.leaderOf(region)
		c.overload(interval*3/2, 20*time.Second)
		c.eventually("an extended lease", func() bool { return time.Until(leader.leaseEnd()) > 15*time.Second })
		c.wantLeasesFor(time.Minute, leader, region)
		c.changeLeader()
		c.wantLeasesFor(25*time.Second, leader, region)

		c.quorum.barrier.Store(0)
		if set := c.config().GetConfig(); set.GetLeaseMs() != 3000 || set.GetExtendedLeaseMs() != 20_000 {
			t.Errorf("the settings are %v", set)
		}
		c.awaitHealthProblem("behind", "leases of 20s", "more CPU")
		c.metricsHave(`metasrv_cluster_problem{kind="overloaded_leader",member=""} 1`)
		c.within(recoveryTime, "the cluster is healthy", func() bool {
			c.wantLeasesFor(interval, leader, region)
			return c.healthStatus().State == health.Healthy && c.config().GetConfig().GetLongestLeaseMs() == 0
		})
		if left := time.Until(leader.leaseEnd()); left > lease {
			t.Errorf("the lease lasts for another %s", left)
		}
		c.metricsHave("metasrv_node_failures_total 0")
	})
}

// A region leader that is cut off holds an extended lease. Whoever replaces it must wait for that
// lease, or the scenario finds two nodes with leases.
func TestFailoverWaitsForExtendedLease(t *testing.T) {
	for _, event := range []string{"same leader", "next leader", "restore"} {
		t.Run(event, func(t *testing.T) {
			runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
				region := c.table("t", 1, 3)[0]
				leader, followers, _ := c.roles(region)
				backup := c.backUp()
				c.overload(3*interval, config.MaxExtendedLease(lease))
				c.quorum.barrier.Store(0)
				c.eventually("an extended lease", func() bool { return time.Until(leader.leaseEnd()) > 23*time.Second })
				leader.change(func() { leader.partitioned = true })
				leader.setPartitioned()
				switch event {
				case "next leader":
					c.changeLeader()
				case "restore":
					began := time.Now()
					c.restoreFrom(backup)
					left := time.Duration(c.config().GetConfig().GetLongestLeaseMs()) * time.Millisecond
					if longest := time.Since(began) + left; longest < 24*time.Second {
						c.t.Errorf("the restored state allows for leases of %s", longest)
					}
					return
				}
				c.within(time.Minute, "another node has a lease", func() bool { return followers[0].hasLease(region) || followers[1].hasLease(region) })
			})
		})
	}
}

func TestOverloadKeepsTheWriterOfAGroup(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		writer, _ := c.group()
		c.overload(interval*3/2, 20*time.Second)
		c.eventually("an extended lease", func() bool { return writer.hasLease(groupLog) })
		c.wantLeasesFor(time.Minute, writer, groupLog)
	})
}

// Older members can't store an extended lease, so the operator must be told what to do.
func TestOverloadDuringAnUpgrade(t *testing.T) {
	for _, problem := range problemsOf(t, &schedule{latency: time.Millisecond, timeouts: noRepairs, version: 3}, 2, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader := c.leaderOf(region)
		c.quorum.barrier.Store(int64(interval * 7 / 10))
		c.awaitHealthProblem("heartbeats wait for", "metactl config set lease 10s")
		c.wantLeasesFor(10*time.Second, leader, region)
		if left := time.Until(leader.leaseEnd()); left > lease || c.extendedLease() != 0 {
			t.Errorf("the lease lasts for another %s", left)
		}
	}) {
		t.Error(problem)
	}
}

// The configured lease is too short for a leader change with this many datanodes. The next leader
// keeps the extended lease, and failover waits for it.
func TestLargeClusterKeepsExtendedLease(t *testing.T) {
	if os.Getenv("LARGE") == "" {
		t.Skip("runs 1,600 datanodes; set LARGE=1, or run .ci/long scale")
	}
	const nodes = 1600
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the estimate depends on the processors
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		for range nodes {
			c.addNode(1).start()
		}
		time.Sleep(interval)
		must(c.operator.Router().Create(c.ctx, clienttest.HashTable("wide", nodes, 1)))(c)
		c.eventually("an extended lease", func() bool { return time.Until(leader.leaseEnd()) > 2*lease })

		c.changeLeader()
		c.wantLeasesFor(lease, leader, region)
		if notices := strings.Join(c.healthStatus().Notices, "; "); !contains(notices, "interval is now 2s", "extended to 10s", "metactl config set lease 5s") {
			t.Errorf("the notices are %q", notices)
		}
		leader.change(func() { leader.partitioned = true })
		leader.setPartitioned()
		c.eventually("another node has a lease", func() bool { return followers[0].hasLease(region) || followers[1].hasLease(region) })
	})
}
