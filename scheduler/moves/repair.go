package moves

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/internal/repair"
)

const (
	// RepairPeriod is the shortest interval between scans for missing replicas.
	RepairPeriod = time.Second
	// maxRepairs leaves room for the procedures of operators. Otherwise only the copy budget limits
	// repairs.
	maxRepairs = procedure.MaxRunning * 9 / 10
	// maxRepairPlanningTime limits the search for targets in one round.
	maxRepairPlanningTime = 100 * time.Millisecond
	// maxBusyAttempts is the number of regions of one source that may find their targets busy in
	// one round.
	maxBusyAttempts = 4
	// Each region without a target delays the retries of all of them by blockedRetryFactor times
	// the cost of an attempt. So retries take at most half of the planning time.
	blockedRetryFactor = 2 * RepairPeriod / maxRepairPlanningTime
)

// repairQueue has the regions whose repair is due, the most endangered first.
type repairQueue struct {
	tasks []repair.Task
	// bottlenecks is the result of repair.Bottlenecks.
	bottlenecks []metasrv.NodeID
	// reservedSources are no targets while startRepairs runs, because more urgent tasks wait for
	// them.
	reservedSources []metasrv.NodeID
	// blocked has the regions that no datanode could take. attemptCost is the mean time to find
	// that.
	attemptCost time.Duration
	blocked     map[metasrv.RegionID]blockedRepair
	// nextPlanAt is when tasks are tried again, unless a repair ends before.
	nextPlanAt time.Time
	// running is the number of repairs that were running in the latest round.
	running int
}

type blockedRepair struct {
	reason  error
	retryAt time.Time
}

// repairDelay returns how long a datanode may be silent before its replicas are rebuilt on other
// nodes. 0 means that repairs are off.
func (d *Loop) repairDelay() time.Duration { return d.Settings().RepairAfter }

// planRepairs returns the commands that start the next procedures to rebuild missing replicas.
func (d *Loop) planRepairs(obs *clusterSnapshot, records []*storagepb.ProcedureRecord, halt control.Halt) ([]proposal, error) {
	q, running := &d.repairQueue, 0
	for _, r := range records {
		if r.Spec.Automatic && r.Spec.DecisionId == 0 && !obs.LacksCopySource(r) {
			running++
		}
	}
	freed := running < q.running // a finished repair frees copy budget
	q.running = running
	if d.repairDelay() == 0 || obs.Now.Before(q.nextPlanAt) && (!freed || len(q.tasks) == 0) {
		return nil, nil
	}
	q.nextPlanAt = obs.Now.Add(RepairPeriod)
	if err := d.findSilentNodes(obs); err != nil {
		return nil, err
	}
	if !obs.Now.Before(d.repairScan.nextAt) || halt.Kind != d.repairScan.haltKind {
		d.repairScan.haltKind = halt.Kind
		if err := d.scanForRepairs(obs, halt); err != nil {
			return nil, err
		}
	}
	if halt.Kind != "" {
		return nil, nil
	}
	return d.startRepairs(obs, maxRepairs-len(records))
}

