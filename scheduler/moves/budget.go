package moves

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/copies"
	"github.com/metasrv/metasrv/scheduler/internal/repair"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// repairPriorityPeriod is how long the copy budget is reserved for repairs after a repair was
// throttled.
const repairPriorityPeriod = 3 * RepairPeriod

// copyLimiter enforces the limits on replica copies across Loop.Run and Loop.Execute, which run
// concurrently.
type copyLimiter struct {
	// budgetLock is a cancellable mutex. Hold it from counting the running copies until the new
	// copies are committed.
	budgetLock chan struct{}

	mu        sync.Mutex // guards the fields below
	bandwidth copies.BandwidthLimiter
	// repairThrottledAt is the last time that the copy budget throttled a repair.
	repairThrottledAt time.Time
}

// acquire locks c.budgetLock, unless ctx is cancelled first. On success, the caller must call
// release.
func (c *copyLimiter) acquire(ctx context.Context) (release func(), err error) {
	select {
	case c.budgetLock <- struct{}{}:
		return func() { <-c.budgetLock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *copyLimiter) isRepairWaiting(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Sub(c.repairThrottledAt) < repairPriorityPeriod
}

func (c *copyLimiter) recordWaitingRepair(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.repairThrottledAt = now
}

func (c *copyLimiter) spendBandwidth(bytes uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bandwidth.Spend(bytes)
}

// CopyBudget returns the replica copy budget, charged with the copies of the running procedures.
//
// A copy is not charged while its region has no leader or its target is down, because it transfers
// no data. A procedure paused by maintenance mode is charged only while its new replica is catching
// up.
func (d *Loop) CopyBudget(obs *observed.Cluster, running []*storagepb.ProcedureRecord) (*copies.Budget, error) {
	settings, err := obs.SchedulerSettings()
	if err != nil {
		return nil, err
	}
	stopped, _, err := control.CurrentHalt(obs.View)
	if err != nil {
		return nil, err
	}
	d.copyLimiter.mu.Lock()
	b := copies.New(settings.SchedulerSettings, &d.copyLimiter.bandwidth, time.Now())
	b.Strict = settings.CopiesPerNodeSet
	d.copyLimiter.mu.Unlock()
	b.RepairWaiting = d.copyLimiter.isRepairWaiting(obs.Now)
	for _, r := range running {
		target := metasrv.NodeID(r.Spec.TargetNodeId)
		if !procedure.IsCopyingReplica(r) || obs.LacksCopySource(r) || obs.Node(target).Down {
			continue
		}
		region, err := obs.Region(metasrv.RegionID(r.Spec.RegionId))
		if err != nil {
			return nil, err
		}
		if obs.SharedStore(region) != 0 { // preloads have limits of their own
			continue
		}
		replica := observed.ReplicaOn(region, r.Spec.TargetNodeId)
		if stopped.Kind != "" && !runsInMaintenance(r) && (replica == nil || replica.InSync) {
			continue
		}
		// The balancer plans with whole copies, so the copy of a decision is never small.
		if r.Spec.DecisionId == 0 && copies.IsSmall(regionBytes(obs, region)) {
			b.AddSmallCopy(observed.LeaderNode(region), target, 0)
		} else {
			b.AddCopy(observed.LeaderNode(region), target, 0)
		}
	}
	return b, nil
}

// publishCopyLimits divides the limits among the datanodes, for their next heartbeats.
func (d *Loop) publishCopyLimits(obs *clusterSnapshot, budget *copies.Budget) {
	budget.AddCatchUps(obs.CatchingUpNodes())
	d.Tracker.SetCopiesPerNode(budget.CopiesPerNode())
	d.Tracker.SetCopyRateLimits(budget.BandwidthBySource())
}

// repairRequest marks a new replica as a repair, which has priority over other copies.
type repairRequest struct {
	// healthyReplicas is the number of complete replicas that the region still has.
	healthyReplicas int
	// urgent is the argument of repair.Ceilings.
	urgent bool
}

// throttledError is the reason why the copy budget delays a copy. It matches scheduler.ErrBusy.
type throttledError string

func (e throttledError) Error() string { return string(e) }
func (throttledError) Unwrap() error   { return scheduler.ErrBusy }

// chooseTarget is clusterSnapshot.chooseTarget within the ceilings for repairs, or for drains if r
// is nil.
func (r *repairRequest) chooseTarget(obs *clusterSnapshot, region *storagepb.RegionRecord, request scheduler.AddReplicaRequest) (to uint64, err error) {
	if r == nil {
		request.Ceiling = obs.drainCeiling(region, request.Leaves)
		return obs.chooseTarget(region, request, obs.loop.plannedReplicas)
	}
	request.Spared, request.Busy = obs.loop.repairQueue.bottlenecks, append(request.Busy, obs.loop.repairQueue.reservedSources...)
	for _, request.Ceiling = range repair.Ceilings(r.urgent) {
		if to, err = obs.chooseTarget(region, request, obs.loop.plannedReplicas); !isLackOfNodes(err) {
			return to, err
		}
	}
	if request.LastCopy = r.healthyReplicas <= 1; request.LastCopy {
		return obs.chooseTarget(region, request, obs.loop.plannedReplicas)
	}
	return 0, err
}

// isLackOfNodes reports whether err means that no datanode can take a replica, even after waiting.
func isLackOfNodes(err error) bool {
	return errors.Is(err, metasrv.ErrTooFewDatanodes) && !errors.Is(err, scheduler.ErrBusy)
}

// reserveTargetNode chooses the node for a new replica of region, and charges the copy to this
// round's budget and node loads. It fails if the budget is exhausted. replacedNode hosts the
// replica being replaced, or is 0. asRepair is nil unless the copy is a repair.
func (d *Loop) reserveTargetNode(obs *clusterSnapshot, region *storagepb.RegionRecord, replacedNode uint64, asRepair *repairRequest) (uint64, error) {
	if obs.SharedStore(region) != 0 { // nothing is copied
		to, err := obs.chooseTarget(region, scheduler.AddReplicaRequest{Leaves: metasrv.NodeID(replacedNode)}, d.plannedReplicas)
		if err != nil {
			return 0, err
		}
		return to, d.addPlannedReplica(obs, region, to)
	}
	source := observed.LeaderNode(region)
	why := d.budget.WaitReason(source)
	if asRepair != nil {
		why = d.budget.RepairWaitReason(source)
	}
	if why != "" && (asRepair == nil || obs.repairThrottled) {
		return 0, throttledError(why)
	}
	// A throttled repair blocks all other copies, which is pointless if the repair has no possible
	// target. So look for a target even if the budget is exhausted.
	to, err := asRepair.chooseTarget(obs, region, scheduler.AddReplicaRequest{
		Leaves: metasrv.NodeID(replacedNode),
		Busy: d.budget.NodesAtCopyLimit(func(node metasrv.NodeID) bool { // limit nodes that failed recently to one copy
			status, err := d.Tracker.Node(obs.View, node, obs.Now)
			return err == nil && status.Unable != ""
		}),
	})
	if asRepair != nil && (why != "" && err == nil || errors.Is(err, scheduler.ErrBusy)) {
		obs.repairThrottled, d.budget.RepairWaiting = true, true
		d.copyLimiter.recordWaitingRepair(obs.Now)
	}
	if err != nil {
		return 0, err
	}
	if why != "" {
		return 0, throttledError(why)
	}
	d.chargeCopy(obs, region, metasrv.NodeID(to))
	return to, d.addPlannedReplica(obs, region, to)
}

// addPlannedReplica counts a new replica of region in this round's node loads.
func (d *Loop) addPlannedReplica(obs *clusterSnapshot, region *storagepb.RegionRecord, to uint64) error {
	reserved, err := obs.reservedThroughputPerReplica(region)
	d.plannedReplicas.Add(observed.Counts{to: {Replicas: 1, Reserved: reserved}})
	obs.incoming.add(to, obs.regionDemand(region), demand{})
	return err
}

// chargeCopy charges a copy of region to this round's budget.
func (d *Loop) chargeCopy(obs *clusterSnapshot, region *storagepb.RegionRecord, to metasrv.NodeID) {
	source, size := observed.LeaderNode(region), regionBytes(obs.Cluster, region)
	if copies.IsSmall(size) {
		d.budget.AddSmallCopy(source, to, size)
	} else {
		d.budget.AddCopy(source, to, size)
	}
	d.copyLimiter.spendBandwidth(size)
}
