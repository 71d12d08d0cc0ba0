package raftfsm

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// Removal says which checks the removal of a member skips.
type Removal struct {
	// Force skips the check whether enough of the remaining voters answer and have disk space.
	Force bool
	// Shrink allows the removal of a working voter although fewer than minVoters remain.
	Shrink bool
}

// minVoters is the smallest number of voters that can lose one voter and go on. Fewer voters remain
// only if an operator has allowed it, or if the removed voter is lost already
// (hashicorp/consul#5922).
const minVoters = 3

// RemoveMember removes a member for ever. A metasrv leader doesn't remove itself: it hands the
// leadership over and returns ErrNotLeader, so that the next metasrv leader can remove it.
//
// RemoveMember returns ErrQuorumAtRisk if no majority of the remaining voters answers and has disk
// space. It returns the same error if the cluster would fall below minVoters. Removal can allow
// both. The last voter is never removed.
func (n *Node) RemoveMember(ctx context.Context, id string, allowed Removal, change Change) (uint64, error) {
	c, unlock, err := n.configure(ctx)
	if err != nil {
		return 0, err
	}
	defer unlock()
	s, err := c.member(id)
	if err != nil {
		if slices.Contains(machine.Plan(&n.fsm.Applied).GetLost(), id) { // the cluster is to go on without a replacement
			return c.index, c.editPlan(ctx, func(plan *storagepb.MemberPlan) {
				plan.Lost = slices.DeleteFunc(plan.Lost, func(lost string) bool { return lost == id })
			})
		}
		if _, was := machine.Removed(&n.fsm.Applied, id); was {
			return c.index, nil
		}
		if record, published := n.publishedMember(id); published {
			return c.index, n.forget(ctx, id, record.GetRaftAddr(), 0)
		}
		return 0, err
	}
	if err := c.checkSpace(); err != nil {
		return 0, err
	}
	if isVoter(s) {
		if err := n.checkQuorumWithout(ctx, c, s, allowed); err != nil {
			return 0, err
		}
	}
	if id == n.cfg.MemberID {
		return 0, n.handOver(ctx, c, change, "removes it")
	}
	index, err := c.remove(ctx, s, change)
	if err != nil {
		return 0, err
	}
	if err := n.forget(ctx, id, string(s.Address), 0); err != nil {
		// The member is removed all the same, and the metasrv leader writes the record later.
		n.log.Warn("a member was removed, but its removal is not recorded yet", "removed", id, "error", err)
	}
	return index, nil
}

// remove removes a member from raft's configuration. The caller records the removal afterwards. If
// this member ends before that, the next metasrv leader finds the record of the removed member, and
// records its removal. So remove first stores a record of a voter that has not published one.
// Without it, a new member could get the id of a member that has voted.
func (c *configuration) remove(ctx context.Context, s raft.Server, change Change) (uint64, error) {
	if err := c.check(change); err != nil {
		return 0, err
	}
	if _, published := c.n.publishedMember(string(s.ID)); !published && isVoter(s) {
		l, _ := c.n.Leadership()
		if err := c.n.recordMember(ctx, c.n.memberRecord(s), l.Term); err != nil {
			return 0, err
		}
	}
	return c.change(ctx, change, func(prev uint64) raft.IndexFuture {
		return c.n.raft.RemoveServer(s.ID, prev, configureTimeout)
	})
}
