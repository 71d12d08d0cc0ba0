package procedure

import (
	"fmt"
	"strconv"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxRetainedRegions limits the sources and the targets in the record of an ended repartition.
const maxRetainedRegions = 16

// repartitionPlanner splits, merges or truncates. PlanRepartition plans its steps.
type repartitionPlanner struct {
	noopHooks
	multiRegionPlanner
	label string
}

func (p repartitionPlanner) name() string { return p.label }

func (repartitionPlanner) firstStep() metasrvpb.ProcedureStep { return stepPrepare }

func (repartitionPlanner) validate(spec *storagepb.ProcedureSpec) error {
	return requireNonZero("source_region_ids", uint64(len(spec.GetRepartition().GetSourceRegionIds())))
}

// onEnd releases the replicas that are no longer needed. So no outcome leaves a seal behind.
func (repartitionPlanner) onEnd(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
	rep := r.Spec.Repartition
	_, err := e.Repartition(tx, rep, &storagepb.RepartitionChange{Action: storagepb.RepartitionAction_REPARTITION_ACTION_RELEASE})
	rep.SourceRegionIds = rep.SourceRegionIds[:min(len(rep.SourceRegionIds), maxRetainedRegions)]
	r.TargetRegionIds = r.TargetRegionIds[:min(len(r.TargetRegionIds), maxRetainedRegions)]
	return err
}

// applyRepartitionChange executes the route change of a step.
func (a *applier) applyRepartitionChange(tx state.Tx, r *storagepb.ProcedureRecord, change *storagepb.RepartitionChange) error {
	if r.Spec.Repartition == nil {
		return metasrv.InvalidArgument("repartition", "doesn't belong to procedure %d", r.Id)
	}
	targets, err := a.Repartition(tx, r.Spec.Repartition, change)
	r.TargetRegionIds = append(r.TargetRegionIds, targets...)
	return err
}

// describeRepartition returns what follows the name of the kind in Describe.
func describeRepartition(rep *storagepb.Repartition) string {
	switch ids := rep.SourceRegionIds; {
	case rep.Kind == storagepb.RepartitionKind_REPARTITION_KIND_TRUNCATE || len(ids) == 0:
		return strconv.FormatUint(rep.TableId, 10)
	case len(ids) == 1:
		return metasrv.RegionID(ids[0]).String()
	case len(ids) == 2:
		return fmt.Sprintf("%s and %s", metasrv.RegionID(ids[0]), metasrv.RegionID(ids[1]))
	default:
		return fmt.Sprintf("%s and the rest of its table", metasrv.RegionID(ids[0]))
	}
}
