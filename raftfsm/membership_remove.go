package raftfsm

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Removal says which checks the removal of a member skips.
type Removal struct {
	// Force skips the check whether enough of the remaining voters respond and have disk space.
	Force bool
	// Shrink allows the removal of a working voter although fewer than minVoters remain.
	Shrink bool
}

// minVoters is the smallest number of voters that can lose one voter and go on. Fewer voters remain
// only if an operator has allowed it, or if the removed voter is lost already
// (hashicorp/consul#5922).
const minVoters = 3

// remove implements Node.RemoveMember.
func (ms *membership) remove(ctx context.Context, id string, allowed Removal, change Change) (uint64, error) {
	c, unlock, err := ms.begin(ctx)
	if err != nil {
		return 0, err
	}
	defer unlock()
	s, err := c.member(id)
	if err != nil {
		if slices.Contains(machine.Plan(ms.applied).GetLost(), id) { // the cluster is to go on without a replacement
			return c.index, c.editPlan(ctx, func(plan *storagepb.MemberPlan) {
				plan.Lost = slices.DeleteFunc(plan.Lost, func(lost string) bool { return lost == id })
			})
		}
		if _, was := machine.Removed(ms.applied, id); was {
			return c.index, nil
		}
		if record, published := ms.group.publishedMember(id); published {
			return c.index, ms.recordRemoval(ctx, id, record.GetRaftAddr(), 0)
		}
		return 0, err
	}
	if err := c.checkSpace(); err != nil {
		return 0, err
	}
	if isVoter(s) {
		if err := ms.checkQuorumWithout(ctx, c, s, allowed); err != nil {
			return 0, err
		}
	}
	if id == ms.id {
		return 0, ms.handOver(ctx, c, change, "removes it")
	}
	index, err := c.remove(ctx, s, change)
	if err != nil {
		return 0, err
	}
	if err := ms.recordRemoval(ctx, id, string(s.Address), 0); err != nil {
		// The member is removed anyway, and the metasrv leader writes the record later.
		ms.log.Warn("a member was removed, but its removal is not recorded yet", "removed", id, "error", err)
	}
	return index, nil
}

// remove removes a member from raft's configuration. The caller records the removal afterwards. If
// this member stops before that, the next metasrv leader finds the record of the removed member,
// and records its removal. So remove first stores a record of a voter that has not published one.
// Without it, a new member could get the id of a member that has voted.
func (c *membershipTx) remove(ctx context.Context, s raft.Server, change Change) (uint64, error) {
	if err := c.checkIndex(change); err != nil {
		return 0, err
	}
	if _, published := c.members.group.publishedMember(string(s.ID)); !published && isVoter(s) {
		l, _ := c.members.leader.current()
		if err := c.members.storeRecord(ctx, c.members.group.memberRecord(s), l.Term); err != nil {
			return 0, err
		}
	}
	return c.commit(ctx, change, func(prev uint64) raft.IndexFuture {
		return c.members.group.raft.RemoveServer(s.ID, prev, configureTimeout)
	})
}

// recordPendingRemovals records removals that are not recorded yet. A removal lacks its record if
// the metasrv leader ended between the two steps.
func (ms *membership) recordPendingRemovals(ctx context.Context, l Leadership) {
	// Read the records before the configuration. A member publishes its record after it was added.
	// So if the configuration lacks a member that has a record, the member was removed.
	var records []*storagepb.MemberRecord
	ms.applied.Peek(func(v state.View) { records = machine.Members(v) })
	configuration := ms.group.configuration()
	for _, record := range records {
		if _, member := findServer(configuration, record.GetId()); member {
			continue
		}
		if err := ms.recordRemoval(ctx, record.GetId(), record.GetRaftAddr(), l.Term); err != nil {
			ms.log.Warn("the removal of a member is not recorded yet", "removed", record.GetId(), "error", err)
		}
	}
}

// recordRemoval records that a member was removed. term is the term in which that was decided, or 0
// for any.
func (ms *membership) recordRemoval(ctx context.Context, id, raftAddr string, term uint64) error {
	_, err := ms.propose(ctx, state.Proposal{
		Kind:        storagepb.CommandKind_COMMAND_KIND_REMOVE_MEMBER,
		Payload:     &storagepb.RemoveMember{Id: id, RaftAddr: raftAddr, WallTimeMs: time.Now().UnixMilli()},
		PlannedTerm: term,
	})
	return err
}
