package moves

import (
	"cmp"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// repartitionPlanner drives splits, merges and truncations. Package procedure chooses their steps.
type repartitionPlanner struct{ regionPlanner }

func (repartitionPlanner) plan(d *Loop, obs *clusterSnapshot, r *storagepb.ProcedureRecord, running []*storagepb.ProcedureRecord) ([]proposal, error) {
	if isRollingBack(r) {
		return append(cancelMigrations(r, running), finishAfterSubprocedures(r, running)...), nil
	}
	v, err := obs.repartitionView(r)
	if err != nil {
		return nil, err
	}
	copies := r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY && r.Spec.Kind != metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE
	for _, source := range v.Regions {
		for _, replica := range source.Region.Replicas {
			if copies && !replica.CountsAsInSync() {
				v.Obstacle = cmp.Or(v.Obstacle, d.stuckReason(obs, source.Region, replica, false))
			}
		}
	}
	var moves []proposal
	if isColocating(r) && v.Obstacle == "" {
		if moves, err = d.colocate(obs, r, &v, running); err != nil {
			return nil, err
		}
	}
	if step := d.planRepartition(r, v).Step; step != nil {
		return []proposal{stepProposal(r, step, procedure.View{})}, nil
	}
	return moves, nil
}

// repartitionView returns what procedure.PlanRepartition needs.
func (s *clusterSnapshot) repartitionView(r *storagepb.ProcedureRecord) (procedure.RepartitionView, error) {
	v := procedure.RepartitionView{Now: s.loop.Now(), Limits: s.stepTimeouts(), Fill: func(target *metasrvpb.TargetRegion, node uint64) *metasrvpb.FillReport {
		return s.Tracker.Fill(metasrv.NodeID(node), router.TargetReplicaOn(target, node))
	}}
	rep := r.Spec.Repartition
	if router.PublicRoute(s.View, metasrv.TableID(rep.TableId)) == nil {
		v.Obstacle = "the table was dropped"
	}
	route, err := s.Route(metasrv.TableID(rep.TableId))
	if route == nil {
		return v, err
	}
	ids := rep.SourceRegionIds
	if r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_RETIRE {
		ids = r.TargetRegionIds
	}
	regions, missing := router.FindRegions(route, ids)
	if missing != nil {
		v.Obstacle = missing.Error()
	}
	if nodes, err := s.Nodes(); err == nil && len(regions) > len(nodes) {
		s.CacheNodes() // clients wait for this plan
	}
	for _, region := range regions {
		v.Regions = append(v.Regions, s.procedureView(region, false))
		targets := region.Lineage.GetTargets()
		switch id := metasrv.RegionID(region.RegionId); {
		case router.KeepsSources(region):
			v.Unprepared = fmt.Sprintf("the end of the procedure that made region %s", id)
		case len(targets) > 0 && !router.IsOnNodesOf(region, targets[0]):
			v.Obstacle = fmt.Sprintf("a replica of region %s was removed", id)
		case r.Spec.Kind != metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE:
			v.Obstacle = cmp.Or(v.Obstacle, s.damageInLineage(region))
		}
	}
	return v, nil
}

// damageInLineage names a damaged replica of source or of its targets, or a blocked replica of
// source. It returns "" if there is none.
func (s *clusterSnapshot) damageInLineage(source *storagepb.RegionRecord) (damage string) {
	for _, r := range source.Replicas {
		damage = cmp.Or(damage, s.Damage(r), s.WhyBlocked(r))
	}
	for _, target := range source.Lineage.GetTargets() {
		for _, r := range target.Replicas {
			damage = cmp.Or(damage, s.Damage(&storagepb.ReplicaRecord{ReplicaId: r.ReplicaId, NodeId: r.NodeId}))
		}
	}
	return damage
}

// progress is in thousandths. During the copy, it compares the sizes of targets and sources.
func (repartitionPlanner) progress(s *clusterSnapshot, r *storagepb.ProcedureRecord) (int, error) {
	v, err := s.repartitionView(r)
	switch {
	case isColocating(r):
		return -countApart(v.Regions) * progressPerMove, err
	case r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_SEAL:
		return 950, err
	case r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_RETIRE:
		return 990, err
	}
	size := func(node, region uint64, replica metasrv.ReplicaID) float64 {
		report, _ := s.Tracker.Region(metasrv.NodeID(node), metasrv.RegionID(region), replica)
		return float64(max(report.Size, report.Rows))
	}
	var have, all float64
	for _, source := range v.Regions {
		for _, replica := range source.Region.Replicas {
			all += size(replica.NodeId, source.Region.RegionId, metasrv.ReplicaID(replica.ReplicaId))
			for _, target := range source.Region.Lineage.GetTargets() {
				have += size(replica.NodeId, target.RegionId, router.TargetReplicaOn(target, replica.NodeId)) / float64(len(target.Lineage.Sources))
			}
		}
	}
	return int(900 * min(1, have/max(1, all))), err
}

func (planner repartitionPlanner) fillProgress(s *clusterSnapshot, r *storagepb.ProcedureRecord, p *metasrvpb.Procedure) error {
	v, err := s.repartitionView(r)
	if err != nil || isRollingBack(r) {
		return err
	}
	if apart := countApart(v.Regions); isColocating(r) && apart > 0 {
		v.Unprepared = "the regions to be on the same nodes: " + s.describeWait(r, apart)
	}
	done, err := planner.progress(s, r)
	p.WaitingFor, p.ProgressPermille = s.loop.planRepartition(r, v).Waiting, uint32(max(0, done))
	if r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY {
		p.ExpectedEndMs = s.loop.etaEstimator.fillTimeLeft(r.Id, uint64(r.Step), done, p.StepAgeMs)
	}
	return err
}

// fillTimeLeft is timeLeft for the copy of a split or a merge. It returns 0 below 10 %, where the
// delay of the first reports outweighs the speed of the copy.
func (f *etaEstimator) fillTimeLeft(id, step uint64, permille int, ageMs uint64) uint64 {
	if permille < 100 {
		return 0
	}
	return f.timeLeft(id, step, uint64(permille), uint64(1000-permille), ageMs, 0)
}
