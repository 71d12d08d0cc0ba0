package cluster

import (
	"cmp"
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// GetConfig returns the cluster-wide settings. The metasrv leader also includes the failover
// status.
func (s *Service) GetConfig(ctx context.Context, req *metasrvpb.GetConfigRequest) (*metasrvpb.GetConfigResponse, error) {
	view, err := s.member.ReadAsLeader(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	c, err := config.Of(view)
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.GetConfigResponse{Header: view.Header(), Config: s.toClusterConfig(c)}
	if c.GetStateQuotaBytes() > 0 {
		resp.StateBytes = new(machine.SizeOf(view.View))
	}
	t := s.member.Term()
	if t == nil {
		return resp, nil
	}
	found := t.Failover.Status()
	resp.Failover = &metasrvpb.FailoverStatus{
		Paused: s.member.PauseReason(view), RegionsWithoutLeader: uint64(found.LeaderlessRegions()),
		FailedNodeIds: seq.Map(found.Failed, func(id metasrv.NodeID) uint64 { return uint64(id) }),
	}
	return resp, nil
}

// Configure changes one setting of the cluster.
func (s *Service) Configure(ctx context.Context, req *metasrvpb.ConfigureRequest) (*metasrvpb.ConfigureResponse, error) {
	command := &storagepb.ConfigureCluster{}
	switch change := req.GetChange().(type) {
	case *metasrvpb.ConfigureRequest_BeginMaintenance:
		command.Change = &storagepb.ConfigureCluster_BeginMaintenance{
			BeginMaintenance: &storagepb.MaintenanceMode{Reason: change.BeginMaintenance.GetReason(), SinceMs: time.Now().UnixMilli()},
		}
	case *metasrvpb.ConfigureRequest_EndMaintenance:
		command.Change = &storagepb.ConfigureCluster_EndMaintenance{EndMaintenance: &storagepb.EndMaintenance{}}
	case *metasrvpb.ConfigureRequest_MaxFailedPercent:
		command.Change = &storagepb.ConfigureCluster_MaxFailedPercent{MaxFailedPercent: change.MaxFailedPercent}
	case *metasrvpb.ConfigureRequest_LeaseMs:
		if err := cmp.Or(s.member.ControlTerm().CheckSettingsStored(), s.flags.CheckLease(change.LeaseMs)); err != nil {
			return nil, err
		}
		command.Change = &storagepb.ConfigureCluster_LeaseMs{LeaseMs: change.LeaseMs}
	case *metasrvpb.ConfigureRequest_RepairAfterMs:
		if err := s.flags.CheckRepairAfter(change.RepairAfterMs); err != nil {
			return nil, err
		}
		command.Change = &storagepb.ConfigureCluster_RepairAfterMs{RepairAfterMs: change.RepairAfterMs}
	case *metasrvpb.ConfigureRequest_DropRetentionMs:
		command.Change = &storagepb.ConfigureCluster_DropRetentionMs{DropRetentionMs: change.DropRetentionMs}
	case *metasrvpb.ConfigureRequest_MinInSyncReplicas:
		if n := change.MinInSyncReplicas; n < 1 || n > router.MaxReplicas {
			return nil, metasrv.InvalidArgument("min_in_sync_replicas", "is %d, but must be 1 to %d", n, router.MaxReplicas)
		}
		command.Change = &storagepb.ConfigureCluster_MinInSyncReplicas{MinInSyncReplicas: change.MinInSyncReplicas}
	case *metasrvpb.ConfigureRequest_ZoneFailover:
		command.Change = &storagepb.ConfigureCluster_ZoneFailover{ZoneFailover: change.ZoneFailover}
	case *metasrvpb.ConfigureRequest_EligibleLeaderReplicas:
		command.Change = &storagepb.ConfigureCluster_EligibleLeaderReplicas{EligibleLeaderReplicas: change.EligibleLeaderReplicas}
	case *metasrvpb.ConfigureRequest_StateQuotaBytes:
		command.Change = &storagepb.ConfigureCluster_StateQuotaBytes{StateQuotaBytes: change.StateQuotaBytes}
	default:
		return nil, metasrv.InvalidArgument("change", "is missing")
	}
	result := &storagepb.ClusterConfig{}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, command, result)
	if err != nil {
		return nil, err
	}
	s.member.Log().Info("a setting of the cluster was changed", "config", result.String())
	return &metasrvpb.ConfigureResponse{Header: h, Config: s.toClusterConfig(result)}, nil
}

// toClusterConfig converts the stored cluster settings to their API message. Unset values fall back
// to the default or to this member's flag.
func (s *Service) toClusterConfig(c *storagepb.ClusterConfig) *metasrvpb.ClusterConfig {
	set := s.flags.SettingsOf(c)
	out := &metasrvpb.ClusterConfig{
		MaxFailedPercent: cmp.Or(c.GetMaxFailedPercent(), config.DefaultMaxFailedPercent),
		LeaseMs:          control.InMilliseconds(set.Lease), LongestLeaseMs: c.GetLongestLeaseMs(),
		RepairAfterMs: control.InMilliseconds(set.RepairAfter),
	}
	if set.ExtendedLease > set.Lease {
		out.ExtendedLeaseMs = c.GetExtendedLeaseMs()
	}
	if ms := c.GetDropRetentionMs(); ms > 0 {
		out.DropRetentionMs = &ms
	}
	if n := c.GetMinInSyncReplicas(); n > 1 {
		out.MinInSyncReplicas = &n
	}
	if c.GetZoneFailover() {
		out.ZoneFailover = new(true)
	}
	if c.GetEligibleLeaderReplicas() {
		out.EligibleLeaderReplicas = new(true)
	}
	if bytes := c.GetStateQuotaBytes(); bytes > 0 {
		out.StateQuotaBytes = &bytes
	}
	if m := c.GetMaintenance(); m != nil {
		out.Maintenance = &metasrvpb.MaintenanceMode{Reason: m.GetReason(), SinceMs: m.GetSinceMs()}
	}
	return out
}
