package registry

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/printable"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxGroupNameBytes is the maximum length of a group name, in bytes.
const maxGroupNameBytes = 128

// DetachedStorageMinVersion is the command version that introduced
// GroupMemberRecord.complete_storage_generation.
const DetachedStorageMinVersion = 4

// Group returns the record of a group, or ErrGroupNotFound.
func Group(v state.View, name string) (*storagepb.GroupRecord, error) {
	value, ok := v.Get(groupKey(name))
	if !ok {
		return nil, metasrv.ErrGroupNotFound.With("no registered node is in group %q", name)
	}
	return DecodeGroup(groupKey(name), value)
}

// Groups iterates over all group records, sorted by name. The iteration stops after an error.
func Groups(v state.View) iter.Seq2[*storagepb.GroupRecord, error] {
	return func(yield func(*storagepb.GroupRecord, error) bool) {
		for key, value := range v.Ascend(GroupPrefix, groupKeyRangeEnd) {
			g, err := DecodeGroup(key, value)
			if !yield(g, err) || err != nil {
				return
			}
		}
	}
}

// AnyGroup reports whether at least one datanode group exists.
func AnyGroup(v state.View) bool {
	for range v.Ascend(GroupPrefix, groupKeyRangeEnd) {
		return true
	}
	return false
}

// DecodeGroup decodes a group's record. An error names key.
func DecodeGroup(key string, value []byte) (*storagepb.GroupRecord, error) {
	g := &storagepb.GroupRecord{}
	if err := state.Decode(value, g); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return g, nil
}

func putGroup(tx state.Tx, g *storagepb.GroupRecord) { tx.Put(groupKey(g.Name), state.Encode(g)) }

// MemberOf returns the member record of node in g, or nil if there is none.
func MemberOf(g *storagepb.GroupRecord, node uint64) *storagepb.GroupMemberRecord {
	if i := slices.IndexFunc(g.GetMembers(), func(m *storagepb.GroupMemberRecord) bool { return m.NodeId == node }); i >= 0 {
		return g.Members[i]
	}
	return nil
}

// validateGroup returns ErrInvalidArgument if info has an invalid group name, or puts a frontend in
// a group.
func validateGroup(info *metasrvpb.NodeInfo) error {
	name := info.GetGroup()
	switch {
	case name == "":
		return nil
	case info.GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND:
		return metasrv.InvalidArgument("node.group", "is %q, but only datanodes are in groups", name)
	case len(name) > maxGroupNameBytes:
		return metasrv.InvalidArgument("node.group", "has %d bytes, at most %d are allowed", len(name), maxGroupNameBytes)
	}
	for _, r := range name {
		if !printable.IsGraphic(r) {
			return metasrv.InvalidArgument("node.group", "%q has a character that can't be printed", name)
		}
	}
	return nil
}

// updateGroupMembership updates the node's group membership to match its new record, next. record
// is the previous record, or nil. unleased is a group version in which no writer holds a lease, or
// 0.
func updateGroupMembership(tx state.Tx, record, next *storagepb.NodeRecord, unleased uint64) error {
	prev, now := record.GetInfo().GetGroup(), next.GetInfo().GetGroup()
	if prev != "" && prev != now {
		if err := leaveGroup(tx, prev, next.Peer.Id); err != nil {
			return err
		}
	}
	if now == "" {
		return nil
	}
	return joinGroup(tx, now, next, unleased)
}

// joinGroup adds node to the named group, creating the group if necessary. For an existing member,
// it records a change of storage.
func joinGroup(tx state.Tx, name string, node *storagepb.NodeRecord, unleased uint64) error {
	// After a restore, a seemingly new group may just be missing from the backup. So mark it as
	// restored, and start above any version that its nodes have seen.
	g := &storagepb.GroupRecord{Name: name, Version: state.VersionRate.MinAfterRestore(tx), Restored: state.RestoredAt(tx) != 0 && CanBeGroupWriter(node)}
	if value, ok := tx.Get(groupKey(name)); ok {
		var err error
		if g, err = DecodeGroup(groupKey(name), value); err != nil {
			return err
		}
	}
	member := MemberOf(g, node.Peer.Id)
	switch {
	case member == nil:
		g.Members = append(g.Members, &storagepb.GroupMemberRecord{NodeId: node.Peer.Id, StorageGeneration: node.StorageGeneration})
		slices.SortFunc(g.Members, func(a, b *storagepb.GroupMemberRecord) int { return cmp.Compare(a.NodeId, b.NodeId) })
	case member.StorageGeneration != node.StorageGeneration:
		replaceMemberStorage(g, member, node.StorageGeneration, tx.ClusterVersion(), unleased == g.Version)
	default:
		return nil
	}
	g.Version++
	putGroup(tx, g)
	return nil
}

// replaceMemberStorage records that m has switched to a different data folder, and removes m from
// the in-sync set (docs/correctness.md, rule 21).
//
// The old folder stays up to date as long as the group can't acknowledge writes. That holds if m is
// the writer, or if no writer has a lease (unleased). In these cases, m rejoins the set when it
// switches back.
func replaceMemberStorage(g *storagepb.GroupRecord, m *storagepb.GroupMemberRecord, generation uint64, version uint32, unleased bool) {
	before, wasInSync := m.StorageGeneration, m.InSync
	m.StorageGeneration, m.InSync = generation, false
	switch wroteOn := g.WriterStorageGeneration; {
	case g.Restored:
	case m.CompleteStorageGeneration != nil && *m.CompleteStorageGeneration == generation:
		m.InSync, m.CompleteStorageGeneration = true, nil
	case m.NodeId != g.WriterNodeId && wasInSync && unleased:
		m.CompleteStorageGeneration = &before
	case m.NodeId != g.WriterNodeId || version < storageHistoryMinVersion:
	case wasInSync:
		g.WriterStorageGeneration = &before
	case wroteOn != nil && *wroteOn == generation:
		m.InSync, g.WriterStorageGeneration = true, nil
	}
}

// HasDetachedInSyncStorage reports whether some member of g has a detached data folder that still
// holds all acknowledged writes.
func HasDetachedInSyncStorage(g *storagepb.GroupRecord) bool {
	return slices.ContainsFunc(g.Members, func(m *storagepb.GroupMemberRecord) bool { return m.CompleteStorageGeneration != nil })
}

// leaveGroup removes node from the named group. If the group becomes empty and never had a writer,
// it is deleted. Otherwise its record stays, so that its epochs are never reused.
func leaveGroup(tx state.Tx, name string, node uint64) error {
	value, ok := tx.Get(groupKey(name))
	if !ok {
		return nil
	}
	g, err := DecodeGroup(groupKey(name), value)
	if err != nil {
		return err
	}
	g.Members = slices.DeleteFunc(g.Members, func(m *storagepb.GroupMemberRecord) bool { return m.NodeId == node })
	if len(g.Members) == 0 && g.Epoch == 0 {
		tx.Delete(groupKey(name))
		return nil
	}
	if g.WriterNodeId == node {
		g.WriterStorageGeneration = nil
	}
	if g.SuccessorNodeId == node {
		// The successor has left, so cancel the handover by making the writer its own successor.
		// The metasrv leader then re-elects the writer.
		g.SuccessorNodeId = g.WriterNodeId
	}
	g.Version++
	putGroup(tx, g)
	return nil
}

// IsWriter reports whether node is the elected writer of g, is in sync, and is not handing over.
func IsWriter(g *storagepb.GroupRecord, node uint64) bool {
	return g.WriterNodeId == node && g.SuccessorNodeId == 0 && MemberOf(g, node).GetInSync()
}
