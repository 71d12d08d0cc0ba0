package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// eachLink calls change for both directions between each member in some and each other member.
func (c *cluster) eachLink(some []int, change func(from, to string)) {
	for _, i := range some {
		for j, other := range c.servers {
			if !slices.Contains(some, j) {
				change(c.servers[i].ID, other.ID)
				change(other.ID, c.servers[i].ID)
			}
		}
	}
}

func (c *cluster) setRoundTrip(i, j int, roundTrip time.Duration) {
	c.net.Delay(c.servers[i].ID, c.servers[j].ID, roundTrip/2)
	c.net.Delay(c.servers[j].ID, c.servers[i].ID, roundTrip/2)
}

func apart(roundTrip time.Duration) func(*cluster) {
	return func(c *cluster) {
		for i := range c.servers {
			for j := range i {
				c.setRoundTrip(i, j, roundTrip)
			}
		}
	}
}

// loseAt lets the links between some members and the others lose a share of their packets.
func (c *cluster) loseAt(share float64, some ...int) {
	c.eachLink(some, func(from, to string) { c.net.Lose(from, to, share) })
}

func (c *cluster) dropLargeAt(some ...int) {
	c.eachLink(some, func(from, to string) { c.net.DropLarge(from, to, 1400) })
}

func (c *cluster) sever(i, j int) {
	c.net.Hold(c.servers[i].ID, c.servers[j].ID)
	c.net.Hold(c.servers[j].ID, c.servers[i].ID)
}

func (c *cluster) mend(i, j int) {
	c.net.Release(c.servers[i].ID, c.servers[j].ID)
	c.net.Release(c.servers[j].ID, c.servers[i].ID)
}

// settledLeader waits until the members have measured their links, and returns the metasrv leader.
func (c *cluster) settledLeader() (int, *Node) {
	c.writeFor(5 * time.Second)
	return c.leader()
}

// awaitLeaderExcept returns the time until another member than the given ones leads.
func (c *cluster) awaitLeaderExcept(excluded ...int) time.Duration {
	c.t.Helper()
	began := time.Now()
	eventually(c.t, "another member leads", func() bool {
		at, _ := c.leader()
		return !slices.Contains(excluded, at)
	})
	return time.Since(began)
}

// wantCalm writes for some time, and fails the test if the term changes or the last write fails.
func (c *cluster) wantCalm(d time.Duration) {
	c.t.Helper()
	term := c.term()
	if took := c.writeFor(d); c.term() != term || took >= time.Minute {
		c.t.Errorf("the term went from %d to %d, and the last write took %s", term, c.term(), took)
	}
}

// putLarge starts a write that needs large packets.
func (c *cluster) putLarge(n *Node) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
	go func() {
		defer cancel()
		_, _ = put(ctx, n, "large", strings.Repeat("x", 3000))
	}()
}

func simulated(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func TestMembersMeasureTheirLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, apart(40*time.Millisecond))
		c.setRoundTrip(0, 1, 2*time.Millisecond)
		c.settledLeader()
		describe := func() (text string) {
			for _, m := range c.nodes[0].Members() {
				for _, l := range m.Links {
					text += fmt.Sprintf("%s%s %d %s; ", m.Record.GetId(), l.GetMemberId(), l.GetRoundTripUs()/1000, strings.TrimPrefix(l.GetState().String(), "LINK_STATE_"))
				}
			}
			return text
		}
		if got, want := describe(), "ab 2 UP; ac 40 UP; ba 2 UP; bc 40 UP; ca 40 UP; cb 40 UP; "; got != want {
			t.Errorf("links: %s\nwant:  %s", got, want)
		}
		c.stop(2)
		time.Sleep(3 * time.Second)
		if got, want := describe(), "ab 2 UP; ac 40 DOWN; ba 2 UP; bc 40 DOWN; "; got != want {
			t.Errorf("links: %s\nwant:  %s", got, want)
		}
	})
}

