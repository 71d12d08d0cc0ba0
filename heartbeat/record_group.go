package heartbeat

import (
	"fmt"
	"iter"
	"slices"
	"unicode"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxGroupName is the longest name of a group, in bytes.
const maxGroupName = 128

// completeStorageSince is the command version that introduced
// GroupMemberRecord.complete_storage_generation.
const completeStorageSince = 4

// Group returns the record of a group, or ErrGroupNotFound.
func Group(v state.View, name string) (*storagepb.GroupRecord, error) {
	value, ok := v.Get(groupKey(name))
	if !ok {
		return nil, metasrv.ErrGroupNotFound.With("no registered node is in group %q", name)
	}
	return decodeGroup(groupKey(name), value)
}

// Groups returns the records of all groups, sorted by name. It ends after an error.
func Groups(v state.View) iter.Seq2[*storagepb.GroupRecord, error] {
	return func(yield func(*storagepb.GroupRecord, error) bool) {
		for key, value := range v.Ascend(GroupPrefix, groupEnd) {
			g, err := decodeGroup(key, value)
			if !yield(g, err) || err != nil {
				return
			}
		}
	}
}

// AnyGroup reports whether there is a group.
func AnyGroup(v state.View) bool {
	for range v.Ascend(GroupPrefix, groupEnd) {
		return true
	}
	return false
}

func decodeGroup(key string, value []byte) (*storagepb.GroupRecord, error) {
	g := &storagepb.GroupRecord{}
	if err := state.Decode(value, g); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return g, nil
}

func putGroup(tx state.Tx, g *storagepb.GroupRecord) { tx.Put(groupKey(g.Name), state.Encode(g)) }

// memberOf returns a member of a group, or nil if the node is not in the group.
func memberOf(g *storagepb.GroupRecord, node uint64) *storagepb.GroupMemberRecord {
	if i := slices.IndexFunc(g.GetMembers(), func(m *storagepb.GroupMemberRecord) bool { return m.NodeId == node }); i >= 0 {
		return g.Members[i]
	}
	return nil
}

// validateGroup returns ErrInvalidArgument if the node can't be in the group that it names.
func validateGroup(info *metasrvpb.NodeInfo) error {
	name := info.GetGroup()
	switch {
	case name == "":
		return nil
	case info.GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND:
		return metasrv.InvalidArgument("node.group", "is %q, but only datanodes are in groups", name)
	case len(name) > maxGroupName:
		return metasrv.InvalidArgument("node.group", "has %d bytes, at most %d are allowed", len(name), maxGroupName)
	}
	for _, r := range name {
		if !unicode.IsGraphic(r) {
			return metasrv.InvalidArgument("node.group", "%q has a character that can't be printed", name)
		}
	}
	return nil
}

// moveGroups updates the groups after a registration. record is the node's previous record, or nil.
// unleased is RegisterNode.unleased_group_version.
func moveGroups(tx state.Tx, record, next *storagepb.NodeRecord, unleased uint64) error {
	was, now := record.GetInfo().GetGroup(), next.GetInfo().GetGroup()
	if was != "" && was != now {
		if err := leaveGroup(tx, was, next.Peer.Id); err != nil {
			return err
		}
	}
	if now == "" {
		return nil
	}
	return joinGroup(tx, now, next, unleased)
}

// joinGroup adds a node to a group. If the node is already a member, it records the member's
// storage.
func joinGroup(tx state.Tx, name string, node *storagepb.NodeRecord, unleased uint64) error {
	// A restore may have lost the group. Its nodes then have writes, and know higher versions.
	g := &storagepb.GroupRecord{Name: name, Version: state.Versions.Floor(tx), Restored: state.RestoredAt(tx) != 0 && canWrite(node)}
	if value, ok := tx.Get(groupKey(name)); ok {
		var err error
		if g, err = decodeGroup(groupKey(name), value); err != nil {
			return err
		}
	}
	member := memberOf(g, node.Peer.Id)
	switch {
	case member == nil:
		g.Members = append(g.Members, &storagepb.GroupMemberRecord{NodeId: node.Peer.Id, StorageGeneration: node.StorageGeneration})
		slices.SortFunc(g.Members, func(a, b *storagepb.GroupMemberRecord) int { return compareIDs(a.NodeId, b.NodeId) })
	case member.StorageGeneration != node.StorageGeneration:
		replaceMemberStorage(g, member, node.StorageGeneration, tx.ClusterVersion(), unleased == g.Version)
	default:
		return nil
	}
	g.Version++
	putGroup(tx, g)
	return nil
}

// replaceMemberStorage records that a member has other storage. The member isn't in sync there
// (rule 21). It is in sync again when it comes back with its earlier storage, if no write can have
// been acknowledged since. That holds for the writer itself, and for any member while no writer has
// a lease. unleased is true if no writer has a lease now.
func replaceMemberStorage(g *storagepb.GroupRecord, m *storagepb.GroupMemberRecord, generation uint64, version uint32, unleased bool) {
	before, wasInSync := m.StorageGeneration, m.InSync
	m.StorageGeneration, m.InSync = generation, false
	switch wroteOn := g.WriterStorageGeneration; {
	case g.Restored:
	case m.CompleteStorageGeneration != nil && *m.CompleteStorageGeneration == generation:
		m.InSync, m.CompleteStorageGeneration = true, nil
	case m.NodeId != g.WriterNodeId && wasInSync && unleased:
		m.CompleteStorageGeneration = &before
	case m.NodeId != g.WriterNodeId || version < storagesSince:
	case wasInSync:
		g.WriterStorageGeneration = &before
	case wroteOn != nil && *wroteOn == generation:
		m.InSync, g.WriterStorageGeneration = true, nil
	}
}

// awaitsStorage reports whether a member of a group may come back with a storage that has all
// acknowledged writes.
func awaitsStorage(g *storagepb.GroupRecord) bool {
	return slices.ContainsFunc(g.Members, func(m *storagepb.GroupMemberRecord) bool { return m.CompleteStorageGeneration != nil })
}

// leaveGroup removes a node from a group. After the first election, the record stays even without
// members, because epochs must not start again.
func leaveGroup(tx state.Tx, name string, node uint64) error {
	value, ok := tx.Get(groupKey(name))
	if !ok {
		return nil
	}
	g, err := decodeGroup(groupKey(name), value)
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
		// Without a successor, the handover must end. The metasrv leader does that by electing the
		// writer again.
		g.SuccessorNodeId = g.WriterNodeId
	}
	g.Version++
	putGroup(tx, g)
	return nil
}

func compareIDs(a, b uint64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}
