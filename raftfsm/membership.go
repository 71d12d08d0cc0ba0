package raftfsm

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// Change binds a membership change to the configuration that it was decided on.
type Change struct {
	// At is the index of that configuration, or 0 for any. If the present configuration has another
	// index, the change fails with ErrConfigurationChanged.
	At uint64
	// Promote is only for AddMember. It has the metasrv leader promote the member as soon as the
	// member has caught up.
	Promote bool
}

// ConfigurationIndex returns the index of the members' configuration that this member has applied.
func (n *Node) ConfigurationIndex() uint64 {
	_, index := n.fsm.Applied.Configuration()
	return index
}

// AddMember adds a member as a non-voter, and returns the index of the configuration with it. It
// changes nothing if the member is there already.
//
// It returns ErrMemberRemoved if the id was used before, and ErrMemberExists if another member has
// the id or the address. It returns ErrInvalidArgument if the wrong member answers at the address.
// Like the other membership changes, it also returns the errors of Propose. Only the metasrv leader
// makes membership changes.
func (n *Node) AddMember(ctx context.Context, server Server, change Change) (uint64, error) {
	c, unlock, err := n.configure(ctx)
	if err != nil {
		return 0, err
	}
	defer unlock()
	if version := n.fsm.Applied.Position().Version; change.Promote && version < machine.PlanSince {
		return 0, metasrv.ErrClusterVersion.With("a member can be promoted automatically only when all members are upgraded: that needs cluster version %d, and this is %d. "+
			"Add the member without --promote, and then run: metactl member promote %s", machine.PlanSince, version, server.ID)
	}
	index, err := c.add(ctx, server, change)
	if s, _ := findServer(n.configuration(), server.ID); err == nil && change.Promote && !isVoter(s) {
		err = c.planPromotion(ctx, server.ID)
	}
	return index, err
}

// add adds a member as a non-voter, unless it is there already.
func (c *configuration) add(ctx context.Context, server Server, change Change) (uint64, error) {
	n := c.n
	if gone, was := machine.Removed(&n.fsm.Applied, server.ID); was {
		return 0, metasrv.ErrMemberRemoved.With("member %s was removed on %s, and its id can't be used again. Choose a new id",
			gone.Id, time.UnixMilli(gone.RemovedAtMs).UTC().Format("2006-01-02 15:04:05Z"))
	}
	s, found := findServer(c.servers, server.ID)
	if _, published := n.publishedMember(server.ID); published && !found {
		return 0, metasrv.ErrMemberRemoved.With("member %s was just removed, and its id can't be used again. Choose a new id", server.ID)
	}
	if found {
		if string(s.Address) == server.RaftAddr {
			return c.index, nil
		}
		return 0, metasrv.ErrMemberExists.With("member %s already exists, at %s. To change its address, run: metactl member update %s --raft-addr %s",
			s.ID, s.Address, s.ID, server.RaftAddr)
	}
	if err := c.checkFree(server); err != nil {
		return 0, err
	}
	if answer := n.askHistory(ctx, server.RaftAddr); answer != nil {
		own := n.identity()
		switch {
		case answer.GetMemberId() != server.ID:
			return 0, metasrv.InvalidArgument("raft_addr", "%s is the address of member %s, not of %s", server.RaftAddr, answer.GetMemberId(), server.ID)
		case answer.GetClusterId() != 0 && answer.GetClusterId() != own.Cluster:
			return 0, metasrv.InvalidArgument("raft_addr", "member %s at %s belongs to cluster %d, but this is cluster %d. Start the member with an empty data folder "+
				"and --initial-cluster-state existing", server.ID, server.RaftAddr, answer.GetClusterId(), own.Cluster)
		}
	}
	return c.change(ctx, change, func(prev uint64) raft.IndexFuture {
		return n.raft.AddNonvoter(raft.ServerID(server.ID), raft.ServerAddress(server.RaftAddr), prev, configureTimeout)
	})
}

// UpdateMember changes the address at which the other members dial a member.
func (n *Node) UpdateMember(ctx context.Context, server Server, change Change) (uint64, error) {
	c, unlock, err := n.configure(ctx)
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
	if err := c.checkFree(server); err != nil {
		return 0, err
	}
	if server.ID == n.cfg.MemberID && len(n.voters()) > 1 { // the only voter can't hand the leadership over
		return 0, n.handOver(ctx, c, change, "changes its address")
	}
	index, err := c.change(ctx, change, func(prev uint64) raft.IndexFuture { return n.setAddress(s, server.RaftAddr, prev) })
	if err != nil {
		return 0, err
	}
	return index, n.forgetMove(server)
}

// setAddress makes raft change the address of a member. A voter remains a voter, and a non-voter
// remains a non-voter.
func (n *Node) setAddress(s raft.Server, addr string, prev uint64) raft.IndexFuture {
	if isVoter(s) {
		return n.raft.AddVoter(s.ID, raft.ServerAddress(addr), prev, configureTimeout)
	}
	return n.raft.AddNonvoter(s.ID, raft.ServerAddress(addr), prev, configureTimeout)
}

// handOver transfers the leadership to another member, because a metasrv leader doesn't make a
// change to itself. The returned error says what the next metasrv leader does.
func (n *Node) handOver(ctx context.Context, c *configuration, change Change, next string) error {
	if err := c.check(change); err != nil {
		return err
	}
	if err := n.transferTo(ctx, c, ""); err != nil {
		return err
	}
	return metasrv.ErrNotLeader.With("member %s has handed over the metasrv leadership, and the next metasrv leader %s", n.cfg.MemberID, next)
}
