package raftfsm

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/kv"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// stopAll stops all members and returns their future addresses. The first member gets a new
// address. Each other member gets the old address of its predecessor.
func (c *cluster) stopAll() []Server {
	moved := slices.Clone(c.servers)
	for i := range c.servers {
		c.stop(i)
		moved[i].RaftAddr = "new:3003"
		if i > 0 {
			moved[i].RaftAddr = c.servers[i-1].RaftAddr
		}
	}
	return moved
}

// addressesCommitted reports whether the configurations of all members have the addresses of
// c.servers, and no member file has moved members.
func (c *cluster) addressesCommitted() bool {
	for _, n := range c.nodes {
		for _, s := range c.servers {
			at, found := findServer(n.group.raft.GetConfiguration().Configuration(), s.ID)
			if !found || string(at.Address) != s.RaftAddr || !isVoter(at) {
				return false
			}
		}
		if file, err := openMemberFile(n.cfg.DataDir); err != nil || len(file.Moved) > 0 {
			return false
		}
	}
	return true
}

// setAddresses tells a stopped member where the members are.
func (c *cluster) setAddresses(i int, members []Server) {
	c.t.Helper()
	stopped := StoppedMember{MemberID: c.servers[i].ID, DataDir: c.folder(i), Appliers: []state.Applier{kv.NewApplier()}}
	err := stopped.SetAddresses(func(known []Server) (changes []AddressChange, err error) {
		for _, s := range known {
			at := slices.IndexFunc(members, func(m Server) bool { return m.ID == s.ID })
			changes = append(changes, AddressChange{s.ID, s.RaftAddr, members[at].RaftAddr})
		}
		return changes, nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// keepsLogIn makes the members of a cluster keep their logs in a given format.
func keepsLogIn(kind logstore.Kind) func(*cluster) {
	return func(c *cluster) { c.configure = func(_ int, cfg *Config) { cfg.LogStore = kind } }
}

func testMove(t *testing.T, kind logstore.Kind) {
	skipRaceOfRaft(t)
	c := newCluster(t, 3, keepsLogIn(kind))
	_, leader := c.leader()
	if _, err := put(within(t, time.Minute), leader, "x", "1"); err != nil {
		t.Fatal(err)
	}
	moved := c.stopAll()
	for i := range c.servers {
		c.setAddresses(i, moved)
	}
	c.servers = moved
	for i := range c.servers {
		c.start(i)
	}
	_, leader = c.leader()
	view, err := leader.Barrier(within(t, time.Minute))
	if err != nil || get(view, "x") != "1" {
		t.Errorf("after the move x is %s, %v", get(view, "x"), err)
	}
	eventually(t, "the configuration has the new addresses", c.addressesCommitted)
	at, _ := c.leader()
	c.stop(at) // the others must find each other, and the restarted member must find them
	c.leader()
	c.start(at)
	eventually(t, "the restarted member has caught up", func() bool { return c.nodes[at].Status().CaughtUp })
}

// All members of a cluster get new addresses at the same time, and nothing is lost.
func TestAllMembersMove(t *testing.T) {
	for _, kind := range []logstore.Kind{logstore.Bolt, logstore.WAL} {
		t.Run(string(kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testMove(t, kind) })
		})
	}
}

// Members that were told different addresses, or none, do no harm. The errors say what to do, and
// the members can be told again.
func TestMembersAreToldDifferentAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		skipRaceOfRaft(t)
		c := newCluster(t, 3)
		_, leader := c.leader()
		if _, err := put(within(t, time.Minute), leader, "x", "1"); err != nil {
			t.Fatal(err)
		}
		moved := c.stopAll()
		wrong := slices.Clone(moved)
		wrong[2].RaftAddr = "nowhere:3003"
		c.setAddresses(0, wrong)
		c.setAddresses(1, wrong)
		c.servers = moved
		advice := "no other member answers where this one knows it: a at a:3003, b at b:3003. If the others have new addresses, too, tell this member all of them: " +
			"metasrv set-addresses --member-id c --data-dir " + c.folder(2) + " --members c=" + moved[2].RaftAddr + ",a=HOST:PORT,b=HOST:PORT"
		if _, err := Open(c.config(2)); err == nil || !strings.Contains(err.Error(), advice) {
			t.Errorf("a member that was told nothing starts at another address: %v", err)
		}
		c.setAddresses(2, wrong)
		if _, err := Open(c.config(2)); err == nil || !strings.Contains(err.Error(), "nowhere:3003") {
			t.Errorf("a member starts elsewhere than it was told: %v", err)
		}
		c.start(0)
		c.start(1)
		_, leader = c.leader()
		c.setAddresses(2, moved)
		last := c.start(2)
		eventually(t, "the metasrv leader is told the right address", func() bool { // works once no other member has the address
			_, err := leader.UpdateMember(within(t, time.Minute), moved[2], MemberChangeOptions{})
			return err == nil
		})
		eventually(t, "the last member has caught up", func() bool { return last.Status().CaughtUp })
		eventually(t, "the configuration has the new addresses", c.addressesCommitted)
		if got := get(last.View(), "x"); got != "1" {
			t.Errorf("after the move x is %s", got)
		}
	})
}

// The others were told that a member has moved, but it has not. They reach it again once the
// metasrv leader is told its true address.
func TestMemberThatHasNotMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		skipRaceOfRaft(t)
		c := newCluster(t, 3)
		c.leader()
		for i := range c.servers {
			c.stop(i)
		}
		wrong := slices.Clone(c.servers)
		wrong[2].RaftAddr = "nowhere:3003"
		for i := range 2 {
			c.setAddresses(i, wrong)
			c.start(i)
		}
		_, leader := c.leader()
		last := c.start(2)
		if _, err := leader.UpdateMember(within(t, time.Minute), c.servers[2], MemberChangeOptions{}); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the last member has caught up", func() bool { return last.Status().CaughtUp })
	})
}

// The only member of a cluster may start at another address. Members that are added later reach it
// there.
func TestOnlyMemberMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		skipRaceOfRaft(t)
		c := newCluster(t, 1)
		c.leader()
		for _, addr := range []string{"new:3003", "newer:3003"} {
			c.stop(0)
			c.servers[0].RaftAddr = addr
			c.start(0)
			c.leader()
			eventually(t, "the configuration has the address "+addr, c.addressesCommitted)
		}
	})
}
