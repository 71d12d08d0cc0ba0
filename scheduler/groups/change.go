package groups

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

// Propose executes a change of a group, and returns the changed group.
type Propose func(context.Context, *storagepb.ChangeGroup) (*storagepb.GroupRecord, error)

// ChangeWriter gives a group the writer that an operator asks for. If the group has a writer, this
// begins a handover, and Elect completes it. Only a request that accepts the loss of writes has the
// node elected at once. ChangeWriter then returns ErrNotGroupWriter while the current writer may
// have a lease.
func ChangeWriter(
	ctx context.Context, t *control.Term, view state.View, req *metasrvpb.ElectGroupWriterRequest, propose Propose,
) (*storagepb.GroupRecord, error) {
	g, err := heartbeat.Group(view, req.GetGroup())
	if err != nil || g.WriterNodeId == req.GetNodeId() && g.SuccessorNodeId == 0 && !g.Restored {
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
	switch left := time.Until(t.Tracker.PredecessorsEnd()); {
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
	elect.Unclean, elect.Failed = true, req.GetNodeId() != g.WriterNodeId
	return replaceWriter(t, g, change, propose)
}

// replaceWriter elects another writer, unless the current writer may have a lease. As in every
// election, it first withholds the lease, and then looks at its end (rule 17).
//
// The lease must be withheld until the outcome is known, even if the caller gives up. So the
// proposal has the context of the term. If its outcome is unknown, the term is over, and the next
// metasrv leader may execute it. So the lease then stays withheld.
func replaceWriter(t *control.Term, g *storagepb.GroupRecord, change *storagepb.ChangeGroup, propose Propose) (*storagepb.GroupRecord, error) {
	writer := metasrv.NodeID(g.WriterNodeId)
	end := t.Tracker.WithholdWriter(writer)
	if left := time.Until(end); left > 0 {
		t.Tracker.ReleaseWriter(writer)
		return nil, metasrv.ErrNotGroupWriter.With(
			"the lease of node %d, the writer of group %q, lasts for another %s: stop the node and try again then, or hand over without losing writes",
			writer, g.Name, left.Round(time.Millisecond))
	}
	changed, err := propose(t.Context(), change)
	if !errors.Is(err, metasrv.ErrOutcomeUnknown) {
		t.Tracker.ReleaseWriter(writer)
	}
	return changed, err
}
