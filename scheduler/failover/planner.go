package failover

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// planner chooses new region leaders, based on a single observation of the cluster.
type planner struct {
	*observed.Cluster
	// statuses lists all registered nodes.
	statuses []heartbeat.NodeStatus
	elector  *scheduler.Elector
	// halted is true while no region may go to another node.
	halted bool
}

// newPlanner collects the node statuses and loads for view, and returns a planner that uses them.
func (f *Loop) newPlanner(ctx context.Context, view state.View, now time.Time) (*planner, error) {
	seen := observed.New(view, f.Tracker, nil, now)
	statuses, err := seen.Nodes()
	if err != nil {
		return nil, err
	}
	placed, err := f.Placed.At(ctx, view)
	if err != nil {
		return nil, err
	}
	return &planner{Cluster: seen, statuses: statuses, elector: scheduler.NewElector(placed.Loads(statuses))}, nil
}

// planElection chooses the region's next leader and returns the planned election. If no replica can
// lead, it returns the reason and false.
func (p *planner) planElection(route *storagepb.RouteRecord, region *storagepb.RegionRecord) (t plannedElection, why string, ok bool) {
	if router.IsShared(route) {
		return p.planReassignment(route, region)
	}
	if p.AwaitsBuild(region) {
		return plannedElection{}, router.StandstillBlocked, false
	}
	s := p.Succession(route, region)
	if s.Unclean && len(s.Candidates) == 0 {
		return plannedElection{}, router.StandstillSilent, false
	}
	if len(s.Candidates) == 0 && route.GetUncleanFailover() && p.View.ClusterVersion() >= watermark.MinVersion && !p.IsAwaitingOriginalStorage(region) {
		if t := planRecovery(p.Cluster, region).election; t.change != nil { // only old disks are left
			return t, "", true
		}
	}
	return p.chooseSuccessor(region, s)
}

// chooseSuccessor is like planElection, for the candidates in s.
func (p *planner) chooseSuccessor(region *storagepb.RegionRecord, s router.Succession) (t plannedElection, why string, ok bool) {
	isFaulty := func(r *storagepb.ReplicaRecord) bool { return p.Fault(region, r).Cause != 0 }
	if healthy := slices.DeleteFunc(slices.Clone(s.Candidates), isFaulty); len(healthy) > 0 {
		s.Candidates = healthy
	}
	among := make([]metasrv.NodeID, len(s.Candidates))
	for i, r := range s.Candidates {
		among[i] = metasrv.NodeID(r.GetNodeId())
	}
	rules, _ := p.Rules(metasrv.RegionID(region.GetRegionId()).Table()) // unreadable rules must not leave a region without a leader
	i := p.elector.ChooseWithAbilities(p.RequiredAbilities(region), rules, observed.LeaderNode(region), among)
	if i < 0 {
		return plannedElection{}, router.FailoverBlockReason(region, p.ElectionCondition(region)), false
	}
	return plannedElection{node: observed.LeaderNode(region), newLeaderNode: among[i], change: &storagepb.RegionChange{
		RegionId: region.GetRegionId(), LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
		Change: &storagepb.RegionChange_Elect{Elect: &storagepb.ElectReplica{
			ReplicaId: s.Candidates[i].GetReplicaId(), FailedReplicaIds: s.Failed, Unclean: s.Unclean, LogEnd: reportedLogEnd(p.Cluster, region, s.Candidates[i]),
		}},
	}}, "", true
}

// reportedLogEnd returns ElectReplica.log_end for the election of r, or nil if the cluster's
// version lacks that field.
func reportedLogEnd(c *observed.Cluster, region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) *storagepb.LogEnd {
	if c.View.ClusterVersion() < router.EpochStartsMinVersion {
		return nil
	}
	report, _ := c.Tracker.Region(metasrv.NodeID(r.GetNodeId()), metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(r.GetReplicaId()))
	return &storagepb.LogEnd{Epoch: report.LogEpoch, Sequence: report.LogSequence}
}
