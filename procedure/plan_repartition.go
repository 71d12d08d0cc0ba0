package procedure

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// sealTimeout, plus sealTimePerSource for each source, is how long the first seal may last.
	// Each further attempt gets sealTimeout more, so that a slow machine succeeds too.
	sealTimeout, sealTimePerSource = time.Second, 20 * time.Millisecond
	maxSeals                       = 6
	// preparationTimeout extends a seal while a datanode reports that it prepares the switch.
	preparationTimeout = 30 * time.Minute
	// resealDelay is how long the sources serve between two seals.
	resealDelay = 5 * time.Second
	// maxFillFailures is how often in a row a datanode may fail to fill a target.
	maxFillFailures = 5
)

// RepartitionView is an observation of the regions of a split, a merge or a truncation.
type RepartitionView struct {
	Now    state.LeaderTime
	Limits Limits
	// Regions has the sources in order, or the targets in step RETIRE.
	Regions []View
	// Fill returns the progress of a target's replica on a node, or nil.
	Fill func(target *metasrvpb.TargetRegion, node uint64) *metasrvpb.FillReport
	// Obstacle is why the procedure can't succeed, or "".
	Obstacle string
	// Unprepared is what step PREPARE waits for, or "".
	Unprepared string
	// CallerSilent delays the seal of a truncation, and Unconfirmed delays its switch.
	CallerSilent, Unconfirmed bool
}

// PlanRepartition is like Plan, for a running split, merge or truncation. router/DESIGN.md
// describes the steps.
func PlanRepartition(r *storagepb.ProcedureRecord, v RepartitionView) Decision {
	p := repartitionPlan{
		record: r, RepartitionView: v, truncates: r.Spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE,
		age: time.Duration(int64(v.Now)-int64(r.StepSinceMs)) * time.Millisecond,
	}
	if r.Step == stepRetire {
		return p.retire()
	}
	if why := cmp.Or(v.Obstacle, p.firstReason(p.whyHopeless)); why != "" {
		return p.rollBack("%s", why)
	}
	limit := time.Duration(r.StepTimeoutMs) * time.Millisecond
	// Check this before next, which must see the heartbeat that ends the preparation.
	if r.Step == stepSeal && p.age > limit && p.firstReason(p.awaitedPreparation) != "" {
		limit += preparationTimeout
	}
	d := p.next()
	if r.Step == stepPrepare && r.Spec.Kind != metasrvpb.ProcedureKind_PROCEDURE_KIND_MERGE_REGIONS {
		limit = v.Limits.Add // a truncation that runs much later would delete newer rows
	}
	overdue := limit > 0 && p.age > limit
	if r.Step == stepSeal && d.Step == nil && !overdue {
		if what := p.firstReason(awaitedHeartbeat); what != "" {
			d.Waiting, limit, overdue = what, p.age, true
		}
	}
	switch {
	case d.Step != nil || !overdue:
		return d
	case r.Step != stepSeal || r.Attempts+1 >= maxSeals:
		return p.rollBack("given up after waiting %s for %s", limit, d.Waiting)
	}
	back := p.change(stepCopy, storagepb.RepartitionAction_REPARTITION_ACTION_UNSEAL)
	back.Step.Error = fmt.Sprintf("the old regions served again after waiting %s for %s", limit, d.Waiting)
	return back
}

type repartitionPlan struct {
	planContext
	RepartitionView
	truncates bool
	// age is the time since the step began.
	age time.Duration
}

func (p repartitionPlan) next() Decision {
	switch p.record.Step {
	case stepPrepare:
		if p.Unprepared != "" {
			return Decision{Waiting: p.Unprepared}
		}
		return p.change(stepCopy, storagepb.RepartitionAction_REPARTITION_ACTION_PREPARE)
	case stepCopy:
		if what := p.firstReason(p.awaitedCopy); what != "" {
			return Decision{Waiting: what}
		}
		if p.CallerSilent {
			return waitFor("its caller")
		}
		if p.record.Attempts > 0 && p.age < resealDelay {
			return waitFor("the next attempt to switch")
		}
		return p.change(stepSeal, storagepb.RepartitionAction_REPARTITION_ACTION_SEAL)
	case stepSeal:
		return p.switchRegions()
	}
	return p.rollBackUnknownStep()
}

func (p repartitionPlan) change(to metasrvpb.ProcedureStep, action storagepb.RepartitionAction) Decision {
	var limit time.Duration
	switch perSource := time.Duration(len(p.Regions)) * sealTimePerSource; {
	case to == stepSeal:
		limit = time.Duration(p.record.Attempts+1)*sealTimeout + perSource
	case to == stepCopy && p.truncates:
		limit = p.Limits.Add + perSource
	case to == stepCopy:
		limit = p.Limits.CatchUp
	}
	d := p.advanceTo(to, nil)
	d.Step.Repartition, d.Step.StepTimeoutMs = &storagepb.RepartitionChange{Action: action}, uint64(limit.Milliseconds())
	return d
}

// firstReason returns the first result of check for a source's replica that is not "". It skips
// absent replicas.
func (p repartitionPlan) firstReason(check func(View, *storagepb.ReplicaRecord) string) string {
	for _, source := range p.Regions {
		for _, r := range source.Region.Replicas {
			if p.isAbsent(source, r) {
				continue
			}
			if why := check(source, r); why != "" {
				return why
			}
		}
	}
	return ""
}

// isAbsent reports whether a truncation goes on without the follower r.
func (p repartitionPlan) isAbsent(source View, r *storagepb.ReplicaRecord) bool {
	if !p.truncates || r.ReplicaId == source.Region.LeaderReplicaId {
		return false
	}
	node := source.Node(metasrv.NodeID(r.NodeId))
	return !r.CountsAsInSync() || !node.Live && !node.Unheard || source.Lost(r) || source.Report(r).Missing
}

