package zones

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/hosts"
)

const (
	// giveWayBound is the time in which another member replaces a metasrv leader that can't commit.
	giveWayBound = 10 * time.Second
	// brokenLinkBound is the time in which the member that all zones reach becomes the metasrv
	// leader.
	brokenLinkBound = 15 * time.Second
	// brokenLinkRowsBound is the time in which that member then moves the region leaders to its
	// zone, counted from the fault.
	brokenLinkRowsBound = brokenLinkBound + 10*time.Second
	// staysFor is how long a new metasrv leader is watched.
	staysFor = 15 * time.Second
)

// awaitSuccessor waits until one of the members leads, checks the time since the fault, and checks
// that the member stays in office under the fault.
func (c *cluster) awaitSuccessor(fault time.Time, bound time.Duration, among ...*member) {
	c.t.Helper()
	_, successor := c.awaitLeader(2*bound, among...)
	c.checkBound("the time until another member leads", time.Since(fault), bound)
	time.Sleep(staysFor)
	c.checkStillLeads(successor, c.members...)
}

// dropLargePackets drops the large packets between m1 and the other zones. It then blocks the
// replication connections of m1 with a put of 3 kB, and returns the time of that put.
func (c *cluster) dropLargePackets() time.Time {
	c.net.DropLarge(hosts.Group{c.members[0].host}, c.others("a"), 1400)
	c.logf("large packets are dropped")
	var put sync.WaitGroup
	c.t.Cleanup(put.Wait)
	// The client gives up soon, so that its retry doesn't reach the next metasrv leader.
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	put.Go(func() {
		defer cancel()
		_ = c.clients["a"].metadata.Write(ctx, "large", strings.Repeat("x", 3000))
	})
	return time.Now()
}

// Heartbeats pass, but no entry does.
func TestLeaderThatDropsLargePacketsGivesWay(t *testing.T) {
	c := start(t, layout{})
	puts := c.writeMetadata("b")
	began := c.dropLargePackets()
	c.awaitSuccessor(began, giveWayBound, c.members[1:]...)
	c.checkBound("the longest stall of puts", puts.stallsSince(began, "b").longest(), giveWayBound)
	puts.checkHistory()
}

// The large puts of clients don't reach m1 either, so its log stays free.
func TestIdleLeaderThatDropsLargePacketsGivesWay(t *testing.T) {
	c := start(t, layout{})
	began := time.Now()
	c.net.DropLarge(hosts.Group{c.members[0].host}, c.net.Zones(zoneNames...), 1400)
	c.awaitLeader(2*giveWayBound, c.members[1:]...)
	c.checkBound("the time until another member leads", time.Since(began), giveWayBound)
	c.must(c.clients["b"].metadata.Write(t.Context(), "large", strings.Repeat("x", 4000)))
}

// m3 has stopped, so no other member can replace the metasrv leader.
func TestStatusShowsThatNothingCommits(t *testing.T) {
	c := start(t, layout{})
	c.stopMember(c.members[2])
	began := c.dropLargePackets()
	checkVerdict := func(context.Context) error {
		v, err := c.status()
		switch {
		case err != nil:
			return err
		case v.State != "unavailable":
			return fmt.Errorf("the cluster is %s: %q", v.State, v.Problems)
		case c.isReady(c.members[0]):
			return errors.New("/readyz of m1 responds with 200")
		}
		return nil
	}
	c.await("the status shows that nothing commits", 2*giveWayBound, checkVerdict)
	c.checkBound("the time until the status shows that nothing commits", time.Since(began), giveWayBound)
	for range 5 {
		time.Sleep(time.Second)
		c.must(checkVerdict(t.Context()))
	}
	c.net.Heal()
	c.awaitWrites("b")
}

func TestLossyLeaderGivesWay(t *testing.T) {
	c := start(t, layout{roundTrip: 30 * time.Millisecond})
	puts := c.writeMetadata("b")
	c.logf("m1 loses 20 %% of its packets")
	began := time.Now()
	c.net.Lose(hosts.Group{c.members[0].host}, c.net.All(), 0.2)
	c.awaitSuccessor(began, giveWayBound, c.members[1:]...)
	puts.stallsSince(began, "b")
	c.checkBound("the stalls of puts in the last 5 s", puts.stallsSince(time.Now().Add(-5*time.Second), "b").total(), time.Second)
	puts.checkHistory()
}

// The metasrv leader sends 3 MB to each follower, over 20 Mbit/s for both.
func TestLargePutsKeepTheLeader(t *testing.T) {
	c := start(t, layout{roundTrip: 30 * time.Millisecond})
	_, leader := c.awaitLeader(setupTimeout, c.members...)
	c.net.Limit(c.net.Zones("a"), c.others("a"), 20e6)
	value := make([]byte, 1e6)
	began := time.Now()
	var puts sync.WaitGroup
	for i := range 3 {
		puts.Go(func() {
			if err := c.clients["a"].metadata.Write(t.Context(), fmt.Sprint("large", i), string(value)); err != nil {
				t.Error(err)
			}
		})
	}
	puts.Wait()
	c.logf("MEASURED the puts: %s", since(began))
	time.Sleep(3 * time.Second)
	c.checkStillLeads(leader, c.members...)
	for _, event := range c.eventsSince(began, "leader_elected") {
		t.Error(event.GetMessage())
	}
}

// The metasrv leader is in zone a. Zone c reaches both other zones.
func TestOneBrokenLinkCostsNoZone(t *testing.T) {
	c := start(t, layout{regions: 8, datanodes: 6})
	puts := c.writeMetadata("a", "b")
	rows := c.writeRows("a", "b")
	c.logf("the link between the zones a and b fails")
	began := time.Now()
	c.net.Cut(c.net.Zones("a"), c.net.Zones("b"))
	c.awaitSuccessor(began, brokenLinkBound, c.members[2])
	c.checkBound("the longest stall of puts", puts.stallsSince(began, "a", "b").longest(), brokenLinkBound)
	c.await("all datanodes are live", callTimeout, c.checkNodesLive)
	rows.awaitFlowing("a", "b")
	c.checkBound("the longest stall of rows", rows.stallsSince(began, "a", "b").longest(), brokenLinkRowsBound)
	c.awaitInSync()
	for _, region := range c.listRegions() {
		if zone := c.nodes[leaderOf(region)-1].Zone; zone != "c" {
			t.Errorf("region %d is led from zone %s", region.GetRegionId(), zone)
		}
	}
	v, err := c.status()
	c.must(err)
	if !v.has("failed_zone_link", subject{"zone", "a"}) {
		t.Errorf("the status doesn't name the link: %+v", v)
	}
	puts.checkHistory()
	rows.checkHistory()
}

// Zone c is far from the others, which have two members each.
func TestOrderlyStopHandsOverToANearMember(t *testing.T) {
	c := start(t, layout{members: 5})
	c.net.Delay(c.net.Zones("c"), c.others("c"), 100*time.Millisecond)
	for range 4 {
		time.Sleep(3 * time.Second) // the members measure their round trips
		leader, _ := c.awaitLeader(setupTimeout, c.members...)
		c.stopMember(leader)
		successor, _ := c.awaitLeader(setupTimeout, c.members...)
		c.logf("%s has stopped, and %s leads", leader.ID, successor.ID)
		if successor.host.Zone == "c" {
			t.Fatal("the far member leads")
		}
		c.startMember(leader)
		c.awaitHealthy()
	}
}
