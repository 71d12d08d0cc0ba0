package machine

import (
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	memberPrefix = SystemPrefix + "member/"
	// removedMemberPrefix is the prefix for the records of removed members. Their ids must not be
	// used again, because a removed member may still believe that it can vote.
	removedMemberPrefix = SystemPrefix + "removed/"
	memberPlanKey       = SystemPrefix + "member-plan"
)

// MemberPlanVersion is the command version that introduced the MemberPlan.
const MemberPlanVersion = 4

// MemberZoneVersion is the command version from which a member record may have a zone.
const MemberZoneVersion = 6

// minVersionForMember returns the command version that the member record in cmd requires.
func minVersionForMember[C interface {
	GetMember() *storagepb.MemberRecord
}](cmd C) uint32 {
	if cmd.GetMember().GetZone() != "" {
		return MemberZoneVersion
	}
	return FirstVersion
}

func applyMemberPlan(tx state.Tx, plan *storagepb.MemberPlan) (*emptypb.Empty, error) {
	putMemberPlan(tx, plan)
	return &emptypb.Empty{}, nil
}

func putMemberPlan(tx state.Tx, plan *storagepb.MemberPlan) {
	if len(plan.GetPromote())+len(plan.GetLost()) == 0 {
		tx.Delete(memberPlanKey)
		return
	}
	tx.Put(memberPlanKey, state.Encode(plan))
}

// MemberPlan returns the pending membership changes: members to promote and lost voters to replace.
// It is empty if there are none.
func MemberPlan(v Getter) *storagepb.MemberPlan {
	plan := &storagepb.MemberPlan{}
	readRecord(v, memberPlanKey, plan)
	return plan
}

func publishMember(tx state.Tx, c *storagepb.PublishMember) (*emptypb.Empty, error) {
	if gone, was := RemovedMember(tx, c.GetMember().GetId()); was {
		return nil, metasrv.ErrMemberRemoved.With("member %s was removed", gone.Id)
	}
	return putMember(tx, c.Member)
}

func putMember(tx state.Tx, member *storagepb.MemberRecord) (*emptypb.Empty, error) {
	if member.GetId() == "" {
		return nil, metasrv.InvalidArgument("member.id", "is empty")
	}
	tx.Put(memberPrefix+member.Id, state.Encode(member))
	return &emptypb.Empty{}, nil
}

func removeMember(tx state.Tx, c *storagepb.RemoveMember) (*emptypb.Empty, error) {
	if c.GetId() == "" {
		return nil, metasrv.InvalidArgument("id", "is empty")
	}
	if _, was := RemovedMember(tx, c.Id); !was {
		tx.Put(removedMemberPrefix+c.Id, state.Encode(&storagepb.RemovedMember{Id: c.Id, RaftAddr: c.RaftAddr, RemovedAtMs: c.WallTimeMs}))
	}
	tx.Delete(memberPrefix + c.Id)
	return &emptypb.Empty{}, nil
}

// Member returns the record of the member with the given id, and whether it exists.
func Member(v Getter, id string) (*storagepb.MemberRecord, bool) {
	record := &storagepb.MemberRecord{}
	if !readRecord(v, memberPrefix+id, record) {
		return nil, false
	}
	return record, true
}

// Members returns the records of all members, sorted by id.
func Members(v state.View) []*storagepb.MemberRecord {
	var members []*storagepb.MemberRecord
	for key := range v.Ascend(memberPrefix, prefixEnd(memberPrefix)) {
		record := &storagepb.MemberRecord{}
		if readRecord(v, key, record) {
			members = append(members, record)
		}
	}
	return members
}

// RemovedMembers returns the tombstones of all removed members, sorted by id.
func RemovedMembers(v state.View) []*storagepb.RemovedMember {
	var removed []*storagepb.RemovedMember
	for key := range v.Ascend(removedMemberPrefix, prefixEnd(removedMemberPrefix)) {
		record := &storagepb.RemovedMember{}
		if readRecord(v, key, record) {
			removed = append(removed, record)
		}
	}
	return removed
}

// RemovedMember returns the tombstone of the member with the given id, and whether that member was
// removed.
func RemovedMember(v Getter, id string) (*storagepb.RemovedMember, bool) {
	record := &storagepb.RemovedMember{}
	if !readRecord(v, removedMemberPrefix+id, record) {
		return nil, false
	}
	return record, true
}
