package procedure

import (
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxAttempts is the number of retries after which a procedure rolls back.
const maxAttempts = 10

// View is an observation of the region that a procedure changes.
type View struct {
	// Region is the stored region record, or nil if the table is not PUBLIC.
	Region *storagepb.RegionRecord
	// Shared is true if the region is in a shared store.
	Shared bool
	// Now is the current leader time, a cluster clock that advances only while there is a metasrv
	// leader.
	Now state.LeaderTime
	// Node returns the status of the given node.
	Node func(metasrv.NodeID) Node
	// Report returns the replica's status from the latest heartbeat of its node.
	Report func(*storagepb.ReplicaRecord) Report
	// Lost reports whether the replica's node has come back with a different data folder. Gone
	// reports whether the loss is permanent, because the node can't return with the original
	// folder.
	Lost, Gone func(*storagepb.ReplicaRecord) bool
	// Serves reports whether the replica is actively serving as the region leader.
	Serves func(*storagepb.ReplicaRecord) bool
	// NeededForStop returns a node whose reserved stop relies on the replica, or 0. It may be nil.
	NeededForStop func(*storagepb.ReplicaRecord) uint64
	// Prefer picks the best next region leader from the eligible replicas.
	Prefer func(eligible []*storagepb.ReplicaRecord) *storagepb.ReplicaRecord
	// LeaseOver is true if the region leader's lease has expired and will not be renewed.
	LeaseOver bool
	// RaisesWatermark is true if the removal of a replica raises the low watermark of the region.
	RaisesWatermark bool
	// SharedWatermark returns the low watermark for a shared region's next owner. It may be nil.
	SharedWatermark func() succession.LogPosition
	// RecordsEpochStarts is true if an election may name the log of its replica.
	RecordsEpochStarts bool
	// Limits holds the step timeouts.
	Limits Limits
	// Preload is set for the migration of a shared region.
	Preload Preload
}

// Preload is the state of the load of a shared region by the target of its migration. It is zero if
// the owner may be demoted: the load is complete, or the migration needs none.
type Preload struct {
	// Waiting describes, for operators, what the load waits for.
	Waiting string
	// Failure explains why the target can't load the region.
	Failure string
}

// Node is the status of a datanode, as far as procedures need it.
type Node struct {
	Registered bool
	// Live is true if the node's heartbeats arrive on time. Down is true if they have been missing
	// for a long time. Both may be false.
	Live, Down bool
	// Unheard is true if the node's liveness is unknown, because a new metasrv leader has not
	// received a heartbeat from it yet.
	Unheard bool
	// Draining is true if the node is draining or drained, and so must not receive replicas.
	Draining    bool
	Incarnation metasrv.Incarnation
	// Fault explains why requests to the node fail although it is live, or is "".
	Fault string
}

// Report is a replica's status according to the latest heartbeat of its node.
type Report struct {
	// Reported is false if the node doesn't report the replica.
	Reported    bool
	Role        metasrvpb.ReplicaRole
	LeaderEpoch uint64
	ConfVersion uint64
	// LogEpoch and LogSequence are the end of the replica's log.
	LogEpoch, LogSequence uint64
	// Demoted is true if the replica led in LeaderEpoch and has stopped acknowledging writes.
	Demoted bool
	// Missing is true if the node is live but the replica is absent, incomplete or not yet open.
	Missing bool
	// BelowWatermark is true if the log ends before the low watermark of the region. Either the
	// report is from before the replica caught up, or its disk was rolled back.
	BelowWatermark bool
	// Unfit is true if the replica was recently elected region leader but failed to take over.
	Unfit bool
	// Fault explains why the replica can't serve although its node is live, or is "".
	Fault string
	// Blocked is true if the node's program can't apply the replica's log. Fault then says why.
	Blocked bool
	// Stuck explains why a new replica can't catch up or open. It is "" if the replica still may.
	Stuck string
}

// Limits holds the timeout of each step, or 0 for none. A procedure rolls back when a step times
// out.
type Limits struct {
	Add, CatchUp, Demote, AwaitDemotion, AwaitPromotion, Remove time.Duration
}

// DefaultLimits returns the default step timeouts for the given lease duration.
func DefaultLimits(lease time.Duration) Limits {
	return Limits{
		Add: time.Minute, CatchUp: 6 * time.Hour, Demote: time.Minute, AwaitDemotion: time.Minute + 2*lease,
		AwaitPromotion: time.Minute, Remove: time.Minute,
	}
}

// Of returns the timeout of the given step.
func (l Limits) Of(step metasrvpb.ProcedureStep) time.Duration {
	switch step {
	case stepAdd:
		return l.Add
	case stepCatchUp:
		return l.CatchUp
	case stepDemote:
		return l.Demote
	case stepAwaitDemotion:
		return l.AwaitDemotion
	case stepAwaitPromotion:
		return l.AwaitPromotion
	case stepRemove:
		return l.Remove
	}
	return 0
}

// FirstStep returns the initial step for procedures of the given kind.
func FirstStep(kind metasrvpb.ProcedureKind) metasrvpb.ProcedureStep {
	return plannerOf(kind).firstStep()
}

// Decision is the next action of a procedure.
type Decision struct {
	// Step is the command that advances the procedure. It is nil if the procedure must wait.
	Step *storagepb.StepProcedure
	// Waiting describes, for operators, what the procedure is waiting for.
	Waiting string
	// endsByItself is true if the wait has its own limit, so that the step doesn't time out.
	endsByItself bool
}

// IsAwaitingDemotion reports whether r is waiting for the region leader to step down. If so, the
// caller must stop renewing the leader's lease, and set View.LeaseOver once the lease has expired.
func IsAwaitingDemotion(r *storagepb.ProcedureRecord, region *storagepb.RegionRecord) bool {
	return region.GetDemoting() &&
		(r.Step == stepAwaitDemotion || r.Step == stepUndo)
}

// Plan returns the next step of a single-region procedure. It is a pure function of r and v. If
// failover has changed the region meanwhile, the procedure continues from the new configuration.
func Plan(r *storagepb.ProcedureRecord, v View) Decision {
	p := planContext{record: r, view: v, region: v.Region}
	if v.Region == nil {
		return p.finishWithState(metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED, "the table was dropped")
	}
	kind := plannerOf(r.Spec.GetKind())
	if r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK {
		return kind.undo(p)
	}
	d := kind.plan(p)
	if d.Step != nil && d.Step.Error != "" && r.Attempts >= maxAttempts && d.Step.State == r.State {
		return p.rollBack("given up after %d attempts: %s", r.Attempts, d.Step.Error)
	}
	limit := state.LeaderTime(r.StepTimeoutMs)
	if since := state.LeaderTime(r.StepSinceMs); d.Step == nil && !d.endsByItself && limit > 0 && v.Now > since+limit {
		return p.rollBack("given up after waiting %s for %s", time.Duration(r.StepTimeoutMs)*time.Millisecond, d.Waiting)
	}
	return d
}

// planContext is the input of a planner. Its methods implement the steps shared by several
// procedure kinds.
type planContext struct {
	record *storagepb.ProcedureRecord
	view   View
	region *storagepb.RegionRecord
}

func (p planContext) rollBackUnknownStep() Decision {
	return p.rollBack("step %s is unknown to this version of metasrv", p.record.Step)
}

// advanceTo returns a decision that advances to the given step and applies change, which may be
// nil.
func (p planContext) advanceTo(to metasrvpb.ProcedureStep, change *storagepb.RegionChange) Decision {
	if change != nil {
		change.RegionId, change.LeaderEpoch, change.ConfVersion = p.region.RegionId, p.region.LeaderEpoch, p.region.ConfVersion
	}
	return Decision{Step: &storagepb.StepProcedure{
		Id: p.record.Id, Version: p.record.Version, State: p.record.State, Step: to, Change: change,
		StepTimeoutMs: uint64(p.view.Limits.Of(to).Milliseconds()),
	}}
}

// retry returns a decision that resumes at the given step and records the formatted reason. It is
// used after an error or a concurrent region change.
func (p planContext) retry(to metasrvpb.ProcedureStep, format string, args ...any) Decision {
	d := p.advanceTo(to, nil)
	d.Step.Error = fmt.Sprintf(format, args...)
	return d
}

func (p planContext) rollBack(format string, args ...any) Decision {
	d := p.retry(stepUndo, format, args...)
	d.Step.State = metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK
	return d
}

func (p planContext) finishWithState(s metasrvpb.ProcedureState, reason string) Decision {
	return Decision{Step: &storagepb.StepProcedure{Id: p.record.Id, Version: p.record.Version, State: s, Step: p.record.Step, Error: reason}}
}

func (p planContext) finishSuccessfully() Decision {
	return p.finishWithState(metasrvpb.ProcedureState_PROCEDURE_STATE_DONE, "")
}

func waitFor(format string, args ...any) Decision {
	return Decision{Waiting: fmt.Sprintf(format, args...)}
}

// replica returns the region's replica with the given id, or nil.
func (p planContext) replica(id uint64) *storagepb.ReplicaRecord {
	i := slices.IndexFunc(p.region.Replicas, func(r *storagepb.ReplicaRecord) bool { return id != 0 && r.ReplicaId == id })
	if i < 0 {
		return nil
	}
	return p.region.Replicas[i]
}

func (p planContext) source() *storagepb.ReplicaRecord { return p.replica(p.record.Spec.ReplicaId) }
func (p planContext) target() *storagepb.ReplicaRecord { return p.replica(p.record.TargetReplicaId) }
func (p planContext) leader() *storagepb.ReplicaRecord { return p.replica(p.region.LeaderReplicaId) }

func (p planContext) isLeader(r *storagepb.ReplicaRecord) bool {
	return r != nil && r.ReplicaId == p.region.LeaderReplicaId
}

func (p planContext) node(r *storagepb.ReplicaRecord) Node {
	return p.view.Node(metasrv.NodeID(r.NodeId))
}

// awaitsHeartbeat reports whether r is in sync, but its node has not yet sent a heartbeat to the
// new metasrv leader.
func (p planContext) awaitsHeartbeat(r *storagepb.ReplicaRecord) bool {
	return r != nil && r.InSync && !p.view.Lost(r) && p.node(r).Unheard
}

func waitForHeartbeat(r *storagepb.ReplicaRecord) Decision {
	return waitFor("the new metasrv leader to hear from node %d", r.NodeId)
}

// whyCannotLead returns why r is not eligible as region leader, or "" if it is eligible.
func (p planContext) whyCannotLead(r *storagepb.ReplicaRecord) string {
	switch {
	case r == nil:
		return "the replica was removed meanwhile"
	case p.view.Lost(r):
		return fmt.Sprintf("replica %d is lost: node %d came back with other storage", r.ReplicaId, r.NodeId)
	case !r.InSync:
		return fmt.Sprintf("replica %d on node %d is not in sync", r.ReplicaId, r.NodeId)
	case !p.node(r).Live:
		return fmt.Sprintf("node %d sends no heartbeats", r.NodeId)
	case p.view.Report(r).Missing:
		return fmt.Sprintf("node %d doesn't have replica %d", r.NodeId, r.ReplicaId)
	case p.view.Report(r).Fault != "":
		return p.view.Report(r).Fault
	case p.view.Report(r).Unfit:
		return fmt.Sprintf("node %d was told to lead the region with replica %d a short time ago, but did not", r.NodeId, r.ReplicaId)
	}
	return ""
}

// hasLeaderStopped reports whether the region leader has stopped acknowledging writes.
func (p planContext) hasLeaderStopped() bool {
	if p.view.LeaseOver {
		return true
	}
	leader := p.leader()
	if leader == nil {
		return false
	}
	report := p.view.Report(leader)
	return report.Reported && report.Demoted && report.LeaderEpoch == p.region.LeaderEpoch
}

// IsCopyingReplica reports whether r is currently copying a replica to its target node.
func IsCopyingReplica(r *storagepb.ProcedureRecord) bool {
	return FirstStep(r.Spec.Kind) == stepAdd && (r.Step == stepAdd || r.Step == stepCatchUp)
}

// PlanAfterRejection returns the next action after a step was rejected with a possibly permanent
// error. The procedure retries the step, and rolls back after maxAttempts. Rollback steps are
// retried indefinitely.
func PlanAfterRejection(r *storagepb.ProcedureRecord, v View, refusal error) Decision {
	p := planContext{record: r, view: v, region: v.Region}
	if r.Step == stepPrepare || r.Step == stepCopy || r.Step == stepSeal {
		return p.rollBack("%v", refusal) // a sealed region must not wait for retries
	}
	if r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING && r.Attempts >= maxAttempts {
		return p.rollBack("given up after %d attempts: %v", r.Attempts, refusal)
	}
	return p.retry(r.Step, "%v", refusal)
}
