package procedure

import (
	"cmp"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// transferLeader makes another in-sync replica the region leader.
type transferLeader struct{ noEffects }

func (transferLeader) name() string { return "transfer leader" }

func (transferLeader) validate(spec *storagepb.ProcedureSpec) error {
	return cmp.Or(requireNonZero("region_id", spec.RegionId), requireNonZero("target_node_id", spec.TargetNodeId))
}

func (transferLeader) firstStep() metasrvpb.ProcedureStep { return stepDemote }

func (transferLeader) plan(p planContext) Decision {
	switch p.record.Step {
	case stepDemote:
		return p.demote(planContext.awaitTargetNode)
	case stepAwaitDemotion:
		return p.awaitDemotion()
	case stepAwaitPromotion:
		return p.awaitPromotion(p.done())
	}
	return p.unknownStep()
}

func (transferLeader) undo(p planContext) Decision { return p.undo(nil) }
