package raftfsm

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// starve silences one member after the other for 0.4 s to 1 s, during d.
func (c *cluster) starve(d time.Duration) {
	for round, began := 0, time.Now(); time.Since(began) < d; round++ {
		c.eachLink([]int{round % len(c.servers)}, c.net.Hold)
		time.Sleep(time.Duration(4+round%7) * 100 * time.Millisecond)
		c.eachLink([]int{round % len(c.servers)}, c.net.Release)
		time.Sleep(300 * time.Millisecond)
	}
}

func (c *cluster) highestTerm() (term uint64) {
	for _, n := range c.running() {
		term = max(term, n.Status().Term)
	}
	return term
}

func (c *cluster) longestElectionTimeout() (longest time.Duration) {
	for _, n := range c.running() {
		longest = max(longest, n.Status().ElectionTimeout)
	}
	return longest
}

// killLeader kills the metasrv leader, and restarts it once it has a successor. It returns the time
// without a leader. If the host vanishes, nothing refuses connections.
func (c *cluster) killLeader(hostVanishes bool) time.Duration {
	at, old := c.leader()
	began := time.Now()
	if hostVanishes {
		c.net.Cut(c.servers[at].RaftAddr)
	}
	c.net.Crash(old.cfg.Network.(*memnet.Host))
	c.stop(at)
	c.leader()
	took := time.Since(began)
	c.t.Logf("failover after %s", took)
	c.net.Heal(c.servers[at].RaftAddr)
	c.start(at)
	return took
}

func TestStarvedMembersBackOffAndRecover(t *testing.T) {
	suite.Simulation(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.leader()
		c.starve(10 * time.Minute)
		t.Logf("term %d", c.highestTerm())
		if term := c.highestTerm(); term > 50 {
			t.Errorf("term %d after ten minutes", term)
		}
		time.Sleep(5 * time.Second)
		if took := c.killLeader(false); took > c.timing.Election {
			t.Errorf("members that have backed off replaced a killed leader after %s", took)
		}
		term := c.highestTerm()
		time.Sleep(3 * time.Minute)
		if timeout := c.longestElectionTimeout(); timeout != c.timing.Election || c.highestTerm() != term {
			t.Errorf("after three calm minutes, the timeout is %s, and term %d has become %d", timeout, term, c.highestTerm())
		}
	})
}

// Each round trip takes longer than a candidate waits at first.
func TestMembersThatRespondLateElect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.leader()
		for i := range c.servers {
			c.eachLink([]int{i}, func(from, to string) { c.net.Delay(from, to, 400*time.Millisecond) })
		}
		time.Sleep(30 * time.Second)
		_, leader := c.leader()
		mustPut(t, leader, "k")
	})
}

// The followers have the configured timeout, like members of a release without backoff.
func TestLeaderThatHasBackedOffKeepsItsFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		_, leader := c.leader()
		term := c.highestTerm()
		longest := c.timing.Election + maxElectionBackoff
		if err := leader.group.setTimeouts(longest, longest, longest); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		if c.highestTerm() != term {
			t.Errorf("term %d has become %d", term, c.highestTerm())
		}
	})
}

func TestNecessaryElectionsDoNotBackOff(t *testing.T) {
	for name, disturb := range map[string]func(*cluster){
		"kills":          func(c *cluster) { c.killLeader(false) },
		"vanished hosts": func(c *cluster) { c.killLeader(true) },
		"handovers": func(c *cluster) {
			_, leader := c.leader()
			if _, err := leader.TransferLeadership(c.t.Context(), ""); err != nil {
				c.t.Fatal(err)
			}
		},
		"no majority": func(c *cluster) {
			at, _ := c.leader()
			c.stop(at)
			c.stop((at + 1) % 3)
			time.Sleep(20 * time.Second)
			c.start(at)
			c.start((at + 1) % 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				for round := range 9 {
					c.leader()
					time.Sleep(time.Second)
					if timeout := c.longestElectionTimeout(); timeout != c.timing.Election {
						t.Fatalf("the timeout is %s after %d rounds", timeout, round)
					}
					disturb(c)
				}
			})
		})
	}
}
