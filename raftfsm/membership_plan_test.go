package raftfsm

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// The plan is replicated, so another metasrv leader follows it. Only the planned member is
// promoted.
func TestMemberIsPromotedAsPlanned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		eventually(t, "member d is added", func() bool {
			_, err := leader.AddMember(within(t, time.Minute), Server{ID: "d", RaftAddr: "d:3003"}, MemberChangeOptions{Promote: true})
			return err == nil
		})
		if time.Sleep(5 * time.Second); len(leader.group.voters()) != 3 {
			t.Fatal("a member that doesn't run was promoted")
		}
		c.stop(at)
		_, leader = c.leader()
		c.start(at)
		c.join("d")
		eventually(t, "member d votes, and the plan is empty", func() bool {
			return len(leader.group.voters()) == 4 && len(machine.MemberPlan(leader.View()).GetPromote()) == 0
		})
		if _, err := leader.AddMember(within(t, time.Minute), c.servers[c.join("e")], MemberChangeOptions{}); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(5 * time.Second); len(leader.group.voters()) != 4 {
			t.Error("a member was promoted that was added without a plan")
		}
	})
}

func TestPlannedPromotionNeedsUpgradedMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(c *cluster) {
			c.configure = func(_ int, cfg *Config) { cfg.CommandVersion = machine.MemberPlanVersion - 1 }
		})
		_, leader := c.leader()
		_, err := leader.AddMember(within(t, time.Minute), Server{ID: "b", RaftAddr: "b:3003"}, MemberChangeOptions{Promote: true})
		if !errors.Is(err, metasrv.ErrClusterVersion) || len(leader.Members()) != 1 {
			t.Errorf("%d members after the error %v", len(leader.Members()), err)
		}
	})
}
