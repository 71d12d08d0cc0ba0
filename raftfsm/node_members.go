package raftfsm

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// Members returns this member's view of the cluster's members, sorted by id.
func (n *Node) Members() []Member {
	_, leader := n.group.raft.LeaderWithID()
	var members []Member
	for _, s := range n.group.configuration().Servers {
		reported := n.monitor.reportOf(s.ID)
		members = append(members, Member{
			Record:   n.group.memberRecord(s),
			Voter:    isVoter(s),
			Leader:   s.ID == leader,
			Silent:   n.monitor.unresponsiveDuration(s.ID),
			DiskFull: reported.diskLevel != disk.LevelOK, NotReady: reported.notReadyReason, Notices: reported.notices,
			Report: reported.reportIfResponsive(), SlowWrites: n.steering.slowDiskLatency(s.ID),
			Links: n.links.linksOf(string(s.ID)),
		})
	}
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Record.Id, b.Record.Id) })
	return members
}

// Leader returns the record of the metasrv leader, or false if no leader is known. The client
// address may be missing until this member has applied the leader's first entry.
func (n *Node) Leader() (*storagepb.MemberRecord, bool) {
	addr, id := n.group.raft.LeaderWithID()
	if id == "" {
		return nil, false
	}
	return n.group.memberRecord(raft.Server{ID: id, Address: addr}), true
}

// ClusterID returns the id of the cluster, or 0 while this member doesn't know it.
func (n *Node) ClusterID() uint64 { return machine.ClusterID(&n.fsm.Applied) }

// ConfigurationIndex returns the log index of the last raft configuration that this member has
// applied.
func (n *Node) ConfigurationIndex() uint64 { return n.group.configurationIndex() }

// AddMember adds server as a non-voter, and returns the log index of the new raft configuration.
// Adding an existing member again changes nothing.
//
// It returns ErrMemberRemoved if the id was used before, and ErrMemberExists if another member has
// the id or the address. It returns ErrInvalidArgument if the wrong member responds at the address.
// Like the other membership changes, it also returns the errors of Propose. Only the metasrv leader
// makes membership changes.
func (n *Node) AddMember(ctx context.Context, server Server, change MemberChangeOptions) (uint64, error) {
	return n.members.add(ctx, server, change)
}

// UpdateMember sets the raft address of the member server.ID to server.RaftAddr.
func (n *Node) UpdateMember(ctx context.Context, server Server, change MemberChangeOptions) (uint64, error) {
	return n.members.update(ctx, server, change)
}

// PromoteMember promotes the non-voter id to a voter if it has caught up. Otherwise it returns
// ErrMemberNotCaughtUp, which reports the member's lag.
func (n *Node) PromoteMember(ctx context.Context, id string, change MemberChangeOptions) (uint64, error) {
	return n.members.promote(ctx, id, change)
}

// RemoveMember permanently removes the member id. A metasrv leader doesn't remove itself: it hands
// the leadership over and returns ErrNotLeader, so that the caller retries at the new leader.
//
// RemoveMember returns ErrQuorumAtRisk unless a majority of the remaining voters is reachable and
// has disk space. It returns the same error if the cluster would shrink below three voters. The
// RemoveMemberOptions can skip these checks. The last voter is never removed.
func (n *Node) RemoveMember(ctx context.Context, id string, allowed RemoveMemberOptions, change MemberChangeOptions) (uint64, error) {
	return n.members.remove(ctx, id, allowed, change)
}
