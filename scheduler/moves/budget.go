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
	"github.com/metasrv/metasrv/scheduler/observed"
)

// repairPriorityPeriod is how long other copies are blocked after a repair had to wait for the
// budget.
const repairPriorityPeriod = 3 * RepairPeriod

// copyLimiter is the state of the copy budget that the loop shares with Execute.
type copyLimiter struct {
	// slot is a lock. It is held from counting the running copies until the new ones are in the
	// state.
	slot chan struct{}

	mu        sync.Mutex // guards the fields below
	bandwidth copies.Bandwidth
	// repairWaited is when a repair last had to wait for the budget.
	repairWaited time.Time
}

// acquire waits for the slot. The caller must call release.
func (c *copyLimiter) acquire(ctx context.Context) (release func(), err error) {
	select {
	case c.slot <- struct{}{}:
		return func() { <-c.slot }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *copyLimiter) repairWaits(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Sub(c.repairWaited) < repairPriorityPeriod
}

func (c *copyLimiter) noteWaitingRepair(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.repairWaited = now
}

func (c *copyLimiter) spend(bytes uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bandwidth.Spend(bytes)
}

// Budget returns the budget of copies, with the copies of the running procedures. A copy doesn't
// count while its region has no leader or its target is down, because no data flows then. In
// maintenance mode, a stopped procedure counts only while its new replica catches up.
func (d *Loop) Budget(obs *observed.Cluster, running []*storagepb.ProcedureRecord) (*copies.Budget, error) {
	settings, err := obs.Scheduling()
	if err != nil {
		return nil, err
	}
	stopped, _, err := control.Halted(obs.View)
	if err != nil {
		return nil, err
	}
	d.copyLimiter.mu.Lock()
	b := copies.New(settings.SchedulerSettings, &d.copyLimiter.bandwidth, time.Now())
	d.copyLimiter.mu.Unlock()
	b.RepairWaits = d.copyLimiter.repairWaits(obs.Now)
	for _, r := range running {
		target := metasrv.NodeID(r.Spec.TargetNodeId)
		if !procedure.Copies(r) || obs.LacksSource(r) || obs.Node(target).Down {
			continue
		}
		region, err := obs.Region(metasrv.RegionID(r.Spec.RegionId))
		if err != nil {
			return nil, err
		}
		replica := observed.ReplicaOn(region, r.Spec.TargetNodeId)
		if stopped.Kind != "" && !runsInMaintenance(r) && (replica == nil || replica.InSync) {
			continue
		}
		b.Add(observed.LeaderNode(region), target, 0)
	}
	return b, nil
}

// repairRequest marks a new replica as a repair, which has priority over other copies.
type repairRequest struct {
	// copies is the number of complete replicas that the region still has.
	copies int
}

// reserveTarget returns the node for one more replica of a region, if the budget allows the copy.
// leaves is the node of the replica that will be replaced, or 0. repair is nil for other copies
// than repairs. Later choices in this round take this choice into account.
func (d *Loop) reserveTarget(obs *observation, region *storagepb.RegionRecord, leaves uint64, repair *repairRequest) (uint64, error) {
	source := observed.LeaderNode(region)
	why := d.budget.Wait(source)
	if repair != nil {
		why = d.budget.WaitToRepair(source)
	}
	if why != "" && (repair == nil || obs.repairWaits) {
		return 0, errors.New(why)
	}
	// Choose a node even if the budget is used up. A repair blocks other copies only if a node can
	// take its replica.
	to, err := obs.chooseTarget(region, scheduler.Addition{
		Leaves: metasrv.NodeID(leaves), LastCopy: repair != nil && repair.copies <= 1,
		Busy: d.budget.Busy(func(node metasrv.NodeID) bool { // an avoided node may fail again
			status, err := d.Tracker.Node(obs.View, node, obs.Now)
			return err == nil && status.Unable != ""
		}),
	}, d.chosen)
	if repair != nil && (why != "" && err == nil || errors.Is(err, scheduler.ErrBusy)) {
		obs.repairWaits, d.budget.RepairWaits = true, true
		d.copyLimiter.noteWaitingRepair(obs.Now)
	}
	if err != nil {
		return 0, err
	}
	if why != "" {
		return 0, errors.New(why)
	}
	reserved, err := obs.reserved(region)
	d.chosen.Add(observed.Counts{to: {Replicas: 1, Reserved: reserved}})
	d.budget.Add(source, metasrv.NodeID(to), obs.size(region))
	d.copyLimiter.spend(obs.size(region))
	return to, err
}