// whyHopeless returns why the procedure should stop waiting for r, so that repair can replace it.
func (p repartitionPlan) whyHopeless(source View, r *storagepb.ReplicaRecord) string {
	id := metasrv.RegionID(source.Region.RegionId)
	for _, target := range source.Region.Lineage.GetTargets() {
		if fill := p.Fill(target, r.NodeId); fill.GetFailures() >= maxFillFailures {
			return fmt.Sprintf("node %d can't fill region %s: %.500s", r.NodeId, metasrv.RegionID(target.RegionId), fill.GetError())
		}
	}
	switch node, report := source.Node(metasrv.NodeID(r.NodeId)), source.Report(r); {
	case p.truncates: // failover replaces a leader
	case node.Down || !node.Registered:
		return fmt.Sprintf("node %d, which has a replica of region %s, is down", r.NodeId, id)
	case source.Lost(r) || report.Missing:
		return fmt.Sprintf("node %d doesn't have its replica of region %s", r.NodeId, id)
	case !r.CountsAsInSync():
		return report.Fault
	}
	return ""
}

// awaitedHeartbeat names the node of r if it is silent, or returns "".
func awaitedHeartbeat(source View, r *storagepb.ReplicaRecord) string {
	if node := source.Node(metasrv.NodeID(r.NodeId)); !node.Live && !node.Unheard {
		return fmt.Sprintf("a heartbeat of node %d", r.NodeId)
	}
	return ""
}

// awaitedCopy returns what the node of r must do before the sources are sealed, or "".
func (p repartitionPlan) awaitedCopy(source View, r *storagepb.ReplicaRecord) string {
	if !r.CountsAsInSync() || !source.Serves(r) {
		id, leader := metasrv.RegionID(source.Region.RegionId), planContext{region: source.Region}.leader()
		if leader == nil || !source.Serves(leader) {
			return fmt.Sprintf("region %s to have a leader", id)
		}
		return cmp.Or(awaitedHeartbeat(source, r), fmt.Sprintf("node %d to be in sync with region %s", r.NodeId, id))
	}
	for _, target := range source.Region.Lineage.GetTargets() {
		if fill := p.Fill(target, r.NodeId); !fill.GetCaughtUp() {
			return strings.TrimSuffix(fmt.Sprintf("node %d to fill region %s: %.500s", r.NodeId, metasrv.RegionID(target.RegionId), fill.GetError()), ": ")
		}
	}
	return ""
}

// awaitedPreparation names a target that the node of r is preparing for the switch, or returns "".
func (p repartitionPlan) awaitedPreparation(source View, r *storagepb.ReplicaRecord) string {
	for _, target := range source.Region.Lineage.GetTargets() {
		if p.Fill(target, r.NodeId).GetPreparing() {
			return metasrv.RegionID(target.RegionId).String()
		}
	}
	return ""
}

// switchRegions plans the switch, once the logs of the sources are final and the targets have them.
func (p repartitionPlan) switchRegions() Decision {
	d := p.change(stepRetire, storagepb.RepartitionAction_REPARTITION_ACTION_SWITCH)
	for _, source := range p.Regions {
		region, id := source.Region, metasrv.RegionID(source.Region.RegionId)
		leader := planContext{region: region}.leader()
		if leader == nil || !source.Serves(leader) {
			return waitFor("region %s to have a leader", id)
		}
		end := source.Report(leader) // awaitedEnd checks that it is final
		sealed := &storagepb.SealedRegion{
			RegionId: region.RegionId, LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion, LogEpoch: end.LogEpoch, LogSequence: end.LogSequence,
		}
		for _, r := range region.Replicas {
			if p.isAbsent(source, r) {
				sealed.AbsentNodeIds = append(sealed.AbsentNodeIds, r.NodeId)
			} else if what := p.awaitedEnd(source, r, sealed); what != "" {
				return waitFor("node %d to %s of region %s", r.NodeId, what, id)
			}
		}
		d.Step.Repartition.Sources = append(d.Step.Repartition.Sources, sealed)
	}
	if p.Unconfirmed {
		return waitFor("the confirmation of its caller")
	}
	return d
}

// awaitedEnd returns what the node of r must do before the switch, or "".
func (p repartitionPlan) awaitedEnd(source View, r *storagepb.ReplicaRecord, end *storagepb.SealedRegion) string {
	switch report := source.Report(r); {
	case report.LeaderEpoch != end.LeaderEpoch || report.ConfVersion != end.ConfVersion:
		return "confirm the seal"
	case report.LogEpoch != end.LogEpoch || report.LogSequence != end.LogSequence:
		return "store the last writes"
	}
	isEnd := func(s *metasrvpb.SourceRegion) bool {
		return s.GetRegionId() == end.RegionId && s.GetLogEpoch() == end.LogEpoch && s.GetLogSequence() == end.LogSequence
	}
	for _, target := range source.Region.Lineage.GetTargets() {
		switch fill := p.Fill(target, r.NodeId); {
		case p.truncates && !fill.GetCaughtUp():
			return "create the replacement"
		case !p.truncates && !slices.ContainsFunc(fill.GetSources(), isEnd):
			return "copy the last writes"
		}
	}
	return ""
}

// retire ends the procedure once each target's leader has stored its role. Until then, a restore
// may need the sources.
func (p repartitionPlan) retire() Decision {
	for _, target := range p.Regions {
		leader := planContext{region: target.Region}.leader()
		if leader != nil && target.Node(metasrv.NodeID(leader.NodeId)).Registered && !target.Serves(leader) {
			return waitFor("node %d to lead region %s", leader.NodeId, metasrv.RegionID(target.Region.RegionId))
		}
	}
	return p.finishSuccessfully()
}
