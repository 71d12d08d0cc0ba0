package admin

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/restore"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// Quarantine reports whether the cluster is waiting for an operator to confirm a restore. It also
// lists the replicas that the confirmation would drop.
func (s *MaintenanceService) Quarantine(ctx context.Context, req *metasrvpb.QuarantineRequest) (*metasrvpb.QuarantineResponse, error) {
	after, err := respond.ParseIDPageToken(req)
	if err != nil {
		return nil, err
	}
	view, release, err := s.member.BeginLeaderScan(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer release()
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	resp := &metasrvpb.QuarantineResponse{Header: member.NewResponseHeader(view)}
	if n := len(auth.UnconfirmedTokenOwners(view, time.Now().UnixMilli())); n > 0 {
		resp.RestoredTokens = new(uint64(n))
	}
	if q := machine.QuarantineRecord(view); q != nil {
		resp.Quarantined, resp.Origin, resp.SinceMs = true, q.GetOrigin(), q.GetSinceMs()
	}
	nodes, err := t.Tracker.Nodes(view, time.Now())
	if err != nil {
		return nil, err
	}
	unknown, err := router.NewUnknownReplicaFinder(view)
	if err != nil {
		return nil, err
	}
	page := s.budget.NewPage(ctx, req.GetLimit()).WithScanRelease(release)
	page.FieldNumber = unknownReplicasFieldNumber
	datanodes := seq.Filter(seq.FromSlice(nodes), func(n heartbeat.NodeStatus) bool {
		return uint64(n.ID) > after && heartbeat.RoleOf(n.Record) == metasrvpb.NodeRole_NODE_ROLE_DATANODE
	})
	resp.NextPageToken, err = respond.Paginate(page, resp, datanodes,
		func(n heartbeat.NodeStatus) error {
			if !n.Heard {
				resp.SilentNodes = append(resp.SilentNodes, uint64(n.ID))
				return nil
			}
			return addUnknownReplicas(ctx, page, view, t, unknown, n.ID)
		},
		func(n heartbeat.NodeStatus) string { return respond.IDPageToken(uint64(n.ID)) })
	if err == nil && resp.NextPageToken == "" {
		if resp.Report, err = t.Restore.Report(ctx, view, restore.MaxReportedTables); err != nil {
			s.budget.ReleaseUnsent(resp)
		}
	}
	return resp, err
}

// unknownReplicasFieldNumber is the protobuf field number of the unknown replicas in
// QuarantineResponse.
const unknownReplicasFieldNumber = 5

// addUnknownReplicas adds to page the replicas that the given node reports but that are missing
// from the state.
func addUnknownReplicas(ctx context.Context, page *respond.Page, view state.View, t *member.Term, unknownOf router.UnknownReplicas, id metasrv.NodeID) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	unknown, err := unknownOf(id, t.Tracker.AppendRegions(nil, id))
	if err != nil {
		return err
	}
	for _, u := range unknown {
		if u.Kept && machine.QuarantineRecord(view) == nil {
			continue
		}
		if err := page.Add(u); err != nil {
			return err
		}
	}
	return nil
}

// EndQuarantine records the operator's confirmation of a restore or recovery.
func (s *MaintenanceService) EndQuarantine(ctx context.Context, req *metasrvpb.EndQuarantineRequest) (*metasrvpb.EndQuarantineResponse, error) {
	view, err := s.member.Barrier(ctx)
	if err != nil {
		return nil, err
	}
	cluster := machine.Cluster(view)
	if req.GetClusterId() != cluster.GetClusterId() {
		return nil, metasrv.InvalidArgument("cluster_id", "is %d, this is cluster %d", req.GetClusterId(), cluster.GetClusterId())
	}
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	if err := acceptDataLoss(ctx, t, req); err != nil {
		return nil, err
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_END_QUARANTINE,
		&storagepb.EndQuarantine{ClusterId: cluster.GetClusterId(), Incarnation: cluster.GetIncarnation()}, &emptypb.Empty{})
	if err != nil {
		return nil, err
	}
	if cluster.GetQuarantine() != nil {
		s.member.Log().Warn("the state was confirmed: removed replicas are dropped from now on", "cluster_id", cluster.GetClusterId(),
			"origin", cluster.GetQuarantine().GetOrigin())
	}
	// The report is best effort, because the confirmation has already been committed.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	report, _ := t.Restore.Report(ctx, s.member.View(), 0)
	return &metasrvpb.EndQuarantineResponse{Header: h, Report: report}, nil
}

// acceptDataLoss makes the restore stop waiting for missing replicas, if req sets accept_data_loss.
func acceptDataLoss(ctx context.Context, t *member.Term, req *metasrvpb.EndQuarantineRequest) error {
	if !req.GetAcceptDataLoss() {
		if len(req.GetTableIds()) > 0 {
			return metasrv.InvalidArgument("table_ids", "needs accept_data_loss")
		}
		return nil
	}
	var tables []metasrv.TableID
	for _, id := range req.GetTableIds() {
		tables = append(tables, metasrv.TableID(id))
	}
	t.Log.Warn("a person has accepted the loss of rows after the restore", "table_ids", req.GetTableIds())
	return t.Restore.AcceptDataLoss(ctx, tables)
}