func TestLeaderThatCannotCommitStepsDown(t *testing.T) {
	simulated(t, "three times in a row", func(t *testing.T) {
		c := newCluster(t, 3, apart(2*time.Millisecond))
		for range 3 {
			at, leader := c.settledLeader()
			leader.SetLeaderPriority(2)
			c.dropLargeAt(at)
			c.putLarge(leader)
			if took := c.awaitLeaderExcept(at); took > 6*time.Second {
				t.Errorf("another member leads after %s", took)
			}
			c.wantCalm(15 * time.Second)
			leader.SetLeaderPriority(1)
			c.eachLink([]int{at}, func(from, to string) { c.net.DropLarge(from, to, 0) })
		}
	})
	simulated(t, "with a second member in its zone", func(t *testing.T) {
		c := newCluster(t, 5, apart(80*time.Millisecond))
		at, leader := c.settledLeader()
		zone := []int{at, (at + 1) % 5}
		c.dropLargeAt(zone...)
		c.putLarge(leader)
		if took := c.awaitLeaderExcept(zone...); took > 6*time.Second {
			t.Errorf("a member of another zone leads after %s", took)
		}
		c.wantCalm(10 * time.Second)
	})
}

func TestStalledLeaderStaysIfNobodyCanSucceedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.settledLeader()
		term := c.term()
		c.stop((at + 1) % 3)
		c.dropLargeAt(at)
		c.putLarge(leader)
		time.Sleep(3 * time.Second)
		for range 30 {
			if stalled := leader.StalledVoters(); len(stalled) != 2 || c.term() != term {
				t.Fatalf("stalled voters: %v in term %d, after term %d", stalled, c.term(), term)
			}
			time.Sleep(time.Second)
		}
		c.eachLink([]int{at}, func(from, to string) { c.net.DropLarge(from, to, 0) })
		eventually(t, "the leader commits again", func() bool { return leader.StalledVoters() == nil })
		c.wantCalm(time.Second)
	})
}

func TestFollowerThatGetsNoEntriesCostsNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.settledLeader()
		follower := (at + 1) % 3
		c.dropLargeAt(follower)
		c.putLarge(leader)
		c.wantCalm(20 * time.Second)
		for _, l := range leader.Links() {
			if stalled := l.GetState() == peerpb.LinkState_LINK_STATE_STALLED; stalled != (l.GetMemberId() == c.servers[follower].ID) {
				t.Errorf("the link to %s is %s", l.GetMemberId(), l.GetState())
			}
		}
	})
}

func TestLossyLeaderStepsDown(t *testing.T) {
	for _, roundTrip := range []time.Duration{2 * time.Millisecond, 30 * time.Millisecond, 80 * time.Millisecond} {
		simulated(t, roundTrip.String(), func(t *testing.T) {
			c := newCluster(t, 3, apart(roundTrip))
			at, leader := c.settledLeader()
			leader.SetLeaderPriority(2)
			c.loseAt(0.2, at)
			c.writeFor(9 * time.Second)
			if now, _ := c.leader(); now == at {
				t.Fatal("the lossy member still leads")
			}
			c.wantCalm(20 * time.Second)
		})
	}
}

func TestLeadershipStaysOnLinksThatAreMerelyBad(t *testing.T) {
	for name, fault := range map[string]func(c *cluster, leader int){
		"all lose 1 %": func(c *cluster, _ int) {
			c.loseAt(0.01, 0)
			c.loseAt(0.01, 1)
		},
		"a follower loses 20 %": func(c *cluster, leader int) { c.loseAt(0.2, (leader+1)%3) },
		"the leader's routes get longer": func(c *cluster, leader int) {
			c.eachLink([]int{leader}, func(from, to string) { c.net.Delay(from, to, 130*time.Millisecond) })
		},
		"the followers' link is down": func(c *cluster, leader int) { c.sever((leader+1)%3, (leader+2)%3) },
	} {
		simulated(t, name, func(t *testing.T) {
			c := newCluster(t, 3, apart(80*time.Millisecond))
			at, _ := c.settledLeader()
			fault(c, at)
			c.wantCalm(time.Minute)
		})
	}
}

func TestLargeEntriesOnASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, apart(30*time.Millisecond))
		at, leader := c.settledLeader()
		term := c.term()
		c.net.Limit(1_000_000/8, []string{c.servers[at].ID}, []string{"a", "b", "c"})
		began := time.Now()
		if _, err := put(within(t, time.Minute), leader, "large", strings.Repeat("x", 1<<20)); err != nil {
			t.Fatal(err)
		}
		// Two copies of 1 MiB need 17 s at 1 Mbit/s.
		if took := time.Since(began); took > 20*time.Second || c.term() != term {
			t.Errorf("the write took %s, and the term went from %d to %d", took, term, c.term())
		}
	})
}

func TestLeadershipGoesToTheMemberThatAllReach(t *testing.T) {
	for _, priority := range []uint32{0, 1} {
		simulated(t, fmt.Sprint("its priority is ", priority), func(t *testing.T) {
			c := newCluster(t, 3, apart(80*time.Millisecond))
			at, leader := c.settledLeader()
			other, middle := (at+1)%3, (at+2)%3
			leader.SetLeaderPriority(2)
			c.nodes[middle].SetLeaderPriority(priority)
			c.sever(at, other)
			if took := c.awaitLeaderExcept(at, other); took > 9*time.Second {
				t.Errorf("the member that both reach leads after %s", took)
			}
			c.wantCalm(30 * time.Second)
		})
	}
}

func TestLeadershipDoesNotCircle(t *testing.T) {
	simulated(t, "each member lacks a link", func(t *testing.T) {
		c := newCluster(t, 5)
		c.settledLeader()
		for i := range 5 {
			c.sever(i, (i+1)%5)
		}
		c.wantCalm(30 * time.Second)
	})
	simulated(t, "a member comes and goes", func(t *testing.T) {
		c := newCluster(t, 3, apart(30*time.Millisecond))
		at, _ := c.settledLeader()
		flapping := []int{(at + 1) % 3}
		for range 5 {
			c.eachLink(flapping, c.net.Hold)
			c.wantCalm(3 * time.Second)
			c.eachLink(flapping, c.net.Release)
			c.wantCalm(3 * time.Second)
		}
	})
	simulated(t, "each leader responds late under its load", func(t *testing.T) {
		c := newCluster(t, 3, func(c *cluster) { c.timing = c.timing.WithElection(2 * time.Second) })
		busy, _ := c.settledLeader()
		moves := 0
		for range 120 {
			c.loseAt(0.1, busy)
			time.Sleep(time.Second)
			if at, _ := c.leader(); at != busy {
				c.loseAt(0, busy)
				busy = at
				moves++
			}
		}
		if moves > 2 {
			t.Errorf("the leadership has moved %d times", moves)
		}
	})
	simulated(t, "a link comes and goes beside a member with priority 0", func(t *testing.T) {
		c := newCluster(t, 3)
		at, _ := c.settledLeader()
		other := (at + 1) % 3
		c.nodes[(at+2)%3].SetLeaderPriority(0)
		flap := func(times int) {
			for range times {
				c.sever(at, other)
				time.Sleep(10 * time.Second)
				c.mend(at, other)
				time.Sleep(10 * time.Second)
			}
		}
		flap(2)
		term := c.term()
		flap(3)
		if c.term() != term {
			t.Errorf("the term went from %d to %d", term, c.term())
		}
		time.Sleep(time.Minute)
		if now, _ := c.leader(); now != at && now != other {
			t.Error("the member with priority 0 still leads after the link has recovered")
		}
	})
	simulated(t, "a link of the preferred member comes and goes", func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.settledLeader()
		leader.SetLeaderPriority(2)
		c.sever(at, (at+1)%3)
		c.awaitLeaderExcept(at)
		c.mend(at, (at+1)%3)
		c.wantCalm(time.Minute)
	})
}

