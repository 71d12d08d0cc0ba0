package raftfsm

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
)

// memberIDs returns the ids of the members that a member knows.
func memberIDs(n *Node) []string {
	var ids []string
	for _, s := range n.group.configuration().Servers {
		ids = append(ids, string(s.ID))
	}
	slices.Sort(ids)
	return ids
}

// The disk of the metasrv leader refuses the entry of a removal, although it seems to have space.
// All members must agree whether the removal was made, even after the old leader leads again.
func TestMembersAgreeOnARefusedChange(t *testing.T) {
	for name, refusals := range map[string]int32{"once": 1, "for a minute": 1 << 30} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { refusedRemoval(t, refusals) }) })
	}
}

func refusedRemoval(t *testing.T, refusals int32) {
	var logs [3]*faultyLog
	c := newCluster(t, 3, logsOf(&logs))
	at, leader := c.leader()
	mustPut(t, leader, "before")
	c.awaitQuiet(leader)
	victim := (at + 1) % 3
	var refused atomic.Int32
	full := func() error {
		if refused.Add(1) > refusals {
			return nil
		}
		return refuse()
	}
	logs[at].before.Store(&full)
	began := time.Now()
	_, err := leader.RemoveMember(within(t, time.Minute), c.servers[victim].ID, RemoveMemberOptions{Shrink: true}, MemberChangeOptions{})
	if err != nil && !errors.Is(err, metasrv.ErrOutcomeUnknown) {
		t.Errorf("the answer is %v", err)
	}
	if took := time.Since(began); took > 5*time.Second { // simulated
		t.Errorf("answered after %s", took)
	}
	time.Sleep(time.Minute)
	logs[at].before.Store(nil)
	rest := []int{at, (at + 2) % 3}
	eventually(t, "the old metasrv leader leads again", func() bool {
		_, next := c.leader()
		if next == leader {
			return true
		}
		_, _ = next.TransferLeadership(within(t, time.Minute), c.servers[at].ID)
		return false
	})
	mustPut(t, leader, "after")
	time.Sleep(10 * time.Second)
	removed := !slices.Contains(memberIDs(leader), c.servers[victim].ID)
	if err == nil && !removed {
		t.Error("the removal was acknowledged, but the member is still there")
	}
	if ended := c.nodes[victim].Err() != nil; ended != removed {
		t.Errorf("the member is removed: %v; the member has ended: %v", removed, ended)
	}
	if !removed {
		rest = append(rest, victim)
	}
	for _, i := range rest {
		if got, want := memberIDs(c.nodes[i]), memberIDs(leader); !slices.Equal(got, want) || get(c.nodes[i].View(), "after") != "v" {
			t.Errorf("member %s knows the members %v, the metasrv leader %v", c.servers[i].ID, got, want)
		}
	}
	if removed {
		_ = c.nodes[victim].Close(t.Context())
		c.nodes[victim] = nil
	}
}

// If the disks are full, a membership change is refused before it begins, and reads still work.
func TestChangeOfMembersOnFullDisksIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(_ int, cfg *Config) {
				cfg.MinFreeDisk = 256 << 20
				cfg.freeSpace = func(string) (uint64, error) {
					if full.Load() {
						return 0, nil
					}
					return 1 << 30, nil
				}
			}
		})
		at, leader := c.leader()
		mustPut(t, leader, "before")
		full.Store(true)
		time.Sleep(time.Minute)
		victim := c.servers[(at+1)%3].ID
		_, err := leader.RemoveMember(within(t, time.Minute), victim, RemoveMemberOptions{Shrink: true}, MemberChangeOptions{})
		if !errors.Is(err, metasrv.ErrDiskFull) {
			t.Errorf("the answer is %v", err)
		}
		time.Sleep(time.Minute)
		for _, n := range c.nodes {
			if view, err := n.ReadBarrier(within(t, 10*time.Second)); err != nil || get(view, "before") != "v" {
				t.Errorf("a linearizable read at member %s: %v", n.cfg.MemberID, err)
			}
		}
		full.Store(false)
		time.Sleep(10 * time.Second)
		if _, err := leader.RemoveMember(within(t, time.Minute), victim, RemoveMemberOptions{Shrink: true}, MemberChangeOptions{}); err != nil {
			t.Errorf("a removal after there is space again: %v", err)
		}
	})
}