// startRepairs takes at most limit regions from the queue, and returns their repairs.
func (d *Loop) startRepairs(obs *clusterSnapshot, limit int) (work []proposal, err error) {
	q, began := &d.repairQueue, time.Now()
	// Less urgent tasks must not take the budget of a source with a throttled task.
	throttled, copies := map[metasrv.NodeID]int{}, 0
	defer func() { q.reservedSources = nil }()
	q.tasks = slices.DeleteFunc(q.tasks, func(t repair.Task) bool {
		if t.Copies > copies {
			copies, q.reservedSources = t.Copies, slices.Collect(maps.Keys(throttled))
			for _, source := range q.reservedSources {
				throttled[source] = maxBusyAttempts
			}
		}
		if err != nil || len(work) >= limit || throttled[t.Source] >= maxBusyAttempts || obs.Now.Before(q.blocked[t.Region].retryAt) {
			return false
		}
		attemptAt := time.Now()
		if attemptAt.Sub(began) > maxRepairPlanningTime {
			return false
		}
		delete(q.blocked, t.Region)
		command, failed := d.planRegionRepair(obs, t.Region)
		switch {
		case errors.Is(failed, scheduler.ErrBusy), errors.Is(failed, metasrv.ErrNodesNotHeard):
			throttled[t.Source]++
		case isLackOfNodes(failed):
			q.attemptCost += (time.Since(attemptAt) - q.attemptCost) / 16
			q.blocked[t.Region] = blockedRepair{failed, obs.Now.Add(RepairPeriod + time.Duration(len(q.blocked))*blockedRetryFactor*q.attemptCost)}
		case failed != nil:
			err = failed
		case command != nil:
			record := &storagepb.ProcedureRecord{Spec: command.Spec}
			work = append(work, proposal{record: record, kind: storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command: command})
		}
		return failed == nil
	})
	return work, err
}

// planRegionRepair returns the command that starts the next repair of a region, or nil if none is
// due any more.
func (d *Loop) planRegionRepair(obs *clusterSnapshot, id metasrv.RegionID) (*storagepb.CreateProcedure, error) {
	route, err := obs.Route(id.Table())
	region := router.FindRegion(route, id)
	if region == nil || procedure.OfRegion(obs.View, id) != 0 {
		return nil, err
	}
	for _, f := range d.findDefects(obs, route, region) {
		if f.dueIn > 0 {
			continue
		}
		var spec *storagepb.ProcedureSpec
		if spec, err = d.repairSpec(obs, route, region, f); err == nil {
			return obs.commandForSpec(spec, 0)
		}
	}
	return nil, err
}

// repairSpec returns the procedure that fixes f, and charges its copy to this round's budget.
func (d *Loop) repairSpec(obs *clusterSnapshot, route *storagepb.RouteRecord, region *storagepb.RegionRecord, f defect) (*storagepb.ProcedureSpec, error) {
	spec := &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_REPLICA, Automatic: true, Reason: f.reason,
		RegionId: region.RegionId, NodeId: f.replica.GetNodeId(), ReplicaId: f.replica.GetReplicaId(),
	}
	if f.gone {
		return spec, nil
	}
	to, err := d.reserveTargetNode(obs, region, spec.NodeId, d.newRepairRequest(obs, route, region))
	switch {
	case f.damaged && isLackOfNodes(err): // no other node can take it, but new files may work
	case err != nil:
		return nil, err
	case f.replica == nil:
		spec.Kind, spec.TargetNodeId = metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA, to
	default:
		spec.Kind, spec.TargetNodeId = metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION, to
	}
	return spec, nil
}

// newRepairRequest describes how endangered region is. Replicas on nodes that have been down for
// less than the repair delay still count as healthy.
func (d *Loop) newRepairRequest(obs *clusterSnapshot, route *storagepb.RouteRecord, region *storagepb.RegionRecord) *repairRequest {
	request := &repairRequest{urgent: obs.isUrgent(route, region)}
	for _, r := range region.Replicas {
		if n, silent := d.repairScan.silentNodes[metasrv.NodeID(r.NodeId)]; (!silent || n.dueIn > 0) && !obs.HasStorageChanged(r) && r.CountsAsInSync() {
			request.healthyReplicas++
		}
	}
	return request
}

// runsInMaintenance reports whether procedure r continues in maintenance mode. Procedures started
// by an operator always continue. Automatic procedures continue only once their leader transfer has
// begun, because pausing it would leave the region without a leader.
func runsInMaintenance(r *storagepb.ProcedureRecord) bool {
	switch r.Step {
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_ADD, metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP, metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE,
		metasrvpb.ProcedureStep_PROCEDURE_STEP_PREPARE, metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY:
		return !r.Spec.Automatic
	}
	return true
}
