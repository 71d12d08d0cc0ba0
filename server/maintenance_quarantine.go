package server

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// Quarantine returns whether the state must still be confirmed, and which replicas would then be
// dropped.
func (s maintenanceService) Quarantine(ctx context.Context, req *metasrvpb.QuarantineRequest) (*metasrvpb.QuarantineResponse, error) {
	after, err := idBehind(req)
	if err != nil {
		return nil, err
	}
	view, leave, err := s.survey(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer leave()
	t := s.term.Load()
	if t == nil {
		return nil, s.notLeader()
	}
	resp := &metasrvpb.QuarantineResponse{Header: revision(view)}
	if q := quarantined(view); q != nil {
		resp.Quarantined, resp.Origin, resp.SinceMs = true, q.GetOrigin(), q.GetSinceMs()
	}
	nodes, err := t.Tracker.Nodes(view, time.Now())
	if err != nil {
		return nil, err
	}
	e := s.answers.list(ctx, req.GetLimit()).leaving(leave)
	defer e.close()
	e.field = unknownField
	for _, n := range nodes {
		id := metasrv.NodeID(n.Record.GetPeer().GetId())
		if uint64(id) <= after || heartbeat.RoleOf(n.Record) != metasrvpb.NodeRole_NODE_ROLE_DATANODE {
			continue
		}
		if e.full() {
			resp.NextPageToken = nextPage(after)
			break
		}
		after = uint64(id)
		if !n.Heard {
			resp.SilentNodes = append(resp.SilentNodes, uint64(id))
			continue
		}
		if err := addUnknownOf(e, view, t, id); err != nil {
			return nil, err
		}
	}
	e.answer(resp)
	return resp, nil
}

// unknownField is the number of the field with the unknown replicas in QuarantineResponse.
const unknownField = 5

// addUnknownOf adds the replicas that a node has reported, but that the state would have it drop.
func addUnknownOf(e *entries, view state.View, t *term, id metasrv.NodeID) error {
	if err := e.ctx.Err(); err != nil {
		return err
	}
	drops, _, err := router.ReplicasToDrop(view, id, t.Tracker.AppendRegions(nil, id))
	if err != nil {
		return err
	}
	for _, d := range drops {
		if err := e.add(&metasrvpb.UnknownReplica{
			NodeId: uint64(id), RegionId: d.GetRegionId(), ReplicaId: d.GetReplicaId(), Reason: d.GetReason(),
		}); err != nil {
			return err
		}
	}
	return nil
}

// EndQuarantine confirms a restored or recovered state.
func (s maintenanceService) EndQuarantine(ctx context.Context, req *metasrvpb.EndQuarantineRequest) (*metasrvpb.EndQuarantineResponse, error) {
	view, err := s.node.Barrier(ctx)
	if err != nil {
		return nil, err
	}
	cluster := machine.Cluster(view)
	if req.GetClusterId() != cluster.GetClusterId() {
		return nil, metasrv.InvalidArgument("cluster_id", "is %d, this is cluster %d", req.GetClusterId(), cluster.GetClusterId())
	}
	h, err := s.execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_END_QUARANTINE,
		&storagepb.EndQuarantine{ClusterId: cluster.GetClusterId(), Incarnation: cluster.GetIncarnation()}, &emptypb.Empty{})
	if err != nil {
		return nil, err
	}
	if cluster.GetQuarantine() != nil {
		s.log.Warn("the state was confirmed: replicas that it doesn't know are dropped from now on", "cluster_id", cluster.GetClusterId(),
			"origin", cluster.GetQuarantine().GetOrigin())
	}
	return &metasrvpb.EndQuarantineResponse{Header: h}, nil
}

// quarantined returns the origin of a state that must still be confirmed, or nil for any other
// state.
func quarantined(v state.View) *storagepb.Quarantine { return machine.Quarantined(v) }
