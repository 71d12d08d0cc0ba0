package registry

import (
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// changeGroup applies the CHANGE_GROUP command: an election, a handover or a new in-sync set. It
// returns ErrGroupNotFound, or ErrGroupChanged if cmd.Version is stale (docs/correctness.md, rule
// 19). For an ineligible node it returns ErrNodeNotInGroup, ErrNodeNotFound, ErrStaleIncarnation,
// ErrNodeKeepsNoLease or ErrNodeNotInSync.
func changeGroup(tx state.Tx, cmd *storagepb.ChangeGroup) (*storagepb.ChangeGroupResult, error) {
	g, err := Group(tx, cmd.Name)
	if err != nil {
		if _, refusal := err.(*metasrv.Error); refusal { //nolint:errorlint // Group returns it unwrapped
			return nil, err
		}
		return nil, metasrv.ErrInternal.With("%v", err)
	}
	if g.Version != cmd.Version {
		return nil, metasrv.ErrGroupChanged.With("group %q has version %d, but the change was planned for version %d", g.Name, g.Version, cmd.Version)
	}
	changed := true
	switch change := cmd.Change.(type) {
	case *storagepb.ChangeGroup_Elect:
		err = electWriter(tx, g, change.Elect)
	case *storagepb.ChangeGroup_HandOver:
		changed, err = beginHandover(tx, g, change.HandOver)
	case *storagepb.ChangeGroup_SetInSync:
		changed, err = setGroupInSync(tx, g, change.SetInSync)
	default:
		err = metasrv.InvalidArgument("change", "is missing for group %q", g.Name)
	}
	if err != nil {
		return nil, err
	}
	if changed {
		g.Version++
		putGroup(tx, g)
	}
	return &storagepb.ChangeGroupResult{Group: g}, nil
}

// electWriter makes a node the group's writer in a new epoch. The node must be in the committed
// in-sync set, so that it has every acknowledged write. The exceptions are unclean elections and
// the first election, before which nothing was acknowledged.
func electWriter(tx state.Tx, g *storagepb.GroupRecord, cmd *storagepb.ElectWriter) error {
	member, err := electableMember(tx, g, cmd.NodeId, cmd.Incarnation)
	if err != nil {
		return err
	}
	before, recovers := MemberOf(g, g.WriterNodeId), cmd.Unclean && tx.ClusterVersion() >= WatermarksMinVersion
	switch {
	case g.Epoch > 0 && !member.InSync && !cmd.Unclean:
		return metasrv.ErrNodeNotInSync.With("node %d is not in sync in group %q, so it may lack acknowledged writes", cmd.NodeId, g.Name)
	case cmd.Failed && cmd.NodeId == g.WriterNodeId:
		return metasrv.InvalidArgument("failed", "must be false, because the present writer is to be elected")
	case !member.InSync || recovers:
		for _, m := range g.Members {
			m.InSync, m.CompleteStorageGeneration = false, nil
		}
	case cmd.Failed && before != nil:
		before.InSync = false
	case before != nil && g.WriterStorageGeneration != nil && tx.ClusterVersion() >= DetachedStorageMinVersion:
		before.CompleteStorageGeneration = g.WriterStorageGeneration
	}
	member.InSync = true
	g.WriterNodeId, g.SuccessorNodeId, g.WriterStorageGeneration = cmd.NodeId, 0, nil
	g.Epoch, g.Restored = max(g.Epoch+1, state.VersionRate.MinAfterRestore(tx)), false
	if recovers {
		g.RecoveredEpoch = g.Epoch
	}
	return nil
}

// electableMember returns the member record of node, or an error if the node is not eligible as
// writer. It doesn't check the in-sync set. A writer must honor leases, so that it can be replaced
// safely (docs/correctness.md, rule 28).
func electableMember(tx state.Tx, g *storagepb.GroupRecord, node, incarnation uint64) (*storagepb.GroupMemberRecord, error) {
	member := MemberOf(g, node)
	if member == nil {
		return nil, metasrv.ErrNodeNotInGroup.With("node %d is not in group %q", node, g.Name)
	}
	record, err := readNode(tx, metasrv.NodeID(node))
	switch {
	case err != nil:
		return nil, metasrv.ErrInternal.With("%v", err)
	case record == nil:
		return nil, metasrv.ErrNodeNotFound.With("node %d is not registered", node)
	case incarnation != 0 && record.Incarnation != incarnation:
		return nil, StaleIncarnationError(metasrv.NodeID(node), metasrv.Incarnation(incarnation), metasrv.Incarnation(record.Incarnation))
	case !CanBeGroupWriter(record):
		return nil, metasrv.ErrNodeKeepsNoLease.With("node %d keeps no leases, so nobody could take over group %q from it", node, g.Name)
	}
	return member, nil
}

// beginHandover starts a writer handover by recording the successor. The current writer's lease is
// not renewed afterwards.
func beginHandover(tx state.Tx, g *storagepb.GroupRecord, cmd *storagepb.HandOverGroup) (changed bool, err error) {
	member, err := electableMember(tx, g, cmd.NodeId, 0)
	switch {
	case err != nil:
		return false, err
	case g.SuccessorNodeId == cmd.NodeId, g.SuccessorNodeId == 0 && g.WriterNodeId == cmd.NodeId:
		return false, nil
	case !member.InSync:
		return false, metasrv.ErrNodeNotInSync.With("node %d is not in sync in group %q, so it may lack acknowledged writes", cmd.NodeId, g.Name)
	}
	g.SuccessorNodeId = cmd.NodeId
	return true, nil
}

// setGroupInSync replaces the group's in-sync set at the writer's request. It also clears each
// member's CompleteStorageGeneration, which marks a detached disk as up to date. Such a disk will
// miss the writes that follow.
func setGroupInSync(tx state.Tx, g *storagepb.GroupRecord, cmd *storagepb.SetGroupInSync) (changed bool, err error) {
	writer := metasrv.NodeID(g.WriterNodeId)
	current, ok := Registration(tx, writer)
	switch {
	case !ok:
		return false, metasrv.ErrNodeNotFound.With("node %d, the writer of group %q, is not registered", writer, g.Name)
	case uint64(current.Incarnation) != cmd.Incarnation:
		return false, StaleIncarnationError(writer, metasrv.Incarnation(cmd.Incarnation), current.Incarnation)
	case g.SuccessorNodeId != 0:
		return false, metasrv.ErrGroupChanged.With("group %q is being handed over to node %d", g.Name, g.SuccessorNodeId)
	case !slices.Contains(cmd.NodeIds, uint64(writer)), !MemberOf(g, uint64(writer)).GetInSync():
		return false, metasrv.InvalidArgument("node_ids", "must have the writer of group %q, node %d", g.Name, writer)
	}
	for _, id := range cmd.NodeIds {
		if MemberOf(g, id) == nil {
			return false, metasrv.ErrNodeNotInGroup.With("node %d is not in group %q", id, g.Name)
		}
	}
	for _, m := range g.Members {
		if want := slices.Contains(cmd.NodeIds, m.NodeId); m.InSync != want || m.CompleteStorageGeneration != nil {
			m.InSync, m.CompleteStorageGeneration, changed = want, nil, true
		}
	}
	return changed, nil
}
