package raftfsm

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
)

// A healthy member can't be removed if writes would stop without it, because the disks of others
// are full. A member with a full disk doesn't become a voter, because writes would wait for it.
func TestChangesOfMembersKeepAMajorityWithSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full [6]atomic.Bool
		c := newCluster(t, 5, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				cfg.MinFreeDisk = 256 << 20
				cfg.freeSpace = func(string) (uint64, error) {
					if full[i].Load() {
						return 0, nil
					}
					return 1 << 30, nil
				}
			}
		})
		at, leader := c.leader()
		mustPut(t, leader, "before")
		full[(at+1)%5].Store(true)
		full[(at+2)%5].Store(true)
		time.Sleep(10 * time.Second)
		if _, err := leader.RemoveMember(within(t, time.Minute), c.servers[(at+3)%5].ID, RemoveMemberOptions{}, MemberChangeOptions{}); !errors.Is(err, metasrv.ErrQuorumAtRisk) {
			t.Errorf("the removal of a member with space is answered with %v", err)
		}
		mustPut(t, leader, "after")
		if _, err := leader.RemoveMember(within(t, time.Minute), c.servers[(at+1)%5].ID, RemoveMemberOptions{}, MemberChangeOptions{}); err != nil {
			t.Errorf("the removal of a member without space is answered with %v", err)
		}
		mustPut(t, leader, "without it")

		joined := c.join("f")
		if _, err := leader.AddMember(within(t, time.Minute), c.servers[joined], MemberChangeOptions{}); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the new member follows", func() bool { return get(c.nodes[joined].View(), "without it") == "v" })
		full[joined].Store(true)
		time.Sleep(10 * time.Second)
		if _, err := leader.PromoteMember(within(t, time.Minute), "f", MemberChangeOptions{}); !errors.Is(err, metasrv.ErrDiskFull) {
			t.Errorf("the promotion of a member without space is answered with %v", err)
		}
		full[joined].Store(false)
		time.Sleep(10 * time.Second)
		if _, err := leader.PromoteMember(within(t, time.Minute), "f", MemberChangeOptions{}); err != nil {
			t.Errorf("the promotion of a member with space is answered with %v", err)
		}
		_ = c.nodes[(at+1)%5].Close(t.Context()) // it was removed
		c.nodes[(at+1)%5] = nil
	})
}
