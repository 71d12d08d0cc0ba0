package procedure

import (
	"cmp"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// migrateRegionPlanner moves a replica to another node. It adds the new replica, transfers the
// leadership if the old replica leads, and removes the old replica.
type migrateRegionPlanner struct{ noopHooks }

func (migrateRegionPlanner) name() string { return "migrate region" }

func (migrateRegionPlanner) validate(spec *storagepb.ProcedureSpec) error {
	return cmp.Or(requireNonZero("region_id", spec.RegionId), requireNonZero("replica_id", spec.ReplicaId), requireNonZero("target_node_id", spec.TargetNodeId))
}

func (migrateRegionPlanner) firstStep() metasrvpb.ProcedureStep { return stepAdd }

func (m migrateRegionPlanner) plan(p planContext) Decision {
	if p.view.Shared {
		return p.planReassignment()
	}
	switch p.record.Step {
	case stepAdd:
		return p.addLearner()
	case stepCatchUp:
		if p.isLeader(p.source()) {
			return p.awaitCatchUp(p.advanceTo(stepDemote, nil))
		}
		return p.awaitCatchUp(p.advanceTo(stepRemove, nil))
	case stepDemote:
		return p.demoteSource(m.onIneligibleTarget)
	case stepAwaitDemotion:
		return p.awaitDemotion()
	case stepAwaitPromotion:
		return p.awaitPromotion(p.advanceTo(stepRemove, nil))
	case stepRemove:
		return m.planRemoval(p)
	}
	return p.rollBackUnknownStep()
}

// onIneligibleTarget goes back to step CATCH_UP if the new replica has fallen out of sync. It waits
// for a blocked one, which fetches a snapshot. Otherwise it falls back to awaitTargetNode.
func (migrateRegionPlanner) onIneligibleTarget(p planContext, reason string) Decision {
	if target := p.target(); target != nil && !p.view.Lost(target) && !target.InSync {
		return p.retry(stepCatchUp, "%s: it has left the in-sync set again", reason)
	}
	if target := p.target(); target != nil && !p.region.Demoting && p.view.Report(target).Blocked {
		return waitFor("the new replica to get a snapshot: %s", reason)
	}
	return p.awaitTargetNode(reason)
}

// planRemoval removes the source replica, provided that the new replica is still in sync.
func (migrateRegionPlanner) planRemoval(p planContext) Decision {
	switch source := p.source(); {
	case p.isLeader(source):
		return p.handOverTo(p.target())
	case source != nil && !p.target().GetInSync():
		return p.retry(stepCatchUp, "the new replica is no longer in sync")
	}
	return p.removeSource()
}

// undo removes the new replica. If the new replica has become region leader and the leadership
// can't be transferred back, undo removes the source replica instead.
func (migrateRegionPlanner) undo(p planContext) Decision {
	if p.view.Shared {
		return p.undo(nil)
	}
	if p.isLeader(p.target()) {
		return p.undo(p.source())
	}
	return p.undo(p.target())
}