func TestHandoverPrefersTheMemberNearTheMajority(t *testing.T) {
	for near := 1; near <= 2; near++ {
		for _, farIsPreferred := range []bool{false, true} {
			simulated(t, fmt.Sprint(near, farIsPreferred), func(t *testing.T) {
				c := newCluster(t, 3, apart(4*time.Millisecond))
				at, leader := c.leader()
				want, far := (at+near)%3, (at+3-near)%3
				c.setRoundTrip(far, at, 190*time.Millisecond)
				c.setRoundTrip(far, want, 190*time.Millisecond)
				c.writeFor(10 * time.Second)
				if farIsPreferred {
					c.nodes[far].SetLeaderPriority(2)
					want = far
				}
				leader.Resign(t.Context())
				if got, _ := c.leader(); got != want {
					t.Errorf("member %d leads, want %d", got, want)
				}
			})
		}
	}
}

// flap cuts a member off for 3 s of every 6 s, and calls check before each cut.
func (c *cluster) flap(member, times int, check func()) {
	for range times {
		c.eachLink([]int{member}, c.net.Hold)
		time.Sleep(3 * time.Second)
		c.eachLink([]int{member}, c.net.Release)
		time.Sleep(3 * time.Second)
		check()
	}
}

func TestLossyLeaderChoosesNoFlappingSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, apart(2*time.Millisecond))
		at, leader := c.settledLeader()
		flapping := (at + 1) % 3
		c.flap(flapping, 1, func() {})
		c.eachLink([]int{at}, func(from, to string) { c.net.Lose(from, to, 0.15) })
		c.flap(flapping, 10, func() {
			if asked := leader.links.successor.Load(); asked != nil {
				t.Fatalf("the leader has stepped down for %s, while %s flaps", asked.to, c.servers[flapping].ID)
			}
		})
	})
}

// The responses that arrive after a cut are late, but no member is slow.
func TestCutsDoNotLengthenTheElectionTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, apart(2*time.Millisecond))
		at, _ := c.settledLeader()
		c.flap(at, 10, func() {
			for _, n := range c.nodes {
				if timeout := n.group.raft.ReloadableConfig().HeartbeatTimeout; timeout != n.cfg.Timing.Heartbeat {
					t.Fatalf("%s has the timeout %s", n.cfg.MemberID, timeout)
				}
			}
		})
	})
}

// The large writes of clients don't reach such a member either, so its log never gets stuck.
func TestIdleLeaderThatDropsLargePacketsStepsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, apart(2*time.Millisecond))
		at, leader := c.settledLeader()
		c.dropLargeAt(at)
		if took := c.awaitLeaderExcept(at); took > 8*time.Second {
			t.Errorf("another member leads after %s", took)
		}
		c.wantCalm(20 * time.Second)
		wantLinks := func(want peerpb.LinkState) {
			for _, l := range leader.Links() {
				if l.GetState() != want {
					t.Errorf("the link to %s is %s, want %s", l.GetMemberId(), l.GetState(), want)
				}
			}
		}
		wantLinks(peerpb.LinkState_LINK_STATE_STALLED)
		c.eachLink([]int{at}, func(from, to string) { c.net.DropLarge(from, to, 0) })
		time.Sleep(5 * time.Second)
		wantLinks(peerpb.LinkState_LINK_STATE_UP)
	})
}

func TestSuccessorKeepsItsMajorityWithAFarMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, apart(2*time.Millisecond))
		at, leader := c.leader()
		far := (at + 1) % 3
		c.eachLink([]int{far}, func(from, to string) { c.net.Delay(from, to, 150*time.Millisecond) })
		c.writeFor(20 * time.Second)
		term := c.term()
		leader.Resign(t.Context())
		c.stop(at)
		c.writeFor(10 * time.Second)
		if c.term() != term+1 {
			t.Errorf("the handover has taken %d terms", c.term()-term)
		}
	})
}
