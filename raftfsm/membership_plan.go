package raftfsm

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/sleep"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// promotionCheckInterval is how often the metasrv leader checks for non-voters that are due for
// automatic promotion.
const promotionCheckInterval = 500 * time.Millisecond

// editMemberPlan calls edit on a copy of the MemberPlan, and proposes the result if it differs. The
// plan lists pending promotions, and the voters to replace after a restore or recovery.
func (c *membershipTx) editMemberPlan(ctx context.Context, edit func(*storagepb.MemberPlan)) error {
	before := machine.MemberPlan(c.members.applied)
	plan := proto.CloneOf(before)
	if edit(plan); proto.Equal(plan, before) {
		return nil
	}
	l, _ := c.members.leader.current()
	_, err := c.members.propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_PLAN_MEMBERS, Payload: plan, PlannedTerm: l.Term})
	return err
}

// planPromotion records that the metasrv leader should promote member id once that member has
// caught up.
func (c *membershipTx) planPromotion(ctx context.Context, id string) error {
	return c.editMemberPlan(ctx, func(plan *storagepb.MemberPlan) {
		if !slices.Contains(plan.Promote, id) {
			plan.Promote = append(plan.Promote, id)
		}
	})
}

// runPlannedPromotions carries out the pending promotions in the MemberPlan and removes completed
// items from it, until ctx is done.
func (ms *membership) runPlannedPromotions(ctx context.Context) {
	for sleep.For(ctx, promotionCheckInterval); ctx.Err() == nil; sleep.For(ctx, promotionCheckInterval) {
		plan := machine.MemberPlan(ms.applied)
		for _, id := range plan.GetPromote() {
			// Skip members that are not ready, because a promotion holds the membership lock while
			// it waits for the member to catch up.
			if r := ms.monitor.reportOf(raft.ServerID(id)); r.isReady() && !r.voter {
				ms.tryAutoPromote(ctx, id)
			}
		}
		if rest := removeCompletedPlanItems(proto.CloneOf(plan), ms.group.configuration()); proto.Equal(rest, plan) {
			continue
		}
		if err := ms.pruneMemberPlan(ctx); err != nil && ctx.Err() == nil {
			ms.log.Debug("the plan of the members is not up to date yet", "error", err)
		}
	}
}

func (ms *membership) tryAutoPromote(ctx context.Context, id string) {
	if !ms.group.isNonvoter(raft.ServerID(id)) {
		return
	}
	index, err := ms.promote(ctx, id, MemberChangeOptions{})
	if err != nil {
		ms.log.Debug("a member can't be promoted yet", "promoted", id, "error", err)
		return
	}
	ms.log.Info("member promoted to a voter, because it has caught up", "promoted", id, "index", index)
}

func (ms *membership) pruneMemberPlan(ctx context.Context) error {
	c, unlock, err := ms.beginChange(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	return c.editMemberPlan(ctx, func(plan *storagepb.MemberPlan) { removeCompletedPlanItems(plan, c.servers) })
}

// removeCompletedPlanItems removes from plan the items that the raft configuration c already
// satisfies, and returns plan.
func removeCompletedPlanItems(plan *storagepb.MemberPlan, c raft.Configuration) *storagepb.MemberPlan {
	plan.Promote = slices.DeleteFunc(plan.Promote, func(id string) bool {
		s, member := findServer(c, id)
		return !member || isVoter(s)
	})
	if missingVoterCount(plan, c) == 0 {
		plan.Lost, plan.Recovered = nil, false
	}
	return plan
}

// missingVoterCount returns how many voters must be added to c to regain the cluster's former size.
// A restore or recovery shrinks the cluster to one voter, and lists the other voters in plan.
func missingVoterCount(plan *storagepb.MemberPlan, c raft.Configuration) int {
	missing := 1 + len(plan.GetLost())
	for _, s := range c.Servers {
		if isVoter(s) {
			missing--
		}
	}
	return max(0, min(missing, len(plan.GetLost())))
}
