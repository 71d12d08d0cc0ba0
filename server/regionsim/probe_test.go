package regionsim

import (
	"fmt"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// eachRelease runs a test with three datanodes that are 80 ms away from metasrv, once for each kind
// of evidence that nodes give. limit is the longest time that this evidence may take.
func eachRelease(t *testing.T, test func(t *testing.T, c *scenario, limit time.Duration)) {
	for name, release := range map[string]struct {
		strip func(*metasrvpb.HeartbeatRequest)
		limit time.Duration
	}{
		"probes":                    {nil, 200 * time.Millisecond},
		"acknowledgments of leases": {func(r *metasrvpb.HeartbeatRequest) { r.Probe = nil }, 400 * time.Millisecond},
		"only heartbeats":           {func(r *metasrvpb.HeartbeatRequest) { r.Probe, r.LeaseSequence = nil, 0 }, 1200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
				for range 3 {
					n := c.join(func(n *datanode) { n.strip = release.strip })
					for _, member := range endpoints {
						c.net.Delay(n.ip, member, 40*time.Millisecond)
						c.net.Delay(member, n.ip, 40*time.Millisecond)
					}
				}
				test(t, c, release.limit)
			})
		})
	}
}

func TestYesComesPromptly(t *testing.T) {
	eachRelease(t, func(t *testing.T, c *scenario, limit time.Duration) {
		c.table("t", 3, 3, twoInSync)
		for range 10 {
			time.Sleep(370 * time.Millisecond)
			began := time.Now()
			if v := c.checkStop(1); !v.Ok {
				t.Errorf("the verdict is %v", v)
			}
			if took := time.Since(began); took > limit {
				t.Errorf("the verdict took %s", took)
			}
		}
	})
}

// After a cut towards the node, its heartbeats still arrive, like those that were under way.
func TestYesNeedsAResponseFromTheOtherReplicas(t *testing.T) {
	eachRelease(t, func(t *testing.T, c *scenario, limit time.Duration) {
		c.table("t", 3, 3, twoInSync)
		if v := c.checkStop(1); !v.Ok {
			t.Fatalf("before the cut, the verdict is %v", v)
		}
		for _, member := range endpoints {
			c.net.Hold(member, c.node(3).ip)
		}
		if limit > time.Second { // such a node proves only that it sends
			c.node(3).cutOff(true)
		}
		c.wantVerdict(reserveStop("a", 1), "3 regions would be below the minimum of in-sync replicas node 3 doesn't respond")
		c.node(3).cutOff(false)
	})
}

func TestYesNeedsNoResponseFromASpareReplica(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		c.table("t", 3, 3)
		c.node(3).cutOff(true)
		if v := c.checkStop(1); !v.Ok {
			t.Errorf("the verdict is %v", v)
		}
	})
}

func TestRemovalKeepsTheMinimumDespiteAFreshCut(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3, twoInSync)[0]
		_, followers, _ := c.roles(region)
		followers[0].cutOff(true)
		refusal := c.wantRefused(remove(region, followers[1].id), precondition("LAST_REPLICA"))
		if !contains(refusal, fmt.Sprintf("node %d doesn't respond", followers[0].id)) {
			t.Errorf("the refusal is %q", refusal)
		}
	})
}

func TestLastFollowerStaysIfItsLeaderWasJustCutOff(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		leader.cutOff(true)
		must(c.api().StartProcedure(c.ctx, remove(region, followers[0].id)))(c)
		c.eventually("the follower leads", func() bool { return followers[0].hasLease(region) })
	})
}
