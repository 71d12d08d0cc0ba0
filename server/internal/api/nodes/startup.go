package nodes

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/catchup"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/member"
)

// AssignNodeId returns the id with which a node should register.
//
// An empty folder gets the id of a datanode only once that node is down. So a second process with
// the same name can't take the node's place during an ordinary restart.
func (s *Service) AssignNodeId(ctx context.Context, req *metasrvpb.AssignNodeIdRequest) (*metasrvpb.AssignNodeIdResponse, error) {
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	id, err := s.findOrReserveID(ctx, req)
	if err != nil {
		return nil, err
	}
	view := s.member.View()
	if heartbeat.Removed(view, id) {
		return nil, metasrv.ErrNodeRemoved.With("node %d was removed, and its id can't be used again. Use a credential that is not bound to it", id)
	}
	node, err := t.Tracker.Node(view, id, time.Now())
	if err == nil && node.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE && node.State != metasrvpb.NodeState_NODE_STATE_DOWN {
		reason := fmt.Sprintf("datanode %d at %s has the same name or credential, and is not down", id, node.Record.GetPeer().GetAddr())
		t.Tracker.RecordRefusal(heartbeat.Refusal{Node: id, Addr: callerHost(ctx), Reason: reason, Waits: true, IsDuplicate: true}, time.Now())
		return nil, metasrv.ErrNodeIDTaken.With("%s. If this process replaces it, wait. Otherwise give each process a name of its own", reason)
	}
	return &metasrvpb.AssignNodeIdResponse{Header: member.NewResponseHeader(view), NodeId: uint64(id)}, nil
}

// callerHost returns the IP address from which a call came, or "".
func callerHost(ctx context.Context) string {
	caller, known := peer.FromContext(ctx)
	if !known {
		return ""
	}
	host, _, _ := net.SplitHostPort(caller.Addr.String()) // a call in this process has no host
	return host
}

// lastCompleteReplica implements heartbeat.SessionConfig.LastCompleteReplica.
func (s *Service) lastCompleteReplica(ctx context.Context, id metasrv.NodeID) (metasrv.RegionID, error) {
	t := s.member.Term()
	if t == nil {
		return 0, s.member.NotLeaderError()
	}
	_, leave, err := s.member.BeginLeaderScan(ctx, nil)
	if err != nil {
		return 0, err
	}
	defer leave()
	index, err := t.Placed.Index(ctx)
	if err != nil {
		return 0, err
	}
	current, _ := heartbeat.Registration(index.View, id)
	return index.LastCompleteReplica(ctx, id, current.StorageGeneration)
}

func (s *Service) findOrReserveID(ctx context.Context, req *metasrvpb.AssignNodeIdRequest) (metasrv.NodeID, error) {
	if req.GetRole() == metasrvpb.NodeRole_NODE_ROLE_UNSPECIFIED {
		return 0, metasrv.InvalidArgument("role", "must be datanode or frontend")
	}
	cmd := &storagepb.AssignNodeId{Role: req.GetRole(), Name: req.GetName(), Nonce: req.GetNonce()}
	if call := access.CallInfoFromContext(ctx); call != nil {
		if err := call.Caller.CheckNodeRole(cmd.Role, "ask for a node id"); err != nil || call.Caller.Node != 0 {
			return call.Caller.Node, err
		}
	}
	view, err := s.member.Barrier(ctx)
	if err != nil {
		return 0, err
	}
	// The command finds the name too, but a waiting process would write to the log at each retry.
	if id, err := heartbeat.NodeByName(view, cmd.Role, cmd.Name); err != nil || id != 0 {
		return id, err
	}
	result := &storagepb.AssignNodeIdResult{}
	_, err = s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_ASSIGN_NODE_ID, cmd, result)
	return metasrv.NodeID(result.GetNodeId()), err
}

// CheckCatchUp says whether the replicas of a restarted node are in sync again.
func (s *Service) CheckCatchUp(ctx context.Context, req *metasrvpb.CheckCatchUpRequest) (*metasrvpb.CheckCatchUpResponse, error) {
	t := s.member.Term()
	switch regions := len(req.GetUnconfirmedRegionIds()); {
	case t == nil:
		return nil, s.member.NotLeaderError()
	case req.GetNodeId() == 0:
		return nil, metasrv.InvalidArgument("node_id", "is missing")
	case regions > metasrv.MaxUnconfirmedRegions:
		return nil, metasrv.InvalidArgument("unconfirmed_region_ids", "has %d regions, at most %d are allowed", regions, metasrv.MaxUnconfirmedRegions)
	}
	_, leave, err := s.member.BeginLeaderScan(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer leave()
	index, err := t.Placed.Index(ctx)
	if err != nil {
		return nil, err
	}
	yield := func() error { return admit.Yield(ctx) }
	resp, err := catchup.Check(observed.New(index.View, t.Tracker, nil, time.Now()), index, t.Halt(index.View), req, yield)
	if err != nil {
		return nil, err
	}
	resp.Header = member.NewResponseHeader(index.View)
	return resp, nil
}
