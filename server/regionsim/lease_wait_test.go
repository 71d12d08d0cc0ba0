package regionsim

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leaseForAnHour sets the lease to an hour, and waits until each datanode has such a lease.
func (c *scenario) leaseForAnHour() {
	c.t.Helper()
	c.configure(setLease(time.Hour))
	c.eventually("leases of an hour", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *datanode) bool { return time.Until(n.leaseEnd()) < time.Minute })
	})
}

func lastLeaseOf(n *datanode) string { return fmt.Sprintf("the last lease of node %d", n.id) }

// The lease is set too long, and then set back. If a datanode fails after that, its regions must
// wait only for the shorter lease.
func TestLongLeaseIsTakenBack(t *testing.T) {
	runScenario(t, 3, neverDown, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 6, 3)
		c.leaseForAnHour()
		c.configure(setLease(lease))
		c.eventually("no long lease runs", func() bool { return c.config().GetConfig().GetLongestLeaseMs() == 0 })
		c.node(1).kill()
		c.awaitFailover(c.node(1), regions...)
		c.awaitLeases(regions...)
	})
}

// The wait for a long lease must not begin again with each metasrv leader, nor end too early.
func TestLongLeaseRunsOutAcrossLeaderChanges(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		const long, term = 30 * time.Second, 5 * time.Second
		region := c.table("t", 1, 3)[0]
		leader := c.leaderOf(region)
		c.configure(setLease(long))
		c.eventually("a long lease", func() bool { return time.Until(leader.leaseEnd()) > lease })
		leader.change(func() { leader.partitioned = true })
		leader.setPartitioned()
		c.configure(setLease(lease))
		for began := time.Now(); c.leaderOf(region) == leader; time.Sleep(term) {
			if time.Since(began) > 2*long {
				t.Fatalf("the region has no other leader after %s", time.Since(began))
			}
			c.changeLeader()
		}
		if left := time.Until(leader.leaseEnd()); left > 0 {
			t.Errorf("the region has another leader %s before the end of the lease", left)
		}
	})
}

// A region leader misses the instruction to stop, so it may serve until its lease ends. The
// handover must wait for the current lease only, even if the node had a longer lease when the
// handover began.
func TestHandoverWaitsForTheShorterLease(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader := c.leaderOf(region)
		c.leaseForAnHour()
		leader.change(func() { leader.misses = demotions })
		c.awaitBlocked(c.start(transfer(region, 0)), lastLeaseOf(leader))
		c.configure(setLease(lease))
		c.awaitFailover(leader, region)
	})
}

// The same holds for a region that is taken from a datanode because its disk was set back.
func TestReplacementWaitsForTheShorterLease(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader := c.leaderOf(region)
		c.leaseForAnHour()
		c.setBack(leader)
		c.awaitProblem(lastLeaseOf(leader))
		c.configure(setLease(lease))
		c.awaitFailover(leader, region)
	})
}

// Everything that waits for a lease must be listed with the end of that lease.
func TestWaitsForLeasesAreListed(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		regions := c.table("t", 3, 3)
		want := func(what string, text func() string, parts ...string) {
			t.Helper()
			c.eventually(what, func() bool { return contains(text(), parts...) })
			wantInAnHour(t, text())
		}
		waits := func() string {
			return strings.Join(must(c.api().Status(c.ctx, &metasrvpb.StatusRequest{}))(c).GetLeaseWaits(), "; ")
		}
		if all := c.regionProblems() + waits(); all != "" {
			t.Errorf("listed %q while all is well", all)
		}
		c.leaseForAnHour()

		stubborn, silent := c.leaderOf(regions[0]), c.leaderOf(regions[1])
		stubborn.change(func() { stubborn.misses = demotions })
		id := c.start(transfer(regions[0], c.leaderOf(regions[2]).id))
		want("a region that is handed over", c.regionProblems, "is being handed over", "it waits until", lastLeaseOf(stubborn))
		want("the status", waits, "wait until", fmt.Sprintf("regions that node %d leads", stubborn.id))
		want("the procedure", func() string { return c.procedure(id).GetWaitingFor() }, "the region leader to stop", lastLeaseOf(stubborn)+" ends at")

		silent.kill()
		until := fmt.Sprintf("regions that node %d leads wait until", silent.id)
		want("a region of a node that is silent", c.regionProblems,
			fmt.Sprintf("node %d, which leads it, has sent no heartbeats for ", silent.id), "s, but may still serve it; it waits until", lastLeaseOf(silent))
		want("the status", waits, until, fmt.Sprintf("regions that node %d leads", stubborn.id))
		c.eventually("the health status says until when", func() bool {
			v := c.healthStatus()
			return v.State == health.Degraded && strings.Contains(strings.Join(v.Problems, "; "), until)
		})
		c.eventually("the metrics say until when", func() bool {
			_, metrics := c.get("/metrics")
			return !contains(string(metrics), "metasrv_regions_waiting_for_lease 0") && contains(string(metrics), "metasrv_lease_wait_end_timestamp_seconds ")
		})
	})
}

// wantInAnHour checks that a text has the time at which a lease of one hour ends. The lease must
// have been granted just before.
func wantInAnHour(t *testing.T, text string) {
	t.Helper()
	const layout = time.DateOnly + " 15:04:05 UTC"
	at, err := time.Parse(layout, time.Now().UTC().Format(time.DateOnly)+" "+regexp.MustCompile(`\d\d:\d\d:\d\d UTC`).FindString(text))
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	if left := time.Until(at); left < time.Hour || left > heartbeat.LeaseWithMargin(time.Hour) {
		t.Errorf("%q names a time in %s", text, left)
	}
}
