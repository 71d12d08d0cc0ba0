package failover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// recovery is the plan to elect the newest surviving replica of a region without a complete one.
type recovery struct {
	outcome *metasrvpb.RegionRecovery
	// election has no change if the region can't or needn't be recovered.
	election plannedElection
	// survivor is the end of the log that the region goes on with.
	survivor succession.LogPosition
	// noSurvivor is true if the recovery is refused only because no replica is left.
	noSurvivor bool
	// shared is true for a region in a shared store, whose outcome recoverShared fills in.
	shared bool
}

func refuseRecovery(region uint64, format string, args ...any) recovery {
	return recovery{outcome: &metasrvpb.RegionRecovery{RegionId: region, Refusal: fmt.Sprintf(format, args...)}}
}

// planRecovery plans the recovery of a region whose in-sync replicas are all down, missing or
// rolled back.
func planRecovery(c *observed.Cluster, region *storagepb.RegionRecord) recovery {
	id, condition := region.GetRegionId(), c.ElectionCondition(region)
	if router.AwaitsRestore(region) {
		return refuseRecovery(id, "its replicas are still compared after a restore; see: metactl quarantine show")
	}
	if c.SharedStore(region) != 0 {
		return recovery{outcome: &metasrvpb.RegionRecovery{RegionId: id}, shared: true}
	}
	if leader, ok := c.Registration(observed.LeaderNode(region)); ok && leader.Group != "" {
		return refuseRecovery(id, "the writer of group %s leads it; see: metactl group elect --help", leader.Group)
	} else if ok && !leader.KeepsLeases {
		return refuseRecovery(id, "node %d leads it and keeps no leases, so no other node can take over", observed.LeaderNode(region))
	}
	outcome := &metasrvpb.RegionRecovery{RegionId: id}
	var newest heartbeat.RegionReport
	var awaited, failing uint64
	var blocked string
	for _, r := range region.GetReplicas() {
		report, reported := c.Tracker.Region(metasrv.NodeID(r.GetNodeId()), metasrv.RegionID(id), metasrv.ReplicaID(r.GetReplicaId()))
		switch found := condition(r); {
		case !r.GetLearner() && found == router.Reachable && c.IsBlocked(r):
			blocked = c.WhyBlocked(r)
		case (r.GetInSync() || r.GetReplicaId() == region.GetLeaderReplicaId()) && found == router.Reachable:
			return recovery{outcome: &metasrvpb.RegionRecovery{RegionId: id, NotNeeded: true}}
		case r.GetLearner():
		case r.GetInSync() && found.MayReturnSoon(), found == router.Reachable && report.LeaderEpoch == 0, mayReportSoon(c, r, reported):
			awaited = r.GetNodeId()
		case (found == router.Absent || found == router.Silent) && hasFailingDisk(c, r.GetNodeId()):
			failing = r.GetNodeId()
		case !reported || found != router.Reachable && found != router.SetBack:
			outcome.MissingNodeIds = append(outcome.MissingNodeIds, r.GetNodeId())
		case report.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER: // an image from the middle of a copy
		case newest.Replica == 0 || report.Log().Compare(newest.Log()) > 0:
			newest, outcome.NodeId, outcome.KeptWrites = report, r.GetNodeId(), report.LogSequence
		}
	}
	slices.Sort(outcome.MissingNodeIds)
	switch {
	case blocked != "":
		return refuseRecovery(id, "%s. Its rows are intact, so run the needed build first; see: metactl status", blocked)
	case awaited != 0:
		return refuseRecovery(id,
			"node %d may still serve it with more rows. Try again when that node has opened its replicas, or is down and its lease has ended", awaited)
	case failing != 0:
		return refuseRecovery(id, "node %d may have more rows, but its disk takes no writes. Repair that disk, or stop the node to give them up", failing)
	case newest.Replica == 0:
		advice := "see: metactl region get " + metasrv.RegionID(id).String()
		if missing := outcome.MissingNodeIds; len(missing) > 0 {
			advice = "to keep its rows, start node " + strings.ReplaceAll(strings.Trim(fmt.Sprint(missing), "[]"), " ", " or ") + " with its data folder"
		}
		refused := refuseRecovery(id, "no running datanode has a usable replica; %s. To give up all its rows, add --recreate-empty", advice)
		refused.noSurvivor = true
		return refused
	}
	elect := &storagepb.ElectReplica{
		ReplicaId: uint64(newest.Replica), Unclean: true, AcceptDataLoss: true,
		LogEnd: reportedLogEnd(c, region, observed.Replica(region, uint64(newest.Replica))),
	}
	change := &storagepb.RegionChange{
		RegionId: id, LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
		Change: &storagepb.RegionChange_Elect{Elect: elect},
	}
	election := plannedElection{node: observed.LeaderNode(region), newLeaderNode: metasrv.NodeID(outcome.NodeId), change: change}
	return recovery{outcome: outcome, election: election, survivor: newest.Log()}
}

// mayReportSoon reports whether the node of r is neither down nor has had the time to list r. Even
// a replica that is not in sync may be the newest survivor.
func mayReportSoon(c *observed.Cluster, r *storagepb.ReplicaRecord, reported bool) bool {
	if found := c.Condition(r); found != router.Reachable {
		return found.MayReturnSoon()
	}
	if reported {
		return false
	}
	inventory, listed := c.Tracker.Inventory(metasrv.NodeID(r.GetNodeId()), c.Now)
	return !listed || c.Now.Sub(inventory.Since) <= c.Tracker.Config().DownAfter
}

