package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// publishInterval is how often a member checks whether the cluster knows its addresses.
const publishInterval = 500 * time.Millisecond

// Member is a member of the cluster.
type Member struct {
	// Record is the record that the member has published. Before that, it has only the member's id
	// and raft address.
	Record *storagepb.MemberRecord
	Voter  bool
	Leader bool
	// Silent is how long the member has not answered the metasrv leader, or 0 if it answers. Only
	// the metasrv leader knows it.
	Silent time.Duration
	// DiskFull says that another member refuses writes because of its disk space. NotReady is why
	// clients should not use that member, or empty. Only the metasrv leader knows them.
	DiskFull bool
	NotReady string
	// Notices are what another member reports although it works. Only the metasrv leader knows
	// them.
	Notices []string
	// Report is the latest report of another member. It is nil if the member is silent, or runs an
	// earlier release. It must not be modified. Only the metasrv leader knows it.
	Report *peerpb.MemberReport
	// SlowWrites is how long the member's writes take if its disk is clearly slower than the
	// others, or else 0. Only the metasrv leader knows it.
	SlowWrites time.Duration
}

// Members returns the members of the cluster, as this member knows them, sorted by id.
func (n *Node) Members() []Member {
	_, leader := n.raft.LeaderWithID()
	var members []Member
	for _, s := range n.configuration().Servers {
		told := n.reports.of(s.ID)
		members = append(members, Member{
			Record:   n.memberRecord(s),
			Voter:    isVoter(s),
			Leader:   s.ID == leader,
			Silent:   n.silences.of(s.ID, n.cfg.Timing.Heartbeat),
			DiskFull: told.level != disk.Enough, NotReady: told.notReady, Notices: told.notices,
			Report: told.fresh(), SlowWrites: n.slowDisk(s.ID),
		})
	}
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Record.Id, b.Record.Id) })
	return members
}

// Leader returns the metasrv leader, as this member knows it, or false if there is none. The leader
// publishes its client address when it takes over. Until this member has applied that, the record
// lacks the address.
func (n *Node) Leader() (*storagepb.MemberRecord, bool) {
	addr, id := n.raft.LeaderWithID()
	if id == "" {
		return nil, false
	}
	return n.memberRecord(raft.Server{ID: id, Address: addr}), true
}

// ClusterID returns the id of the cluster, or 0 while this member doesn't know it.
func (n *Node) ClusterID() uint64 { return machine.ClusterID(&n.fsm.Applied) }

func (n *Node) publishedMember(id string) (*storagepb.MemberRecord, bool) {
	return machine.Member(&n.fsm.Applied, id)
}

// publishMember keeps the record of this member in the replicated state. So every member can tell
// clients where the metasrv leader is.
func (n *Node) publishMember(ctx context.Context) {
	ticker := time.NewTicker(publishInterval)
	defer ticker.Stop()
	// A metasrv leader of an earlier version stores only a part of the record, so the stored record
	// never equals own. before and accepted prevent that this member sends its record again and
	// again. They are the stored record and the term at the last request that a metasrv leader
	// accepted.
	var before *storagepb.MemberRecord
	accepted := uint64(0)
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		stored, _ := n.publishedMember(n.cfg.MemberID)
		term := n.raft.CurrentTerm()
		own := n.record()
		if proto.Equal(stored, own) || accepted == term && proto.Equal(stored, before) {
			continue
		}
		addr, leader := n.raft.LeaderWithID()
		if leader == "" || string(leader) == n.cfg.MemberID {
			continue // LeaderEstablished publishes the record of a leader
		}
		request := &peerpb.Request{Request: &peerpb.Request_Publish{Publish: &peerpb.PublishRequest{Member: own}}}
		_, err := n.peers.Ask(ctx, string(addr), n.addressed(string(leader), request))
		switch {
		case err == nil:
			before, accepted = stored, term
		case ctx.Err() == nil:
			n.log.Debug("the metasrv leader has not recorded this member's addresses yet", "error", err)
		}
	}
}

// acceptMember stores the record that another member publishes about itself. It omits fields that
// this version doesn't know.
func (n *Node) acceptMember(ctx context.Context, member *storagepb.MemberRecord) error {
	known := &storagepb.MemberRecord{
		Id: member.GetId(), RaftAddr: member.GetRaftAddr(), GrpcAddr: member.GetGrpcAddr(),
		HttpAddr: member.GetHttpAddr(), Version: member.GetVersion(), CommandVersion: member.GetCommandVersion(),
	}
	if err := n.checkMember(known); err != nil {
		return err
	}
	isMember := func(s raft.Server) bool { return string(s.ID) == known.Id && string(s.Address) == known.RaftAddr }
	if !slices.ContainsFunc(n.configuration().Servers, isMember) {
		return fmt.Errorf("%q at %s is not a member of this cluster", known.Id, known.RaftAddr)
	}
	return n.recordMember(ctx, known, 0)
}

// recordMember stores the record of a member. term is the term in which that was decided, or 0 for
// any.
func (n *Node) recordMember(ctx context.Context, member *storagepb.MemberRecord, term uint64) error {
	_, err := n.Propose(ctx, state.Proposal{
		Kind:        storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER,
		Payload:     &storagepb.PublishMember{Member: member},
		PlannedTerm: term,
	})
	return err
}
