package procedure

import (
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxAttempts is how often a procedure retries before it rolls back.
const maxAttempts = 10

// View is an observation of the region that a procedure changes.
type View struct {
	// Region is the region in the state. It is nil if the table is not PUBLIC any more.
	Region *storagepb.RegionRecord
	// Now is the current leader time.
	Now state.LeaderTime
	// Node returns the data about a node.
	Node func(metasrv.NodeID) Node
	// Report returns the latest report of a node about a replica of the region.
	Report func(*storagepb.ReplicaRecord) Report
	// Lost reports whether a replica is on other storage than its node has now. Gone reports
	// whether the node can't come back with that storage either.
	Lost, Gone func(*storagepb.ReplicaRecord) bool
	// Serves reports whether a replica serves the region as its leader.
	Serves func(*storagepb.ReplicaRecord) bool
	// Prefer returns the best next leader of the region among eligible replicas.
	Prefer func(able []*storagepb.ReplicaRecord) *storagepb.ReplicaRecord
	// LeaseOver is true if the region leader gets no more leases, and its last lease has expired.
	LeaseOver bool
	// Limits has the time limits of the steps.
	Limits Limits
}

// Node has the data about a node that procedures need.
type Node struct {
	Registered bool
	// Live is true if the node sends heartbeats. Down is true if it has been silent for long. Both
	// may be false.
	Live, Down bool
	// Unheard is true if a new metasrv leader has not heard from the node yet, and can't tell
	// whether it is live.
	Unheard bool
	// Draining is true if the node gets no replicas, because it is being drained or was drained.
	Draining    bool
	Incarnation metasrv.Incarnation
}

// Report is the latest report of a node about a replica.
type Report struct {
	// Reported is false if the node doesn't report the replica.
	Reported    bool
	Role        metasrvpb.ReplicaRole
	LeaderEpoch uint64
	// Demoted is true if the replica led in LeaderEpoch and has stopped acknowledging writes.
	Demoted bool
	// Missing is true if the node is live, but lacks the replica or some of its rows, or has not
	// opened the replica yet.
	Missing bool
	// Unfit is true if the replica was recently elected, but could not lead.
	Unfit bool
	// Stuck is the reason why the new replica of a procedure can't get in sync, or "" if it still
	// may.
	Stuck string
}

// Limits has the timeout of each step. 0 means none. After a timeout, the procedure rolls back.
type Limits struct {
	Add, CatchUp, Demote, AwaitDemotion, AwaitPromotion, Remove time.Duration
}

// DefaultLimits returns the limits for a cluster with leases of this length.
func DefaultLimits(lease time.Duration) Limits {
	return Limits{
		Add: time.Minute, CatchUp: 6 * time.Hour, Demote: time.Minute, AwaitDemotion: time.Minute + 2*lease,
		AwaitPromotion: time.Minute, Remove: time.Minute,
	}
}

// Of returns the time limit of a step.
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

// FirstStep returns the first step of a kind of procedure.
func FirstStep(kind metasrvpb.ProcedureKind) metasrvpb.ProcedureStep {
	return plannerOf(kind).firstStep()
}

// Decision is the next action of a procedure.
type Decision struct {
	// Step is the command that advances the procedure. It is nil if the procedure must wait.
	Step *storagepb.StepProcedure
	// Waiting tells operators what the procedure waits for.
	Waiting string
}

// HandsOver reports whether a procedure waits for the region leader to stop. The caller must then
// stop renewing the leader's lease, and set View.LeaseOver when the lease has expired.
func HandsOver(r *storagepb.ProcedureRecord, region *storagepb.RegionRecord) bool {
	return region.GetDemoting() &&
		(r.Step == stepAwaitDemotion || r.Step == stepUndo)
}

// Plan returns the next step of a procedure that changes a single region. It depends only on the
// record and the view. Failover may change the region at any time. The procedure then continues
// from the new configuration.
func Plan(r *storagepb.ProcedureRecord, v View) Decision {
	p := planContext{r: r, v: v, region: v.Region}
	if v.Region == nil {
		return p.end(metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED, "the table was dropped")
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
	if since := state.LeaderTime(r.StepSinceMs); d.Step == nil && limit > 0 && v.Now > since+limit {
		return p.rollBack("given up after waiting %s for %s", time.Duration(r.StepTimeoutMs)*time.Millisecond, d.Waiting)
	}
	return d
}

// planContext is the input of a planner. Its methods are the steps that several kinds share.
type planContext struct {
	r      *storagepb.ProcedureRecord
	v      View
	region *storagepb.RegionRecord
}

func (p planContext) unknownStep() Decision {
	return p.rollBack("step %s is unknown to this version of metasrv", p.r.Step)
}

// step returns a decision to continue with another step. change is nil if the region doesn't
// change.
func (p planContext) step(to metasrvpb.ProcedureStep, change *storagepb.RegionChange) Decision {
	if change != nil {
		change.RegionId, change.LeaderEpoch, change.ConfVersion = p.region.RegionId, p.region.LeaderEpoch, p.region.ConfVersion
	}
	return Decision{Step: &storagepb.StepProcedure{
		Id: p.r.Id, Version: p.r.Version, State: p.r.State, Step: to, Change: change,
		StepTimeoutMs: uint64(p.v.Limits.Of(to).Milliseconds()),
	}}
}

// retry returns a decision to continue with another step after an error, or after another change of
// the region. It records the reason.
func (p planContext) retry(to metasrvpb.ProcedureStep, format string, args ...any) Decision {
	d := p.step(to, nil)
	d.Step.Error = fmt.Sprintf(format, args...)
	return d
}

func (p planContext) rollBack(format string, args ...any) Decision {
	d := p.retry(stepUndo, format, args...)
	d.Step.State = metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK
	return d
}

func (p planContext) end(s metasrvpb.ProcedureState, why string) Decision {
	return Decision{Step: &storagepb.StepProcedure{Id: p.r.Id, Version: p.r.Version, State: s, Step: p.r.Step, Error: why}}
}

func (p planContext) done() Decision { return p.end(metasrvpb.ProcedureState_PROCEDURE_STATE_DONE, "") }

func waitFor(format string, args ...any) Decision {
	return Decision{Waiting: fmt.Sprintf(format, args...)}
}

// replica returns the replica of the region with an id, or nil.
func (p planContext) replica(id uint64) *storagepb.ReplicaRecord {
	i := slices.IndexFunc(p.region.Replicas, func(r *storagepb.ReplicaRecord) bool { return id != 0 && r.ReplicaId == id })
	if i < 0 {
		return nil
	}
	return p.region.Replicas[i]
}

func (p planContext) source() *storagepb.ReplicaRecord { return p.replica(p.r.Spec.ReplicaId) }
func (p planContext) target() *storagepb.ReplicaRecord { return p.replica(p.r.TargetReplicaId) }
func (p planContext) leader() *storagepb.ReplicaRecord { return p.replica(p.region.LeaderReplicaId) }

func (p planContext) leads(r *storagepb.ReplicaRecord) bool {
	return r != nil && r.ReplicaId == p.region.LeaderReplicaId
}

func (p planContext) node(r *storagepb.ReplicaRecord) Node { return p.v.Node(metasrv.NodeID(r.NodeId)) }

// awaitsHeartbeat reports whether a replica may be able to lead, but a new metasrv leader has not
// heard from its node yet.
func (p planContext) awaitsHeartbeat(r *storagepb.ReplicaRecord) bool {
	return r != nil && r.InSync && !p.v.Lost(r) && p.node(r).Unheard
}

func waitForHeartbeat(r *storagepb.ReplicaRecord) Decision {
	return waitFor("the new metasrv leader to hear from node %d", r.NodeId)
}

// whyCannotLead returns the reason why a replica can't lead the region now, or "" if it can.
func (p planContext) whyCannotLead(r *storagepb.ReplicaRecord) string {
	switch {
	case r == nil:
		return "the replica was removed meanwhile"
	case p.v.Lost(r):
		return fmt.Sprintf("replica %d is lost: node %d came back with other storage", r.ReplicaId, r.NodeId)
	case !r.InSync:
		return fmt.Sprintf("replica %d on node %d is not in sync", r.ReplicaId, r.NodeId)
	case !p.node(r).Live:
		return fmt.Sprintf("node %d sends no heartbeats", r.NodeId)
	case p.v.Report(r).Missing:
		return fmt.Sprintf("node %d doesn't have replica %d", r.NodeId, r.ReplicaId)
	case p.v.Report(r).Unfit:
		return fmt.Sprintf("node %d was told to lead the region with replica %d a short time ago, but did not", r.NodeId, r.ReplicaId)
	}
	return ""
}

// leaderStopped reports whether the region leader has stopped acknowledging writes.
func (p planContext) leaderStopped() bool {
	if p.v.LeaseOver {
		return true
	}
	leader := p.leader()
	if leader == nil {
		return false
	}
	report := p.v.Report(leader)
	return report.Reported && report.Demoted && report.LeaderEpoch == p.region.LeaderEpoch
}

// Copies reports whether a procedure is creating a new replica on its target node now.
func Copies(r *storagepb.ProcedureRecord) bool {
	return FirstStep(r.Spec.Kind) == stepAdd && (r.Step == stepAdd || r.Step == stepCatchUp)
}

// Refused returns the decision after a step was refused for a reason that may last. The procedure
// retries the step, and rolls back after maxAttempts. A rollback is retried without a limit.
func Refused(r *storagepb.ProcedureRecord, v View, refusal error) Decision {
	p := planContext{r: r, v: v, region: v.Region}
	if r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING && r.Attempts >= maxAttempts {
		return p.rollBack("given up after %d attempts: %v", r.Attempts, refusal)
	}
	return p.retry(r.Step, "%v", refusal)
}
