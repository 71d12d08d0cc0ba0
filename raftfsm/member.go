package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// memberRecordPublishInterval is how often a member checks that its record in the replicated state
// is up to date.
const memberRecordPublishInterval = 500 * time.Millisecond

// Member describes a member of the cluster: its addresses, role and health.
type Member struct {
	// Record is the member's published record. Until the member has published one, only the id and
	// raft address are set.
	Record *storagepb.MemberRecord
	Voter  bool
	Leader bool
	// Silent is how long the member has been unresponsive, or 0 if it responds. It is only set on
	// the metasrv leader.
	Silent time.Duration
	// DiskFull is true if the member refuses writes for lack of disk space. NotReady is why clients
	// should avoid the member, or empty. Both are only set on the metasrv leader, for other
	// members.
	DiskFull bool
	NotReady string
	// Notices are the member's warnings for an operator. They are only set on the metasrv leader,
	// for other members.
	Notices []string
	// Report is the member's latest status report, or nil if the member is unresponsive or runs an
	// earlier release. It is only set on the metasrv leader, for other members. It must not be
	// modified.
	Report *peerpb.MemberReport
	// SlowWrites is the member's write latency if its disk is much slower than the other members'
	// disks, or else 0. It is only set on the metasrv leader.
	SlowWrites time.Duration
	// Links is what the member has measured of its links to the other members. It is empty if the
	// member is unresponsive or runs an earlier release. It must not be modified.
	Links []*peerpb.Link
}

// publishOwnRecord keeps this member's addresses and version up to date in the replicated state.
// Members use these records to redirect clients to the metasrv leader.
func (ms *membership) publishOwnRecord(ctx context.Context) {
	ticker := time.NewTicker(memberRecordPublishInterval)
	defer ticker.Stop()
	// The loop publishes the record whenever the stored copy differs. But a leader of an earlier
	// release drops unknown fields, so the copy may never match. So after a successful request,
	// don't resend until the term or the stored copy changes.
	var before *storagepb.MemberRecord
	accepted := uint64(0)
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		stored, _ := ms.group.publishedRecord(ms.id)
		term := ms.group.raft.CurrentTerm()
		own := ms.self.recordAt(ms.applied.Position().Version)
		if proto.Equal(stored, own) || accepted == term && proto.Equal(stored, before) {
			continue
		}
		addr, leader := ms.group.raft.LeaderWithID()
		if string(leader) == ms.id && stored != nil && stored.GetZone() != own.GetZone() { // the cluster version has risen in this term
			_ = ms.proposeMemberRecord(ctx, own, term) // the next round retries
		}
		if leader == "" || string(leader) == ms.id {
			continue // LeaderEstablished publishes the record of a leader
		}
		request := &peerpb.Request{Request: &peerpb.Request_Publish{Publish: &peerpb.PublishRequest{Member: own}}}
		_, err := ms.peers.client.Call(ctx, string(addr), ms.self.withRecipient(string(leader), request))
		switch {
		case err == nil:
			before, accepted = stored, term
		case ctx.Err() == nil:
			ms.log.Debug("the metasrv leader has not recorded this member's addresses yet", "error", err)
		}
	}
}

// acceptMemberRecord validates and stores the record that another member publishes about itself. It
// drops unknown fields.
func (ms *membership) acceptMemberRecord(ctx context.Context, member *storagepb.MemberRecord) error {
	known := &storagepb.MemberRecord{
		Id: member.GetId(), RaftAddr: member.GetRaftAddr(), GrpcAddr: member.GetGrpcAddr(),
		HttpAddr: member.GetHttpAddr(), Version: member.GetVersion(), CommandVersion: member.GetCommandVersion(), Zone: member.GetZone(),
	}
	if err := ms.versions.checkMember(known); err != nil {
		return err
	}
	isMember := func(s raft.Server) bool { return string(s.ID) == known.Id && string(s.Address) == known.RaftAddr }
	if !slices.ContainsFunc(ms.group.configuration().Servers, isMember) {
		return fmt.Errorf("%q at %s is not a member of this cluster", known.Id, known.RaftAddr)
	}
	return ms.proposeMemberRecord(ctx, known, 0)
}

// proposeMemberRecord proposes the given member record. If term is not 0, the proposal is only
// valid in that term.
func (ms *membership) proposeMemberRecord(ctx context.Context, member *storagepb.MemberRecord, term uint64) error {
	_, err := ms.propose(ctx, state.Proposal{
		Kind:        storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER,
		Payload:     &storagepb.PublishMember{Member: member},
		PlannedTerm: term,
	})
	return err
}
