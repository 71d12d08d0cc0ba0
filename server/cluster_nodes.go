package server

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
)

func (s clusterService) ListNodes(ctx context.Context, req *metasrvpb.ListNodesRequest) (*metasrvpb.ListNodesResponse, error) {
	after, err := respond.AfterID(req)
	if err != nil {
		return nil, err
	}
	view, leave, err := s.member.ScanAsLeader(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer leave()
	statuses, err := observed.Nodes(view, s.member.Tracker(), time.Now())
	if err != nil {
		return nil, err
	}
	placed, err := s.member.ReplicaCounter().At(ctx, view)
	if err != nil {
		return nil, err
	}
	page := s.answers.NewPage(ctx, req.GetLimit()).InScan(leave)
	resp := &metasrvpb.ListNodesResponse{Header: view.Header()}
	wanted := seq.Filter(seq.Of(statuses), func(n heartbeat.NodeStatus) bool {
		return uint64(n.ID) > after && (req.GetRole() == metasrvpb.NodeRole_NODE_ROLE_UNSPECIFIED || req.GetRole() == n.Role)
	})
	resp.NextPageToken, err = respond.Paginate(page, resp, wanted,
		func(n heartbeat.NodeStatus) error { return page.Add(s.showNode(placed, n)) },
		func(n heartbeat.NodeStatus) string { return respond.IDToken(uint64(n.ID)) })
	return resp, err
}

func (s clusterService) GetNode(ctx context.Context, req *metasrvpb.GetNodeRequest) (*metasrvpb.GetNodeResponse, error) {
	view, leave, err := s.member.ScanAsLeader(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer leave()
	id := metasrv.NodeID(req.GetNodeId())
	var status heartbeat.NodeStatus
	if t := s.member.Term(); t != nil {
		status, err = t.Tracker.Node(view, id, time.Now())
	} else {
		var record *storagepb.NodeRecord
		record, err = heartbeat.Node(view, id)
		status = observed.Unheard(record)
	}
	if err != nil {
		return nil, err
	}
	placed, err := s.member.ReplicaCounter().At(ctx, view)
	if err != nil {
		return nil, err
	}
	node := s.showNode(placed, status)
	node.LostReplicas, err = observed.LostReplicas(ctx, view, status.Record)
	return &metasrvpb.GetNodeResponse{Header: view.Header(), Node: node}, err
}

// showNode returns a node in the form of the API. On the metasrv leader it includes the node's
// problem and its lease.
func (s *services) showNode(placed observed.Counts, status heartbeat.NodeStatus) *metasrvpb.Node {
	node := showNodeIn(placed, status)
	t := s.member.Term()
	if t == nil {
		return node
	}
	node.Problem = observed.NodeProblem(status, t.Tracker.Config())
	if node.KeepsLeases {
		node.LeaseLeftMs = leftOf(t.Tracker.LeaseEnd(status.ID), time.Now())
	}
	return node
}

// showNodeIn returns a node in the form of the API. p has the number of replicas on each node.
func showNodeIn(p observed.Counts, status heartbeat.NodeStatus) *metasrvpb.Node {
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

func (s clusterService) Stats(ctx context.Context, req *metasrvpb.StatsRequest) (*metasrvpb.StatsResponse, error) {
	view, leave, err := s.member.ScanAsLeader(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer leave()
	index, err := s.member.ReplicaCounter().Index(ctx)
	if err != nil {
		return nil, err
	}
	view.View = index.View
	cluster, err := s.observe(view, false)
	if err != nil {
		return nil, err
	}
	statuses, err := cluster.Nodes()
	if err != nil {
		return nil, err
	}
	counts := catalog.Count(view)
	regions, fewest := index.Totals()
	resp := &metasrvpb.StatsResponse{
		Header: view.Header(), Catalogs: counts.Catalogs, Schemas: counts.Schemas, Tables: counts.PublicTables,
		Regions: regions,
	}
	unserved, route := cluster.Unserved(s.member.PauseReason(view) != ""), &storagepb.RouteRecord{}
	unserved.AddRest(fewest)
	for stored, err := range index.Doubtful(cluster, 0) {
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = stored.Decode(route)
		}
		if err != nil {
			return nil, err
		}
		unserved.Add(route)
	}
	resp.UnservedRegions, resp.LostRegions, resp.ShortRegions = unserved.Regions, unserved.Lost, unserved.Short
	resp.LostRemedy, resp.UnservedRemedy, resp.ShortRemedy = unserved.ForLost.Best(), unserved.ForWaiting.Best(), unserved.ForShort.Best()
	if unserved.Fewest >= 0 {
		resp.DatanodeFailures = proto.Uint32(uint32(max(0, unserved.Fewest-1)))
	}
	for _, status := range statuses {
		switch status.State {
		case metasrvpb.NodeState_NODE_STATE_LIVE:
			resp.LiveNodes++
		case metasrvpb.NodeState_NODE_STATE_SUSPECT:
			resp.SuspectNodes++
		case metasrvpb.NodeState_NODE_STATE_DOWN:
			resp.DownNodes++
			continue // its latest report says nothing about the present load
		case metasrvpb.NodeState_NODE_STATE_UNKNOWN:
			resp.UnknownNodes++
		}
		resp.RcusPerSecond += status.Rates.RCUs
		resp.WcusPerSecond += status.Rates.WCUs
	}
	return resp, nil
}
