package groups

import (
	"errors"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Withhold blocks the renewal of the writer's lease.
func (g *Node) Withhold() { g.withholdCount++ }

// Resume undoes one call of Withhold.
func (g *Node) Resume() { g.withholdCount-- }

// RecordUnknownOutcome records that a change of the in-sync set may or may not have been applied.
func (g *Node) RecordUnknownOutcome() { g.unknownOutcomes++ }

// BeginChange marks a change of the in-sync set as in flight, until end is called. If its outcome
// is known, the earlier changes count as resolved too.
func (g *Node) BeginChange() (end func(known bool)) {
	g.inFlightChanges++
	before := g.unknownOutcomes
	return func(known bool) {
		g.inFlightChanges--
		if known {
			g.resolvedOutcomes = max(g.resolvedOutcomes, before)
		} else {
			g.unknownOutcomes++
		}
	}
}

// HasPendingChange reports whether a proposed change of the in-sync set is in flight or has an
// unknown outcome.
func (g *Node) HasPendingChange() bool {
	return g.inFlightChanges > 0 || g.unknownOutcomes > g.resolvedOutcomes
}

// QualifiesForWriterLease reports whether report qualifies for the group's writer lease.
//
// A writer must know every in-sync member, so its process must have reported the current group
// version once in this epoch. Once is enough, because the in-sync set grows only at the writer's
// own request. A restarted process may not know about earlier requests, so it must qualify again.
func (g *Node) QualifiesForWriterLease(record *storagepb.NodeRecord, group *storagepb.GroupRecord, report GroupReport) bool {
	if !registry.CanBeGroupWriter(record) || !registry.IsWriter(group, record.Peer.Id) || g.withholdCount > 0 || !report.Leads || report.Epoch != group.Epoch {
		return false
	}
	if registry.HasDetachedInSyncStorage(group) {
		return false
	}
	if report.Version == group.Version {
		g.agreedEpoch = group.Epoch
	}
	return g.agreedEpoch == group.Epoch
}

// Status converts g to the GroupStatus that is sent to its nodes, leaving the lease unset.
func Status(v state.View, g *storagepb.GroupRecord) *metasrvpb.GroupStatus {
	peer := func(id uint64) *metasrvpb.Peer {
		return &metasrvpb.Peer{Id: id, Addr: registry.Address(registry.EncodedNode(v, metasrv.NodeID(id)))}
	}
	status := &metasrvpb.GroupStatus{Name: g.Name, Epoch: g.Epoch, Version: g.Version, HandingOver: g.SuccessorNodeId != 0}
	if g.WriterNodeId != 0 {
		status.Writer = peer(g.WriterNodeId)
	}
	for _, m := range g.Members {
		status.Members = append(status.Members, &metasrvpb.GroupMember{Peer: peer(m.NodeId), InSync: m.InSync})
	}
	return status
}

// ReportedInSyncSet returns the in-sync set that a writer reports, and whether it differs from the
// group's. Followers that aren't registered in the group are left out.
func ReportedInSyncSet(g *storagepb.GroupRecord, writer uint64, r GroupReport) (wanted []uint64, differs bool) {
	if !r.Leads {
		return nil, false
	}
	wanted = append(wanted, writer)
	for _, f := range r.Followers {
		id := f.GetPeer().GetId()
		if f.GetInSync() && !f.GetIsLearner() && registry.MemberOf(g, id) != nil && !slices.Contains(wanted, id) {
			wanted = append(wanted, id)
		}
	}
	for _, m := range g.Members {
		differs = differs || m.InSync != slices.Contains(wanted, m.NodeId) || m.CompleteStorageGeneration != nil
	}
	return wanted, differs
}

// IsDefiniteRefusal reports whether err means that the state machine rejected a CHANGE_GROUP
// command, as opposed to an unknown outcome.
func IsDefiniteRefusal(err error) bool {
	for _, refusal := range []error{
		metasrv.ErrGroupChanged, metasrv.ErrGroupNotFound, metasrv.ErrNodeNotInGroup, metasrv.ErrNodeNotFound,
		metasrv.ErrStaleIncarnation, metasrv.ErrInvalidArgument,
	} {
		if errors.Is(err, refusal) {
			return true
		}
	}
	return false
}
