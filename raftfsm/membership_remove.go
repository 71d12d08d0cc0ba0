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

// RemoveMemberOptions selects the safety checks that RemoveMember skips.
type RemoveMemberOptions struct {
	// Force skips the check whether enough of the remaining voters respond and have disk space.
	Force bool
	// Shrink allows removing a healthy voter even if that leaves fewer than three voters.
	Shrink bool
}

// minVoters is the smallest number of voters that tolerates one failure. A removal may only go
// below it with RemoveMemberOptions.Shrink, or if the removed voter is already unreachable
// (hashicorp/consul#5922).
const minVoters = 3

// remove implements Node.RemoveMember.
func (ms *membership) remove(ctx context.Context, id string, allowed RemoveMemberOptions, change MemberChangeOptions) (uint64, error) {
	c, unlock, err := ms.beginChange(ctx)
	if err != nil {
		return 0, err
	}
	defer unlock()
	s, err := c.member(id)
	if err != nil {
		if slices.Contains(machine.MemberPlan(ms.applied).GetLost(), id) { // stop expecting a replacement for this lost voter
			return c.index, c.editMemberPlan(ctx, func(plan *storagepb.MemberPlan) {
				plan.Lost = slices.DeleteFunc(plan.Lost, func(lost string) bool { return lost == id })
			})
		}
		if _, was := machine.RemovedMember(ms.applied, id); was {
			return c.index, nil
		}
		if record, published := ms.group.publishedRecord(id); published {
			return c.index, ms.recordRemoval(ctx, id, record.GetRaftAddr(), 0)
		}
		return 0, err
	}
	if err := c.checkDiskSpace(); err != nil {
		return 0, err
	}
	if isVoter(s) {
		if err := ms.checkQuorumAfterRemoval(ctx, c, s, allowed); err != nil {
			return 0, err
		}
	}
	if id == ms.id {
		return 0, ms.transferLeadershipAndRedirect(ctx, c, change, "removes it")
	}
	index, err := c.remove(ctx, s, change)
	if err != nil {
		return 0, err
	}
	if err := ms.recordRemoval(ctx, id, string(s.Address), 0); err != nil {
		// Only log the error, because the removal has succeeded and recordPendingRemovals writes
		// the record later.
		ms.log.Warn("a member was removed, but its removal is not recorded yet", "removed", id, "error", err)
	}
	return index, nil
}

// remove removes s from the raft configuration. The caller must then call recordRemoval, so that
// the id is never reused.
//
// If the leader crashes between the two steps, the next leader finds a member record without a
// member, and records the removal. For that to work, remove first stores a member record if s is a
// voter without one.
func (c *membershipTx) remove(ctx context.Context, s raft.Server, change MemberChangeOptions) (uint64, error) {
	if err := c.checkConfigurationIndex(change); err != nil {
		return 0, err
	}
	if _, published := c.members.group.publishedRecord(string(s.ID)); !published && isVoter(s) {
		l, _ := c.members.leader.current()
		if err := c.members.proposeMemberRecord(ctx, c.members.group.memberRecord(s), l.Term); err != nil {
			return 0, err
		}
	}
	return c.commit(ctx, change, func(prev uint64) raft.IndexFuture {
		return c.members.group.raft.RemoveServer(s.ID, prev, configChangeTimeout)
	})
}

// recordPendingRemovals completes removals that a metasrv leader made in the raft configuration but
// failed to record in the state.
func (ms *membership) recordPendingRemovals(ctx context.Context, l Leadership) {
	// A member that has a record but is not in the configuration counts as removed. So read the
	// records first. In the opposite order, a member added between the two reads would look
	// removed.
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

// recordRemoval stores a tombstone for the removed member id. If term is not 0, the proposal is
// only valid in that term.
func (ms *membership) recordRemoval(ctx context.Context, id, raftAddr string, term uint64) error {
	_, err := ms.propose(ctx, state.Proposal{
		Kind:        storagepb.CommandKind_COMMAND_KIND_REMOVE_MEMBER,
		Payload:     &storagepb.RemoveMember{Id: id, RaftAddr: raftAddr, WallTimeMs: time.Now().UnixMilli()},
		PlannedTerm: term,
	})
	return err
}
