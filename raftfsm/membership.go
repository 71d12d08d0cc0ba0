package raftfsm

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/shell"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// MemberChangeOptions holds the options of a membership change.
type MemberChangeOptions struct {
	// At is the expected log index of the current raft configuration, or 0 to skip the check. On a
	// mismatch, the change fails with ErrConfigurationChanged.
	At uint64
	// Promote makes the metasrv leader promote the new member to a voter once it has caught up.
	// Only AddMember uses it.
	Promote bool
}

// membership makes membership changes, one at a time, and keeps the members' records in the state.
type membership struct {
	id        string
	log       *slog.Logger
	applied   *fsm.AppliedState
	store     *logstore.Store
	disk      *disk.Space
	propose   proposeFunc
	life      *lifecycle
	self      *localMember
	overrides *addressOverrides
	group     *raftGroup
	peers     *peerClient
	monitor   *memberMonitor
	leader    *leaderState
	versions  *versionGate
	transfer  *leaderTransfer
	auditor   JoinAuditor
	// hasAutopilot is true if Config.Autopilot is on.
	hasAutopilot bool
	// reservedStops is Config.ReservedStops.
	reservedStops func() []string

	// changeLock is a channel-based mutex, held during a membership change or a leadership
	// transfer.
	changeLock chan struct{}
	// unexpectedJoin is the last join request from a member that was not added, or was added with a
	// different address.
	unexpectedJoin atomic.Pointer[peerpb.JoinRequest]
}

// add implements Node.AddMember.
func (ms *membership) add(ctx context.Context, server Server, change MemberChangeOptions) (uint64, error) {
	c, unlock, err := ms.beginChange(ctx)
	if err != nil {
		return 0, err
	}
	defer unlock()
	if version := ms.applied.Position().Version; change.Promote && version < machine.MemberPlanVersion {
		return 0, metasrv.ErrClusterVersion.With("a member can be promoted automatically only when all members are upgraded: that needs cluster version %d, and this is %d. "+
			"Add the member without --promote, and then run: metactl member promote %s", machine.MemberPlanVersion, version, shell.Arg(server.ID))
	}
	index, err := c.add(ctx, server, change)
	if s, _ := findServer(ms.group.configuration(), server.ID); err == nil && change.Promote && !isVoter(s) {
		err = c.planPromotion(ctx, server.ID)
	}
	return index, err
}

// add adds a member as a non-voter, unless it is there already.
func (c *membershipTx) add(ctx context.Context, server Server, change MemberChangeOptions) (uint64, error) {
	if gone, was := machine.RemovedMember(c.members.applied, server.ID); was {
		return 0, metasrv.ErrMemberRemoved.With("member %s was removed on %s, and its id can't be used again. Choose a new id",
			gone.Id, time.UnixMilli(gone.RemovedAtMs).UTC().Format("2006-01-02 15:04:05Z"))
	}
	s, found := findServer(c.servers, server.ID)
	if _, published := c.members.group.publishedRecord(server.ID); published && !found {
		return 0, metasrv.ErrMemberRemoved.With("member %s was just removed, and its id can't be used again. Choose a new id", server.ID)
	}
	if found {
		if string(s.Address) == server.RaftAddr {
			return c.index, nil
		}
		return 0, metasrv.ErrMemberExists.With("member %s already exists, at %s. To change its address, run: metactl member update %s",
			s.ID, s.Address, memberArgs(server.ID, server.RaftAddr))
	}
	if err := c.checkAddressFree(server); err != nil {
		return 0, err
	}
	if resp := c.members.peers.fetchClusterInfo(ctx, server.RaftAddr); resp != nil {
		own := c.members.self.identity()
		switch {
		case resp.GetMemberId() != server.ID:
			return 0, metasrv.InvalidArgument("raft_addr", "%s is the address of member %s, not of %s", server.RaftAddr, resp.GetMemberId(), server.ID)
		case resp.GetClusterId() != 0 && resp.GetClusterId() != own.Cluster:
			return 0, metasrv.InvalidArgument("raft_addr", "member %s at %s belongs to cluster %d, but this is cluster %d. Start the member with an empty data folder "+
				"and --initial-cluster-state existing", server.ID, server.RaftAddr, resp.GetClusterId(), own.Cluster)
		}
	}
	return c.commit(ctx, change, func(prev uint64) raft.IndexFuture {
		return c.members.group.raft.AddNonvoter(raft.ServerID(server.ID), raft.ServerAddress(server.RaftAddr), prev, configChangeTimeout)
	})
}

// update implements Node.UpdateMember.
func (ms *membership) update(ctx context.Context, server Server, change MemberChangeOptions) (uint64, error) {
	c, unlock, err := ms.beginChange(ctx)
	if err != nil {
		return 0, err
	}
	defer unlock()
	s, err := c.member(server.ID)
	switch {
	case err != nil:
		return 0, err
	case string(s.Address) == server.RaftAddr:
		return c.index, nil
	}
	if err := c.checkAddressFree(server); err != nil {
		return 0, err
	}
	if isVoter(s) {
		moved := s
		moved.Address = raft.ServerAddress(server.RaftAddr)
		if err := ms.checkReservedStops(ctx, append(c.votersWithout(s.ID), moved), s.ID); err != nil {
			return 0, err
		}
	}
	if server.ID == ms.id && len(ms.group.voters()) > 1 { // the only voter can't hand the leadership over
		return 0, ms.transferLeadershipAndRedirect(ctx, c, change, "changes its address")
	}
	index, err := c.commit(ctx, change, func(prev uint64) raft.IndexFuture { return ms.setAddress(s, server.RaftAddr, prev) })
	if err != nil {
		return 0, err
	}
	return index, ms.overrides.removeRevertedOverride(server)
}

// setAddress makes raft change the address of a member. A voter remains a voter, and a non-voter
// remains a non-voter.
func (ms *membership) setAddress(s raft.Server, addr string, prev uint64) raft.IndexFuture {
	if isVoter(s) {
		return ms.group.raft.AddVoter(s.ID, raft.ServerAddress(addr), prev, configChangeTimeout)
	}
	return ms.group.raft.AddNonvoter(s.ID, raft.ServerAddress(addr), prev, configChangeTimeout)
}

// transferLeadershipAndRedirect transfers the leadership when a membership change targets the
// leader itself. On success it returns ErrNotLeader, so that the caller retries at the new leader.
// action describes the change in that error.
func (ms *membership) transferLeadershipAndRedirect(ctx context.Context, c *membershipTx, change MemberChangeOptions, action string) error {
	if err := c.checkConfigurationIndex(change); err != nil {
		return err
	}
	if err := ms.transfer.handOver(ctx, c, ""); err != nil {
		return err
	}
	return metasrv.ErrNotLeader.With("member %s has handed over the metasrv leadership, and the next metasrv leader %s", ms.id, action)
}

// recordUnexpectedJoin stores a refused join request, so that AddMember can suggest the requester's
// address if the operator gives a wrong one.
func (ms *membership) recordUnexpectedJoin(r *peerpb.JoinRequest) { ms.unexpectedJoin.Store(r) }

// transferLeadership implements Node.TransferLeadership.
func (ms *membership) transferLeadership(ctx context.Context, id string) (string, error) {
	c, unlock, err := ms.beginChange(ctx)
	if err != nil {
		return "", err
	}
	defer unlock()
	if id == ms.id {
		return id, nil
	}
	term := ms.group.raft.CurrentTerm()
	if err := ms.transfer.handOver(ctx, c, id); err != nil {
		return "", err
	}
	return ms.transfer.awaitSuccessor(ctx, term)
}
