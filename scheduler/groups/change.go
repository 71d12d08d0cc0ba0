package groups

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

// Propose is a function that replicates and applies a ChangeGroup command, and returns the updated
// group.
type Propose func(context.Context, *storagepb.ChangeGroup) (*storagepb.GroupRecord, error)

// ChangeWriter makes the requested node the writer of a datanode group. If the group already has a
// writer, it starts a graceful handover, which Elect completes.
//
// With req.LoseWrites, it skips the handover and elects the node directly. That fails with
// ErrNotGroupWriter while the current writer may still hold a lease.
func ChangeWriter(
	ctx context.Context, t *control.Term, view state.View, req *metasrvpb.ElectGroupWriterRequest, propose Propose,
) (*storagepb.GroupRecord, error) {
	g, err := heartbeat.Group(view, req.GetGroup())
	if err != nil {
		return nil, err
	}
	seen, err := t.Tracker.GroupView(view, g, time.Now())
	var target heartbeat.GroupMember
	if i := slices.IndexFunc(seen.Members, func(m heartbeat.GroupMember) bool { return uint64(m.ID) == req.GetNodeId() }); i >= 0 {
		target = seen.Members[i]
	}
	recovers := req.GetLoseWrites() && target.SetBack
	if recovers && view.ClusterVersion() < watermark.MinVersion {
		return nil, metasrv.ErrClusterVersion.With("a node on an old disk can be elected only when all members are upgraded")
	}
	if err != nil || g.WriterNodeId == req.GetNodeId() && g.SuccessorNodeId == 0 && !g.Restored && !recovers {
		return g, err
	}
	status, err := t.Tracker.Node(view, metasrv.NodeID(req.GetNodeId()), time.Now())
	if err != nil {
		return nil, err
	}
	if status.State != metasrvpb.NodeState_NODE_STATE_LIVE {
		return nil, metasrv.ErrNodeNotLive.With("node %d sends no heartbeats: it could not write for group %q", req.GetNodeId(), g.Name)
	}
	elect := &storagepb.ElectWriter{NodeId: req.GetNodeId(), Incarnation: status.Record.GetIncarnation()}
	change := &storagepb.ChangeGroup{Name: g.Name, Version: g.Version, Change: &storagepb.ChangeGroup_Elect{Elect: elect}}
	switch left := time.Until(t.Tracker.InheritedLeaseExpiry()); {
	case g.Restored && !req.GetLoseWrites():
		return nil, metasrv.ErrNodeNotInSync.With("group %q waits until its nodes are compared after the restore; see: metactl quarantine show", g.Name)
	case g.Restored && left > 0:
		return nil, metasrv.ErrNotGroupWriter.With("a lease from before the restore may last for another %s: try again then", left.Round(time.Millisecond))
	case g.WriterNodeId == 0:
		return propose(ctx, change)
	case !req.GetLoseWrites():
		change.Change = &storagepb.ChangeGroup_HandOver{HandOver: &storagepb.HandOverGroup{NodeId: req.GetNodeId()}}
		return propose(ctx, change)
	}
	elect.Unclean, elect.Failed = recovers || !target.InSync, req.GetNodeId() != g.WriterNodeId
	return replaceWriter(t, g, change, propose)
}

// replaceWriter elects a new writer, unless the current writer may still hold a lease. It blocks
// lease renewal first and checks the expiry second (rule 17 in docs/correctness.md).
//
// Renewal must stay blocked until the outcome is known, even if the caller gives up, so the
// proposal uses the term's context. After ErrOutcomeUnknown, renewal stays blocked, because the
// next metasrv leader may still apply the election.
func replaceWriter(t *control.Term, g *storagepb.GroupRecord, change *storagepb.ChangeGroup, propose Propose) (*storagepb.GroupRecord, error) {
	writer := metasrv.NodeID(g.WriterNodeId)
	end := t.Tracker.WithholdWriterLease(writer)
	if left := time.Until(end); left > 0 {
		t.Tracker.ResumeWriterLease(writer)
		return nil, metasrv.ErrNotGroupWriter.With(
			"the lease of node %d, the writer of group %q, lasts for another %s: stop the node and try again then, or hand over without losing writes",
			writer, g.Name, left.Round(time.Millisecond))
	}
	changed, err := propose(t.Context(), change)
	if !errors.Is(err, metasrv.ErrOutcomeUnknown) {
		t.Tracker.ResumeWriterLease(writer)
	}
	return changed, err
}
