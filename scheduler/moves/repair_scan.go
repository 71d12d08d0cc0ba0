package moves

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/internal/repair"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// maxScanSlice is how long a scan may hold up the steps of procedures. It then continues in a
	// later round.
	maxScanSlice = 25 * time.Millisecond
	// maxScanPause bounds the pause after a slow scan, because scans keep timers alive.
	maxScanPause = time.Minute
)

// repairScan is the state of the periodic search for missing replicas.
type repairScan struct {
	nextAt time.Time
	// partial is the running scan, or nil. haltKind is the control.Halt that the last one saw.
	partial  *scanResult
	haltKind string
	// silentNodes has the failed datanodes with leases of regions. liveNodes counts the others.
	silentNodes map[metasrv.NodeID]silentNode
	liveNodes   int
	estimator   repair.Estimator
	// progress is the result of the last scan, or nil if no replica was missing.
	progress atomic.Pointer[metasrvpb.RepairProgress]
}

// scanResult collects the defects of all regions.
type scanResult struct {
	// cursor is the last scanned table, and cost the time spent since began.
	cursor metasrv.TableID
	began  time.Time
	cost   time.Duration
	// all has the regions with defects, and due those whose next repair can start.
	all, due []repair.Task
	// firstDueIn is the shortest defect.dueIn.
	firstDueIn time.Duration
	// overdueNodes has the nodes of the replicas whose repair is due.
	overdueNodes map[metasrv.NodeID]bool
	// noTarget is why some region finds no target, or nil.
	noTarget error
}

// RepairProgress describes the missing replicas, or returns nil if none is to be rebuilt. The
// caller must not modify the result.
func (d *Loop) RepairProgress() *metasrvpb.RepairProgress {
	if d.repairDelay() == 0 {
		return nil
	}
	return d.repairScan.progress.Load()
}

// scanForRepairs continues the scan. At its end, it fills the repair queue and publishes the
// progress.
func (d *Loop) scanForRepairs(obs *clusterSnapshot, halt control.Halt) error {
	scan, q := &d.repairScan, &d.repairQueue
	found := cmp.Or(scan.partial, &scanResult{began: obs.Now, firstDueIn: math.MaxInt64, overdueNodes: map[metasrv.NodeID]bool{}})
	done, err := d.scanSlice(obs, found)
	if !done {
		scan.partial, scan.nextAt, q.nextPlanAt = found, obs.Now, obs.Now
		return err
	}
	scan.partial, scan.nextAt = nil, obs.Now.Add(min(max(RepairPeriod, rescanPauseFactor*found.cost), maxScanPause))
	d.catchUps.prune(found.began)
	d.damages.Prune(obs.Now)
	if halt.Kind == "" {
		if halt, err = d.massFailureHalt(obs, found.overdueNodes); err != nil {
			return err
		}
	}
	if halt.Kind != "" {
		found.due = nil
	}
	repair.Sort(found.due)
	q.bottlenecks = repair.Bottlenecks(found.due, scan.liveNodes)
	found.noTarget = cmp.Or(q.refill(found.due), found.noTarget)
	return d.publishProgress(obs, found, halt)
}

// scanSlice adds the next tables to found. It decodes only those that may be unhealthy.
func (d *Loop) scanSlice(obs *clusterSnapshot, found *scanResult) (done bool, err error) {
	index, err := d.Placed.Index(obs.ctx)
	if err != nil {
		return false, err
	}
	// The scan only nominates regions, so cached node states are good enough.
	scanned := &clusterSnapshot{Cluster: obs.With(index.View), loop: d, ctx: obs.ctx, unclean: map[metasrv.TableID]bool{}}
	scanned.CacheNodes()
	routes, route, began := index.PossiblyUnhealthyRoutes(scanned.Cluster, found.cursor), &storagepb.RouteRecord{}, time.Now()
	defer func() { found.cost += time.Since(began) }()
	for stored, err := range routes {
		if err := cmp.Or(err, stored.Decode(route)); err != nil {
			return false, err
		}
		for _, region := range route.Regions {
			d.scanRegion(scanned, route, region, found)
		}
		if found.cursor = stored.Table; time.Since(began) > maxScanSlice {
			return false, nil
		}
	}
	return true, nil
}

