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

// publishInterval is how often a member checks whether the cluster knows its addresses.
const publishInterval = 500 * time.Millisecond

// Member is a member of the cluster.
type Member struct {
	// Record is the record that the member has published. Before that, it has only the member's id
	// and raft address.
	Record *storagepb.MemberRecord
	Voter  bool
	Leader bool
	// Silent is how long the member has not responded to the metasrv leader, or 0 if it responds.
	// Only the metasrv leader knows it.
	Silent time.Duration
	// DiskFull says that another member refuses writes because of its disk space. NotReady is why
	// clients should not use that member, or empty. Only the metasrv leader knows them.
	DiskFull bool
	NotReady string
	// Notices are another member's warnings for an operator. Only the metasrv leader knows them.
	Notices []string
	// Report is the latest report of another member. It is nil if the member is silent, or runs an
	// earlier release. It must not be modified. Only the metasrv leader knows it.
	Report *peerpb.MemberReport
	// SlowWrites is how long the member's writes take if its disk is clearly slower than the
	// others, or else 0. Only the metasrv leader knows it.
	SlowWrites time.Duration
}

// publishOwnRecord keeps the record of this member in the replicated state. So every member can
// tell clients where the metasrv leader is.
func (ms *membership) publishOwnRecord(ctx context.Context) {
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
		stored, _ := ms.group.publishedMember(ms.id)
		term := ms.group.raft.CurrentTerm()
		own := ms.self.record()
		if proto.Equal(stored, own) || accepted == term && proto.Equal(stored, before) {
			continue
		}
		addr, leader := ms.group.raft.LeaderWithID()
		if leader == "" || string(leader) == ms.id {
			continue // LeaderEstablished publishes the record of a leader
		}
		request := &peerpb.Request{Request: &peerpb.Request_Publish{Publish: &peerpb.PublishRequest{Member: own}}}
		_, err := ms.peers.client.Ask(ctx, string(addr), ms.self.withRecipient(string(leader), request))
		switch {
		case err == nil:
			before, accepted = stored, term
		case ctx.Err() == nil:
			ms.log.Debug("the metasrv leader has not recorded this member's addresses yet", "error", err)
		}
	}
}

// acceptRecord stores the record that another member publishes about itself. It omits fields that
// this version doesn't know.
func (ms *membership) acceptRecord(ctx context.Context, member *storagepb.MemberRecord) error {
	known := &storagepb.MemberRecord{
		Id: member.GetId(), RaftAddr: member.GetRaftAddr(), GrpcAddr: member.GetGrpcAddr(),
		HttpAddr: member.GetHttpAddr(), Version: member.GetVersion(), CommandVersion: member.GetCommandVersion(),
	}
	if err := ms.versions.checkMember(known); err != nil {
		return err
	}
	isMember := func(s raft.Server) bool { return string(s.ID) == known.Id && string(s.Address) == known.RaftAddr }
	if !slices.ContainsFunc(ms.group.configuration().Servers, isMember) {
		return fmt.Errorf("%q at %s is not a member of this cluster", known.Id, known.RaftAddr)
	}
	return ms.storeRecord(ctx, known, 0)
}

// storeRecord stores the record of a member. term is the term in which that was decided, or 0 for
// any.
func (ms *membership) storeRecord(ctx context.Context, member *storagepb.MemberRecord, term uint64) error {
	_, err := ms.propose(ctx, state.Proposal{
		Kind:        storagepb.CommandKind_COMMAND_KIND_PUBLISH_MEMBER,
		Payload:     &storagepb.PublishMember{Member: member},
		PlannedTerm: term,
	})
	return err
}
