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

// repairsFirst is how long only repairs begin after a repair had to wait for the budget.
const repairsFirst = 3 * RepairPeriod

// copier has what the rounds of the loop share with the decisions that begin copies.
type copier struct {
	// turn is held from counting the copies until the new ones are in the state.
	turn chan struct{}

	mu        sync.Mutex // guards the fields below
	bandwidth copies.Bandwidth
	// repairWaited is when a repair last had to wait for the budget.
	repairWaited time.Time
}

// enter waits for the turn. The caller must call leave.
func (c *copier) enter(ctx context.Context) (leave func(), err error) {
	select {
	case c.turn <- struct{}{}:
		return func() { <-c.turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *copier) repairWaits(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Sub(c.repairWaited) < repairsFirst
}

func (c *copier) noteWaitingRepair(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.repairWaited = now
}

func (c *copier) spend(bytes uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bandwidth.Spend(bytes)
}

// Budget returns the budget of copies, with the copies of the running procedures. A copy doesn't
// count while its region has no leader or its target is down, because no data flows then. In
// maintenance mode, a stopped procedure counts only while its new replica catches up.
func (d *Loop) Budget(seen *observed.Cluster, running []*storagepb.ProcedureRecord) (*copies.Budget, error) {
	settings, err := seen.Scheduling()
	if err != nil {
		return nil, err
	}
	stopped, _, err := control.Halted(seen.View)
	if err != nil {
		return nil, err
	}
	d.copier.mu.Lock()
	b := copies.New(settings.SchedulerSettings, &d.copier.bandwidth, time.Now())
	d.copier.mu.Unlock()
	b.RepairWaits = d.copier.repairWaits(seen.Now)
	for _, r := range running {
		target := metasrv.NodeID(r.Spec.TargetNodeId)
		if !procedure.Copies(r) || seen.LacksSource(r) || seen.Node(target).Down {
			continue
		}
		region, err := seen.Region(metasrv.RegionID(r.Spec.RegionId))
		if err != nil {
			return nil, err
		}
		replica := observed.ReplicaOn(region, r.Spec.TargetNodeId)
		if stopped.Kind != "" && !mayGoOn(r) && (replica == nil || replica.InSync) {
			continue
		}
		b.Add(observed.LeaderNode(region), target, 0)
	}
	return b, nil
}

// repairing says that a replica is needed for a repair.
type repairing struct {
	// copies is the number of complete replicas that the region still has.
	copies int
}

// choose returns the node for one more replica of a region, if the budget allows the copy. leaves
// is the node of the replica that will be replaced, or 0. repair is nil for other copies than
// repairs. Later choices in this round take this choice into account.
func (d *Loop) choose(seen *observation, region *storagepb.RegionRecord, leaves uint64, repair *repairing) (uint64, error) {
	source := observed.LeaderNode(region)
	why := d.budget.Wait(source)
	if repair != nil {
		why = d.budget.WaitToRepair(source)
	}
	if why != "" && (repair == nil || seen.repairWaits) {
		return 0, errors.New(why)
	}
	// A repair for which there is no node must not hold up other copies. So it is planned even if
	// the budget is used up.
	to, err := seen.choose(region, scheduler.Addition{
		Leaves: metasrv.NodeID(leaves), LastCopy: repair != nil && repair.copies <= 1,
		Busy: d.budget.Busy(func(node metasrv.NodeID) bool { // an avoided node may fail again
			status, err := d.Tracker.Node(seen.View, node, seen.Now)
			return err == nil && status.Unable != ""
		}),
	}, d.chosen)
	if repair != nil && (why != "" && err == nil || errors.Is(err, scheduler.ErrBusy)) {
		seen.repairWaits, d.budget.RepairWaits = true, true
		d.copier.noteWaitingRepair(seen.Now)
	}
	if err != nil {
		return 0, err
	}
	if why != "" {
		return 0, errors.New(why)
	}
	reserved, err := seen.reserved(region)
	d.chosen.Add(observed.Counts{to: {Replicas: 1, Reserved: reserved}})
	d.budget.Add(source, metasrv.NodeID(to), seen.size(region))
	d.copier.spend(seen.size(region))
	return to, err
}