func hasFailingDisk(c *observed.Cluster, node uint64) bool {
	status, _ := c.Tracker.Node(c.View, metasrv.NodeID(node), c.Now)
	return status.Stat.GetUnlistedReplicas() > 0
}

// Recover serves the RPC RecoverRegions. It returns ErrRegionNotFound, and changes nothing, if one
// of the regions doesn't exist.
func (f *Loop) Recover(ctx context.Context, req *metasrvpb.RecoverRegionsRequest) ([]*metasrvpb.RegionRecovery, error) {
	ids := slices.Compact(slices.Sorted(slices.Values(req.GetRegionIds())))
	if len(ids) == 0 || len(ids) > router.MaxRegionChanges {
		return nil, metasrv.InvalidArgument("region_ids", "has %d regions, but must have 1 to %d", len(ids), router.MaxRegionChanges)
	}
	if f.View().ClusterVersion() < watermark.MinVersion {
		return nil, metasrv.ErrClusterVersion.With("regions can be recovered only when all members are upgraded")
	}
	var empty *recreator
	if req.GetRecreateEmpty() {
		placed, err := f.Placed.At(ctx, f.View())
		if err != nil {
			return nil, err
		}
		empty = &recreator{placed: placed, targets: map[uint64]scheduler.Assignment{}}
	}
	plans, err := f.planRecoveries(ids, empty)
	if err == nil && req.GetAcceptDataLoss() {
		plans, err = f.electSurvivors(ctx, ids, empty, plans)
	}
	if err != nil {
		return nil, err
	}
	outcomes := make([]*metasrvpb.RegionRecovery, len(plans))
	var shared []*metasrvpb.RegionRecovery
	for i, plan := range plans {
		outcomes[i] = plan.outcome
		if plan.shared {
			shared = append(shared, plan.outcome)
		}
	}
	if err := f.recoverShared(ctx, req, shared); err != nil {
		return nil, err
	}
	return outcomes, nil
}

// planRecoveries returns a plan for each region, with the number of writes that it loses. empty is
// nil unless regions may be recreated.
func (f *Loop) planRecoveries(ids []uint64, empty *recreator) ([]recovery, error) {
	c, plans := observed.New(f.View(), f.Tracker, nil, time.Now()), make([]recovery, len(ids))
	for i, id := range ids {
		region, err := c.Region(metasrv.RegionID(id))
		if region == nil {
			return nil, cmp.Or(err, router.MissingRegion(c.View, metasrv.RegionID(id)))
		}
		if plans[i] = planRecovery(c, region); plans[i].noSurvivor && empty != nil {
			plans[i] = empty.plan(c, region)
		}
		if plans[i].election.change == nil {
			continue
		}
		if err := countLoss(c, region, plans[i].survivor, plans[i].outcome); err != nil {
			return nil, err
		}
	}
	return plans, nil
}

// electSurvivors waits for the leases of the old leaders (rule 17). It then plans again, because a
// complete replica may have returned, and commits the elections that are the same as before.
func (f *Loop) electSurvivors(ctx context.Context, ids []uint64, empty *recreator, before []recovery) ([]recovery, error) {
	var wait time.Duration
	for _, plan := range before {
		if t := plan.election; t.change != nil {
			wait = max(wait, time.Until(f.Tracker.WithholdLease(t.node, t.region())))
			defer f.allowLeasesAfterElection(f.Context(), t)
		}
	}
	if !control.Pause(ctx, wait) {
		return nil, ctx.Err()
	}
	plans, err := f.planRecoveries(ids, empty)
	command, proposed := &storagepb.ChangeRegions{}, []*recovery(nil)
	for i, plan := range plans {
		switch {
		case plan.election.change == nil:
		case proto.Equal(plan.election.change, before[i].election.change):
			command.Changes, proposed = append(command.Changes, plan.election.change), append(proposed, &plans[i])
		default:
			plans[i] = refuseRecovery(ids[i], "its replicas have just changed. Try again")
		}
	}
	if len(proposed) == 0 {
		return plans, err
	}
	result, err := f.changeRegions(f.Context(), command) // the leases wait for the outcome, even if the caller doesn't
	var recovered []*metasrvpb.RegionRecovery
	for i, r := range result.GetResults() {
		outcome := proposed[i].outcome
		if r.GetRegion().GetRecoveredEpoch() != command.Changes[i].LeaderEpoch+1 { // a retry is refused too
			*proposed[i] = refuseRecovery(outcome.RegionId, "%s", r.GetRefusal().GetMessage())
			continue
		}
		outcome.Recovered = true
		recovered = append(recovered, outcome)
		f.Log.Warn("an operator has recovered a region, and accepted the loss of rows",
			"region_id", metasrv.RegionID(outcome.RegionId), "node_id", outcome.NodeId, "lost_writes", outcome.LostWrites, "empty", outcome.Empty)
	}
	if len(recovered) > 0 && f.Observer != nil {
		f.Observer.Recovered(recovered)
	}
	return plans, err
}
