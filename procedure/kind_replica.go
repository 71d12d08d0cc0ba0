package procedure

import (
	"cmp"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// addReplicaPlanner adds a replica to a region, and waits until the replica is in sync.
type addReplicaPlanner struct{ noopHooks }

func (addReplicaPlanner) name() string { return "add replica" }

func (addReplicaPlanner) validate(spec *storagepb.ProcedureSpec) error {
	return cmp.Or(requireNonZero("region_id", spec.RegionId), requireNonZero("target_node_id", spec.TargetNodeId))
}

func (addReplicaPlanner) firstStep() metasrvpb.ProcedureStep { return stepAdd }

func (addReplicaPlanner) plan(p planContext) Decision {
	switch p.record.Step {
	case stepAdd:
		return p.addLearner()
	case stepCatchUp:
		return p.awaitCatchUp(p.finishSuccessfully())
	}
	return p.rollBackUnknownStep()
}

// undo removes the new replica, unless failover has made it the region leader.
func (addReplicaPlanner) undo(p planContext) Decision {
	if p.isLeader(p.target()) {
		return p.undo(nil)
	}
	return p.undo(p.target())
}

// removeReplicaPlanner removes a replica. If the replica leads, it first transfers the leadership.
type removeReplicaPlanner struct{ noopHooks }

func (removeReplicaPlanner) name() string { return "remove replica" }

func (removeReplicaPlanner) validate(spec *storagepb.ProcedureSpec) error {
	return cmp.Or(requireNonZero("region_id", spec.RegionId), requireNonZero("replica_id", spec.ReplicaId))
}

func (removeReplicaPlanner) firstStep() metasrvpb.ProcedureStep { return stepRemove }

func (r removeReplicaPlanner) plan(p planContext) Decision {
	switch p.record.Step {
	case stepRemove:
		if p.isLeader(p.source()) {
			return r.handOver(p)
		}
		return p.removeSource()
	case stepDemote:
		return p.demoteSource(r.onIneligibleTarget)
	case stepAwaitDemotion:
		return p.awaitDemotion()
	case stepAwaitPromotion:
		return p.awaitPromotion(p.advanceTo(stepRemove, nil))
	}
	return p.rollBackUnknownStep()
}

// handOver chooses the next region leader, and begins the handover.
func (removeReplicaPlanner) handOver(p planContext) Decision {
	if p.whyCannotLead(p.target()) == "" {
		return p.handOverTo(p.target())
	}
	next, unheard := p.pickNextLeader()
	switch {
	case unheard != nil:
		return waitForHeartbeat(unheard)
	case next == nil:
		return p.rollBack("no other replica of the region can lead it: none is in sync on a live node")
	}
	return p.handOverTo(next)
}

// onIneligibleTarget retries the leader transfer with another replica, or rolls back if none is
// eligible.
func (removeReplicaPlanner) onIneligibleTarget(p planContext, reason string) Decision {
	next, unheard := p.pickNextLeader()
	switch {
	case unheard != nil:
		return waitForHeartbeat(unheard)
	case next == nil:
		return p.rollBack("%s", reason)
	}
	d := p.retry(stepDemote, "%s: replica %d will take over", reason, next.ReplicaId)
	d.Step.TargetReplicaId = next.ReplicaId
	return d
}

func (removeReplicaPlanner) undo(p planContext) Decision { return p.undo(nil) }
