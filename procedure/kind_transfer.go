package procedure

import (
	"cmp"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// transferLeaderPlanner makes another in-sync replica the region leader.
type transferLeaderPlanner struct{ noopHooks }

func (transferLeaderPlanner) name() string { return "transfer leader" }

func (transferLeaderPlanner) validate(spec *storagepb.ProcedureSpec) error {
	return cmp.Or(requireNonZero("region_id", spec.RegionId), requireNonZero("target_node_id", spec.TargetNodeId))
}

func (transferLeaderPlanner) firstStep() metasrvpb.ProcedureStep { return stepDemote }

func (transferLeaderPlanner) plan(p planContext) Decision {
	switch p.record.Step {
	case stepDemote:
		return p.demote(planContext.awaitTargetNode)
	case stepAwaitDemotion:
		return p.awaitDemotion()
	case stepAwaitPromotion:
		return p.awaitPromotion(p.finishSuccessfully())
	}
	return p.rollBackUnknownStep()
}

func (transferLeaderPlanner) undo(p planContext) Decision { return p.undo(nil) }
