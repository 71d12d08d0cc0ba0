package moves

import (
	"context"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/watermark"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// clusterSnapshot is the view of the cluster that all plans of one round or request share.
type clusterSnapshot struct {
	*observed.Cluster
	loop *Loop
	// elector chooses region leaders. It is created on first use.
	elector *scheduler.Elector
	// incomingReservations is the throughput reserved for replicas that running procedures are
	// about to add. It is computed on first use.
	incomingReservations observed.Counts
	// incoming caches incomingDemands.
	incoming demands
	// unclean caches allowsUncleanFailover.
	unclean map[metasrv.TableID]bool
	// reservedNodes has the nodes with a reserved stop. It is read on first use.
	reservedNodes map[metasrv.NodeID]bool
	// repairThrottled reports that the copy budget has throttled a repair in this round.
	repairThrottled bool
	// ctx is the context of the request or round that uses the snapshot.
	ctx context.Context
}

// observe combines view with the current heartbeat reports. decoded is an optional cache of table
// records.
func (d *Loop) observe(ctx context.Context, view state.View, decoded *router.TableCache) *clusterSnapshot {
	return &clusterSnapshot{Cluster: observed.New(view, d.Tracker, decoded, time.Now()), loop: d, ctx: ctx, unclean: map[metasrv.TableID]bool{}}
}

// runningProcedures returns the unfinished procedures.
func runningProcedures(v state.View) (running []*storagepb.ProcedureRecord, err error) {
	for r, err := range procedure.Running(v) {
		if err != nil {
			return nil, err
		}
		running = append(running, r)
	}
	return running, nil
}

// procedureView returns the data about a region that procedure.Plan needs.
func (s *clusterSnapshot) procedureView(region *storagepb.RegionRecord, leaseOver bool) procedure.View {
	unclean := s.allowsUncleanFailover(metasrv.RegionID(region.GetRegionId()).Table())
	return procedure.View{
		Region: region, Shared: s.SharedStore(region) != 0, Now: s.loop.Now(), Node: s.Node, Lost: s.HasStorageChanged, Gone: s.IsPermanentlyLost, LeaseOver: leaseOver,
		Prefer: func(eligible []*storagepb.ReplicaRecord) *storagepb.ReplicaRecord {
			return s.bestLeader(region, eligible)
		},
		NeededForStop: func(r *storagepb.ReplicaRecord) uint64 { return s.neededForStop(region, r) },
		Serves:        func(r *storagepb.ReplicaRecord) bool { return s.IsReplicaAvailable(region, r) },
		Limits:        s.stepTimeouts(), RaisesWatermark: !unclean && s.View.ClusterVersion() >= watermark.MinVersion,
		RecordsEpochStarts: s.View.ClusterVersion() >= router.EpochStartsMinVersion,
		SharedWatermark:    func() succession.LogPosition { return s.SharedWatermark(region) },
		Report: func(r *storagepb.ReplicaRecord) procedure.Report {
			report, ok := s.Tracker.Region(metasrv.NodeID(r.NodeId), metasrv.RegionID(region.RegionId), metasrv.ReplicaID(r.ReplicaId))
			unfit := s.Tracker.InElectionBackoff(metasrv.NodeID(r.NodeId), metasrv.ReplicaID(r.ReplicaId), s.Now)
			return procedure.Report{
				Missing: observed.IsMissing(s.ElectionCondition(region)(r)), Unfit: unfit, Reported: ok, Role: report.Role, Demoted: report.Demoted,
				LeaderEpoch: report.LeaderEpoch, ConfVersion: report.ConfVersion, LogEpoch: report.LogEpoch, LogSequence: report.LogSequence,
				BelowWatermark: watermark.IsAbove(region, report), Fault: s.faultOf(region, r), Blocked: s.IsBlocked(r),
			}
		},
	}
}

// allowsUncleanFailover caches its result, because finding it takes a scan of the whole route.
func (s *clusterSnapshot) allowsUncleanFailover(table metasrv.TableID) bool {
	unclean, cached := s.unclean[table]
	if !cached {
		unclean, _ = router.Rules{}.RequiresLease(s.View, table)
		s.unclean[table] = unclean
	}
	return unclean
}

// countReplicasOn returns the number of replicas on a node.
func (s *clusterSnapshot) countReplicasOn(node uint64) (int, error) {
	count, err := s.loop.Placed.At(s.ctx, s.View)
	return count[node].Replicas, err
}

// stepTimeouts returns the timeouts of procedure steps. It disables the catch-up timeout if copy
// bandwidth is limited, because throttled copies can take arbitrarily long. Stalled copies are
// still aborted.
func (s *clusterSnapshot) stepTimeouts() procedure.Limits {
	limits := procedure.DefaultLimits(s.Tracker.Config().Lease)
	if settings, err := s.SchedulerSettings(); err == nil && settings.CopyBytesPerSecond > 0 {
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
