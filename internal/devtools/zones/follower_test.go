package zones

import (
	"crypto/rand"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/hosts"
)

// The zones a and b have the metasrv leader, and two of the three replicas of each region.
func TestFlappingZoneIsOnProbation(t *testing.T) {
	c := start(t, layout{regions: 6})
	rows := c.writeRows("a")
	const flaps, flappingNode = 10, 3
	began := time.Now()
	var flapping sync.WaitGroup
	defer flapping.Wait()
	flapping.Go(func() { c.flap("c", flaps, (*hosts.Network).Cut) })

	for before := c.listRegions(); time.Since(began) < 2*flaps*flapTime; time.Sleep(pollInterval) {
		now := c.listRegions()
		for i, region := range now {
			if leaderOf(region) == flappingNode && leaderOf(before[i]) != flappingNode {
				t.Errorf("after %s, the flapping datanode has become the leader of region %v", since(began), metasrv.RegionID(region.GetRegionId()))
			}
		}
		before = now
	}
	rows.stallsSince(began, "a")
	c.checkBound("the stalls in the last 30 s", rows.stallsSince(began.Add(flaps*flapTime), "a").total(), 5*time.Second)
	v, err := c.status()
	c.must(err)
	if !v.has("flapping_node", subject{"node", "3"}) {
		t.Errorf("the status doesn't say that datanode 3 is on probation: %+v", v.Details)
	}
	rows.checkHistory()
}

// The region leader sends 4 MB to each follower, over 20 Mbit/s for both. That takes 3.4 s.
func TestLargeWriteKeepsTheFollowers(t *testing.T) {
	c := start(t, layout{regions: 1, roundTrip: 30 * time.Millisecond})
	c.ensureRegionLeader(1)
	c.awaitWrites("a")
	c.net.Limit(c.net.Zones("a"), c.others("a"), 20e6)
	const size = 4e6
	value := make([]byte, size)
	rand.Read(value)
	before := c.listRegions()[0]
	began := time.Now()
	c.must(c.clients["a"].rows.Write(t.Context(), "large", string(value)))
	took := since(began)
	c.awaitInSync()
	sent := c.net.Sent(c.nodes[:1], c.nodes[1:])
	c.logf("MEASURED the write: %s, and %.1f MB to the followers", took, float64(sent)/1e6)

	if after := c.listRegions()[0]; after.GetConfVersion() != before.GetConfVersion() || after.GetLeaderEpoch() != before.GetLeaderEpoch() {
		t.Errorf("the in-sync set or the leader has changed.\nbefore: %v\nafter: %v", before, after)
	}
	if sent < 2*size || sent > 3*size {
		t.Error("each follower should have received the write once")
	}
	got, err := c.clients["a"].rows.Read(t.Context(), "large")
	c.must(err)
	if got != string(value) {
		t.Errorf("a read returns another value, of %d bytes", len(got))
	}
}
