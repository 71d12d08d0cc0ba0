package moves

import (
	"context"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// observation is the view of the cluster that all plans of one round or request share.
type observation struct {
	*observed.Cluster
	loop *Loop
	// elector chooses region leaders. It is nil before the first choice.
	elector *scheduler.Elector
	// promised is the result of observed.Promised. It is nil before the first use.
	promised observed.Counts
	// repairWaits says that a repair of this round has to wait for the budget.
	repairWaits bool
	// ctx is the context of the request or round that uses the observation.
	ctx context.Context
}

// observe returns an observation of a state. decoded may be nil.
func (d *Loop) observe(ctx context.Context, view state.View, decoded *router.Decoded) *observation {
	return &observation{Cluster: observed.New(view, d.Tracker, decoded, time.Now()), loop: d, ctx: ctx}
}

// procedure returns the data about a region that procedure.Plan needs.
func (s *observation) procedure(region *storagepb.RegionRecord, leaseOver bool) procedure.View {
	return procedure.View{
		Region: region, Now: s.loop.Now(), Node: s.Node, Lost: s.Lost, Gone: s.Gone, LeaseOver: leaseOver,
		Prefer: func(able []*storagepb.ReplicaRecord) *storagepb.ReplicaRecord { return s.prefer(region, able) },
		Serves: func(r *storagepb.ReplicaRecord) bool { return s.Serves(region, r) },
		Limits: s.limits(),
		Report: func(r *storagepb.ReplicaRecord) procedure.Report {
			report, ok := s.Tracker.Region(metasrv.NodeID(r.NodeId), metasrv.RegionID(region.RegionId), metasrv.ReplicaID(r.ReplicaId))
			unfit := s.Tracker.Unfit(metasrv.NodeID(r.NodeId), metasrv.ReplicaID(r.ReplicaId), s.Now)
			return procedure.Report{Missing: observed.IsMissing(s.ElectionCondition(region)(r)), Unfit: unfit, Reported: ok, Role: report.Role, LeaderEpoch: report.LeaderEpoch, Demoted: report.Demoted}
		},
	}
}

// replicasOn returns the number of replicas on a node.
func (s *observation) replicasOn(node uint64) (int, error) {
	count, err := s.loop.Placed.At(s.ctx, s.View)
	return count[node].Replicas, err
}

// limits returns the longest durations of steps. With a limit of bandwidth, a large region may need
// any time to be copied. A copy without progress is given up in any case.
func (s *observation) limits() procedure.Limits {
	limits := procedure.DefaultLimits(s.Tracker.Config().Lease)
	if settings, err := s.Scheduling(); err == nil && settings.CopyBytesPerSecond > 0 {
		limits.CatchUp = 0
	}
	return limits
}

func stepName(s metasrvpb.ProcedureStep) string {
	return enumName(s.String(), "PROCEDURE_STEP_")
}

func stateName(s metasrvpb.ProcedureState) string {
	return enumName(s.String(), "PROCEDURE_STATE_")
}

func enumName(s, prefix string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(s, prefix), "_", " "))
}
