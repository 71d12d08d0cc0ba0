package procedure

import (
	"cmp"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// migrateRegion moves a replica to another node. It adds the new replica, transfers the leadership
// if the old replica leads, and removes the old replica.
type migrateRegion struct{ noEffects }

func (migrateRegion) name() string { return "migrate region" }

func (migrateRegion) validate(spec *storagepb.ProcedureSpec) error {
	return cmp.Or(required("region_id", spec.RegionId), required("replica_id", spec.ReplicaId), required("target_node_id", spec.TargetNodeId))
}

func (migrateRegion) firstStep() metasrvpb.ProcedureStep { return stepAdd }

func (m migrateRegion) plan(p planContext) Decision {
	switch p.r.Step {
	case stepAdd:
		return p.addLearner()
	case stepCatchUp:
		if p.leads(p.source()) {
			return p.awaitCatchUp(p.step(stepDemote, nil))
		}
		return p.awaitCatchUp(p.step(stepRemove, nil))
	case stepDemote:
		return p.demoteSource(m.targetCannotLead)
	case stepAwaitDemotion:
		return p.awaitDemotion()
	case stepAwaitPromotion:
		return p.awaitPromotion(p.step(stepRemove, nil))
	case stepRemove:
		return m.remove(p)
	}
	return p.unknownStep()
}

// targetCannotLead goes back to step CATCH_UP if the new replica has fallen out of sync. Otherwise
// it falls back to awaitTargetNode.
func (migrateRegion) targetCannotLead(p planContext, why string) Decision {
	if target := p.target(); target != nil && !p.v.Lost(target) && !target.InSync {
		return p.retry(stepCatchUp, "%s: it has left the in-sync set again", why)
	}
	return p.awaitTargetNode(why)
}

// remove removes the source replica, provided that the new replica is still in sync.
func (migrateRegion) remove(p planContext) Decision {
	switch source := p.source(); {
	case p.leads(source):
		return p.handOverTo(p.target())
	case source != nil && !p.target().GetInSync():
		return p.retry(stepCatchUp, "the new replica is no longer in sync")
	}
	return p.removeSource()
}

// undo removes the new replica. If the new replica is the region leader and can't hand the
// leadership back, undo removes the source replica instead.
func (migrateRegion) undo(p planContext) Decision {
	if p.leads(p.target()) {
		return p.undo(p.source())
	}
	return p.undo(p.target())
}
