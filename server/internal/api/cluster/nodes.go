package cluster

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/monitor"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
)

func (s *Service) ListNodes(ctx context.Context, req *metasrvpb.ListNodesRequest) (*metasrvpb.ListNodesResponse, error) {
	after, err := respond.ParseIDPageToken(req)
	if err != nil {
		return nil, err
	}
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	statuses, err := observed.Nodes(view, s.member.HeartbeatTracker(), time.Now())
	if err != nil {
		return nil, err
	}
	counts, err := s.member.ReplicaCounter().At(ctx, view)
	if err != nil {
		return nil, err
	}
	page := s.budget.NewPage(ctx, req.GetLimit()).WithScanRelease(release)
	resp := &metasrvpb.ListNodesResponse{Header: view.Header()}
	wanted := seq.Filter(seq.FromSlice(statuses), func(n heartbeat.NodeStatus) bool {
		return uint64(n.ID) > after && (req.GetRole() == metasrvpb.NodeRole_NODE_ROLE_UNSPECIFIED || req.GetRole() == n.Role)
	})
	reserved := s.monitor.NodeReservations(view)
	resp.NextPageToken, err = respond.Paginate(page, resp, wanted,
		func(n heartbeat.NodeStatus) error { return page.Add(s.nodeInfo(view, counts, n, reserved)) },
		func(n heartbeat.NodeStatus) string { return respond.IDPageToken(uint64(n.ID)) })
	return resp, err
}

func (s *Service) GetNode(ctx context.Context, req *metasrvpb.GetNodeRequest) (*metasrvpb.GetNodeResponse, error) {
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	id := metasrv.NodeID(req.GetNodeId())
	var status heartbeat.NodeStatus
	if t := s.member.Term(); t != nil {
		status, err = t.Tracker.Node(view, id, time.Now())
	} else {
		var record *storagepb.NodeRecord
		record, err = heartbeat.Node(view, id)
		status = observed.StatusWithoutHeartbeat(record)
	}
	if err != nil {
		return nil, err
	}
	counts, err := s.member.ReplicaCounter().At(ctx, view)
	if err != nil {
		return nil, err
	}
	node := s.nodeInfo(view, counts, status, s.monitor.NodeReservations(view))
	node.LostReplicas, err = observed.LostReplicas(ctx, view, status.Record)
	return &metasrvpb.GetNodeResponse{Header: view.Header(), Node: node}, err
}

// nodeInfo converts status to its API message. The metasrv leader adds the node's health problem,
// round trips, remaining lease time and reserved stop.
func (s *Service) nodeInfo(view state.View, counts observed.Counts, status heartbeat.NodeStatus, reserved monitor.NodeReservations) *metasrvpb.Node {
	node := toNode(counts, status)
	t := s.member.Term()
	if t == nil {
		return node
	}
	node.Problem = observed.NodeProblem(status, t.Tracker.Config())
	node.StopReservation = reserved[status.ID]
	node.RoundTripUs = status.RoundTripUs
	node.PeerRoundTrips = withZones(view, t.Tracker, status.PeerRoundTrips)
	missing, _ := s.member.ReplicaCounter().MissingAbilities(status)
	node.MissingAbilities = missing.List()
	if node.KeepsLeases {
		node.LeaseLeftMs = monitor.MillisUntil(t.Tracker.LeaseEnd(status.ID), time.Now())
	}
	return node
}

// withZones returns a copy of the round trips to registered nodes, with their zones.
func withZones(view state.View, tracker *heartbeat.Tracker, reported []*metasrvpb.PeerRoundTrip) (peers []*metasrvpb.PeerRoundTrip) {
	for _, p := range reported {
		if peer, err := tracker.Node(view, metasrv.NodeID(p.GetNodeId()), time.Now()); err == nil {
			zone := peer.Record.GetInfo().GetLabels()["zone"]
			peers = append(peers, &metasrvpb.PeerRoundTrip{NodeId: p.GetNodeId(), RoundTripUs: p.GetRoundTripUs(), Zone: zone})
		}
	}
	return peers
}

// toNode converts status to its API message, including the node's replica counts.
func toNode(p observed.Counts, status heartbeat.NodeStatus) *metasrvpb.Node {
	node := &metasrvpb.Node{
		Peer:               status.Record.GetPeer(),
		Info:               status.Record.GetInfo(),
		Incarnation:        status.Record.GetIncarnation(),
		State:              status.State,
		LastHeartbeatAgeMs: uint64(status.Age.Milliseconds()),
		Stat:               status.Stat,
		Legacy:             status.Record.GetLegacy(),
		Drain:              status.Record.GetDrain(),
		KeepsLeases:        status.Record.GetInfo().GetKeepsLeases() && status.Record.GetInfo().GetStorageUuid() != "",
		StorageGeneration:  status.Record.GetStorageGeneration(),
		RegisteredAtMs:     status.Record.GetRegisteredAtMs(),
		IsLeader:           status.Group.Leads,
		ReplicaStats:       status.Group.Followers,
		ReportedReplicas:   uint32(status.Replicas),
		RcusPerSecond:      status.Rates.RCUs,
		WcusPerSecond:      status.Rates.WCUs,
		CcusPerSecond:      status.Rates.CCUs,
	}
	node.EarlierStorageUuids = heartbeat.EarlierStorages(status.Record)
	n := p[uint64(status.ID)]
	node.Replicas, node.RegionLeaders = uint32(n.Replicas), uint32(n.Leaders)
	node.ReservedRcusPerSecond, node.ReservedWcusPerSecond = n.Reserved.RCUs, n.Reserved.WCUs
	return node
}

func (s *Service) Stats(ctx context.Context, req *metasrvpb.StatsRequest) (*metasrvpb.StatsResponse, error) {
	return s.monitor.ClusterStats(ctx, req)
}
