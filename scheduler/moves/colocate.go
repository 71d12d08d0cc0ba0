package moves

import (
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// maxColocations limits the concurrent migrations of one merge.
const maxColocations = 8

// isColocating reports whether r is a merge that is bringing its regions onto the same nodes.
func isColocating(r *storagepb.ProcedureRecord) bool {
	return r.Spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_MERGE_REGIONS && r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_PREPARE
}

// colocate returns the next migrations of the merge r, and notes in v what the merge waits for. Of
// n sources, number i merges with number i + n/2.
func (d *Loop) colocate(obs *clusterSnapshot, r *storagepb.ProcedureRecord, v *procedure.RepartitionView, running []*storagepb.ProcedureRecord) (work []proposal, err error) {
	moving := map[uint64]bool{}
	for _, part := range running {
		if part.Spec.ParentId == r.Id {
			moving[part.Spec.RegionId] = true
		}
	}
	if len(moving) > 0 || countApart(v.Regions) > 0 {
		v.Unprepared = "the regions to be on the same nodes"
	}
	waits := ""
	for i, half := 0, len(v.Regions)/2; i < half && len(moving)+len(work) < maxColocations; i++ {
		a, b := v.Regions[i].Region, v.Regions[i+half].Region
		if moving[a.RegionId] || moving[b.RegionId] || len(replicasApart(a, b))+len(replicasApart(b, a)) == 0 {
			continue
		}
		region, spec, refusal := obs.colocationSpec(a, b)
		if refusal != nil {
			v.Obstacle = fmt.Sprintf("regions %s and %s can't be brought onto the same nodes: %v", metasrv.RegionID(a.RegionId), metasrv.RegionID(b.RegionId), refusal)
			break
		}
		if waits = d.budget.WaitReason(observed.LeaderNode(region), metasrv.NodeID(spec.TargetNodeId)); waits != "" {
			break
		}
		d.chargeCopy(obs, region, metasrv.NodeID(spec.TargetNodeId))
		spec.ParentId, spec.Reason = r.Id, procedure.Describe(r.Spec)
		command, err := obs.commandForSpec(spec, 0)
		if err != nil {
			return nil, err
		}
		work = append(work, proposal{record: r, kind: storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command: command})
	}
	d.setWaitReason(r.Id, waits)
	if len(work) > 0 && v.Obstacle == "" {
		v.Obstacle, err = failedMigration(obs.View, r)
	}
	return work, err
}

// cancelMigrations returns the commands that cancel the parts of a failed merge. A part may wait
// for a dead node for hours, and the merge would keep its locks that long.
func cancelMigrations(r *storagepb.ProcedureRecord, running []*storagepb.ProcedureRecord) (work []proposal) {
	for _, part := range running {
		if part.Spec.ParentId == r.Id && !isRollingBack(part) && procedure.CanCancel(part) {
			cancel := &storagepb.CancelProcedure{Id: part.Id, Reason: r.Error, WallTimeMs: time.Now().UnixMilli()}
			work = append(work, proposal{record: r, kind: storagepb.CommandKind_COMMAND_KIND_CANCEL_PROCEDURE, command: cancel})
		}
	}
	return work
}

// failedMigration describes a part of r that has not succeeded, or returns "". A merge has no other
// node to try.
func failedMigration(v state.View, r *storagepb.ProcedureRecord) (string, error) {
	for part, err := range procedure.Ended(v) {
		if err != nil {
			return "", err
		}
		if part.Spec.ParentId == r.Id && part.State != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
			return fmt.Sprintf("%s: %s", procedure.Describe(part.Spec), part.Error), nil
		}
	}
	return "", nil
}

// colocationSpec returns a migration that gives a and b another node in common. The smaller region
// moves, unless the nodes of the larger one can't take it.
func (s *clusterSnapshot) colocationSpec(a, b *storagepb.RegionRecord) (*storagepb.RegionRecord, *storagepb.ProcedureSpec, error) {
	if len(a.Replicas) != len(b.Replicas) {
		return nil, nil, fmt.Errorf("they have %d and %d replicas", len(a.Replicas), len(b.Replicas))
	}
	if regionBytes(s.Cluster, a) < regionBytes(s.Cluster, b) {
		a, b = b, a
	}
	if spec, err := s.moveTowards(b, a); err == nil {
		return b, spec, nil
	}
	spec, err := s.moveTowards(a, b)
	return a, spec, err
}

// moveTowards returns a migration of region to a node of other. It prefers one that violates no
// constraint, so that the region stays spread over its zones.
func (s *clusterSnapshot) moveTowards(region, other *storagepb.RegionRecord) (spec *storagepb.ProcedureSpec, err error) {
	to := replicasApart(other, region)[0].NodeId
	for _, from := range replicasApart(region, other) {
		candidate, refusal := s.migrateSpec(&metasrvpb.MigrateRegion{RegionId: region.RegionId, FromNodeId: from.NodeId, ToNodeId: to})
		switch {
		case refusal == nil && s.checkPlacement(region, &metasrvpb.Decision{FromNodeId: from.NodeId, ToNodeId: to}, false) == nil:
			return candidate, nil
		case refusal == nil:
			spec, err = candidate, nil
		case spec == nil:
			err = refusal
		}
	}
	return spec, err
}

// replicasApart returns the replicas of region on nodes without a replica of other.
func replicasApart(region, other *storagepb.RegionRecord) []*storagepb.ReplicaRecord {
	return slices.DeleteFunc(slices.Clone(region.Replicas), func(r *storagepb.ReplicaRecord) bool { return observed.ReplicaOn(other, r.NodeId) != nil })
}

// countApart returns how many replicas must move before the sources can merge.
func countApart(sources []procedure.View) (count int) {
	for i, half := 0, len(sources)/2; i < half; i++ {
		a, b := sources[i].Region, sources[i+half].Region
		count += max(len(replicasApart(a, b)), len(replicasApart(b, a)))
	}
	return count
}