// scanRegion adds the defects of region to found.
func (d *Loop) scanRegion(obs *clusterSnapshot, route *storagepb.RouteRecord, region *storagepb.RegionRecord, found *scanResult) {
	defects := d.findDefects(obs, route, region)
	if len(defects) == 0 {
		return
	}
	task := repair.Task{
		Region: metasrv.RegionID(region.RegionId), Source: observed.LeaderNode(region), Copies: obs.countCopies(region),
		Missing: len(defects), Bytes: uint64(len(defects)) * regionBytes(obs.Cluster, region),
	}
	for i, r := range region.Replicas { // the replacements come last
		if r.Learner || route.Replicas > 0 && i >= int(route.Replicas) {
			task.Bytes -= min(task.Bytes, obs.demandOf(region, r).bytes)
		}
	}
	for _, f := range defects {
		if f.dueIn == 0 {
			found.overdueNodes[metasrv.NodeID(f.replica.GetNodeId())] = true
		}
	}
	first := slices.MinFunc(defects, func(a, b defect) int { return cmp.Compare(a.dueIn, b.dueIn) })
	found.all, found.firstDueIn = append(found.all, task), min(found.firstDueIn, first.dueIn)
	switch {
	case procedure.OfRegion(obs.View, task.Region) != 0:
	case first.dueIn == 0:
		found.due = append(found.due, task)
	case first.damaged: // it needs no other node
	case found.noTarget == nil && bits.OnesCount(uint(len(found.all))) == 1: // a sample warns before the repair is due
		request := scheduler.AddReplicaRequest{Leaves: metasrv.NodeID(first.replica.GetNodeId())}
		if _, err := d.newRepairRequest(obs, route, region).chooseTarget(obs, region, request); isLackOfNodes(err) {
			found.noTarget = fmt.Errorf("region %s: %w", task.Region, err)
		}
	}
}

// refill replaces the tasks, and returns why the first blocked one is blocked, or nil.
func (q *repairQueue) refill(tasks []repair.Task) (noTarget error) {
	blocked := map[metasrv.RegionID]blockedRepair{}
	for _, t := range tasks {
		if b, is := q.blocked[t.Region]; is {
			if blocked[t.Region] = b; noTarget == nil {
				noTarget = fmt.Errorf("region %s: %w", t.Region, b.reason)
			}
		}
	}
	q.tasks, q.blocked = tasks, blocked
	return noTarget
}

func (d *Loop) publishProgress(obs *clusterSnapshot, found *scanResult, halt control.Halt) error {
	scan, running := &d.repairScan, d.repairQueue.running
	settings, err := obs.SchedulerSettings()
	if err != nil {
		return err
	}
	duration, measured := scan.estimator.Estimate(found.all, scan.liveNodes, settings.SchedulerSettings, running > 0, obs.Now)
	if len(found.all) == 0 {
		scan.progress.Store(nil)
		return nil
	}
	p := &metasrvpb.RepairProgress{
		Running: uint64(running), BeginsInMs: uint64(found.firstDueIn.Milliseconds()), DurationMs: uint64(duration.Milliseconds()),
		Obstacle: halt.Cause, ObstacleCommand: halt.Command,
	}
	for _, t := range found.all {
		p.Replicas, p.Bytes = p.Replicas+uint64(t.Missing), p.Bytes+t.Bytes
	}
	if !measured {
		p.AssumedBytesPerSecond = repair.AssumedBytesPerSecond
	}
	if halt.Kind == "" && found.noTarget != nil {
		p.Obstacle = found.noTarget.Error()
	}
	scan.progress.Store(p)
	return nil
}
