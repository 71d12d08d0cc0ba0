package procedure

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// addLearner adds a new replica on the target node, as a learner.
func (p planContext) addLearner() Decision {
	target := metasrv.NodeID(p.record.Spec.TargetNodeId)
	for _, r := range p.region.Replicas {
		if r.NodeId == p.record.Spec.TargetNodeId {
			return p.rollBack("node %d already has replica %d of the region", target, r.ReplicaId)
		}
	}
	switch n := p.view.Node(target); {
	case !n.Registered:
		return p.rollBack("node %d is not registered", target)
	case n.Draining:
		return p.rollBack("node %d gets no replicas, because it is being drained or was drained", target)
	case !n.Live:
		return waitFor("node %d to send heartbeats", target)
	case p.leader() == nil || p.region.Demoting:
		return waitFor("the region to have a leader, which fills the new replica")
	default:
		return p.advanceTo(stepCatchUp, &storagepb.RegionChange{
			Change: &storagepb.RegionChange_AddReplica{AddReplica: &storagepb.AddReplica{
				NodeId: uint64(target), Incarnation: uint64(n.Incarnation),
			}},
		})
	}
}

// awaitCatchUp returns next if the new replica is in sync. Otherwise it decides to wait, or to roll
// back if the replica can't catch up.
func (p planContext) awaitCatchUp(next Decision) Decision {
	target := p.target()
	switch {
	case target == nil:
		return p.rollBack("the new replica %d was removed meanwhile", p.record.TargetReplicaId)
	case p.view.Lost(target):
		return p.rollBack("node %d came back with other storage: the new replica is lost", target.NodeId)
	case !target.InSync && !p.node(target).Registered:
		return p.rollBack("node %d was removed", target.NodeId)
	case !target.InSync && p.node(target).Down:
		return p.rollBack("node %d is down", target.NodeId)
	case !target.InSync && p.view.Report(target).Stuck != "":
		return p.rollBack("%s", p.view.Report(target).Stuck)
	case !target.InSync && !p.view.Report(target).Reported:
		return waitFor("node %d to create the new replica", target.NodeId)
	case !target.InSync:
		return waitFor("the new replica on node %d to catch up", target.NodeId)
	}
	return next
}

// ineligibleTargetFunc decides how to continue when the target replica can't become region leader
// for the given reason.
type ineligibleTargetFunc func(p planContext, reason string) Decision

// demoteSource starts the leader transfer that precedes the removal of the source replica. If a
// third replica already leads, as after a failover, it skips to step REMOVE.
func (p planContext) demoteSource(targetCannotLead ineligibleTargetFunc) Decision {
	if !p.isLeader(p.target()) && !p.isLeader(p.source()) {
		return p.advanceTo(stepRemove, nil)
	}
	return p.demote(targetCannotLead)
}

// demote starts the leader transfer to the target replica by demoting the current leader.
func (p planContext) demote(targetCannotLead ineligibleTargetFunc) Decision {
	target := p.target()
	if p.isLeader(target) {
		return p.advanceTo(stepAwaitPromotion, nil)
	}
	if reason := p.whyCannotLead(target); reason != "" {
		if p.awaitsHeartbeat(target) {
			return waitForHeartbeat(target)
		}
		return targetCannotLead(p, reason)
	}
	if p.region.Demoting {
		return p.advanceTo(stepAwaitDemotion, nil)
	}
	if p.view.Report(target).BelowWatermark {
		return waitFor("node %d to report that it has caught up", target.NodeId)
	}
	return p.advanceTo(stepAwaitDemotion, &storagepb.RegionChange{
		Change: &storagepb.RegionChange_BeginDemotion{BeginDemotion: &storagepb.BeginDemotion{}},
	})
}

// awaitTargetNode handles a target replica that can't lead. It waits if the replica is in sync and
// its node is missing heartbeats but not yet down. Otherwise it rolls back.
func (p planContext) awaitTargetNode(reason string) Decision {
	if target := p.target(); target.GetInSync() && !p.view.Lost(target) && !p.node(target).Down && !p.node(target).Live {
		return waitFor("node %d to send heartbeats", target.NodeId)
	}
	return p.rollBack("%s", reason)
}

// awaitDemotion elects the target after the region leader has stopped acknowledging writes.
func (p planContext) awaitDemotion() Decision {
	target := p.target()
	switch {
	case p.isLeader(target):
		return p.advanceTo(stepAwaitPromotion, nil)
	case !p.region.Demoting:
		return p.retry(stepDemote, "replica %d was elected meanwhile", p.region.LeaderReplicaId)
	}
	if p.awaitsHeartbeat(target) {
		return waitForHeartbeat(target)
	}
	if reason := p.whyCannotLead(target); reason != "" {
		return p.rollBack("%s", reason)
	}
	if !p.hasLeaderStopped() {
		return waitFor("the region leader to stop, at the latest when its lease ends")
	}
	return p.advanceTo(stepAwaitPromotion, p.electReplicaChange(target))
}

func (p planContext) electReplicaChange(r *storagepb.ReplicaRecord) *storagepb.RegionChange {
	elect := &storagepb.ElectReplica{ReplicaId: r.ReplicaId}
	if p.view.RecordsEpochStarts {
		report := p.view.Report(r)
		elect.LogEnd = &storagepb.LogEnd{Epoch: report.LogEpoch, Sequence: report.LogSequence}
	}
	return &storagepb.RegionChange{Change: &storagepb.RegionChange_Elect{Elect: elect}}
}

// awaitPromotion waits until the target reports that it leads, and then returns next.
func (p planContext) awaitPromotion(next Decision) Decision {
	target := p.target()
	if !p.isLeader(target) {
		return p.retry(stepDemote, "replica %d was elected meanwhile", p.region.LeaderReplicaId)
	}
	report := p.view.Report(target)
	leads := report.Reported && !report.Demoted && report.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER && report.LeaderEpoch == p.region.LeaderEpoch
	if !leads {
		return waitFor("node %d to lead the region", target.NodeId)
	}
	return next
}

// removeSource removes the source replica, which must not lead, and ends the procedure.
func (p planContext) removeSource() Decision {
	source := p.source()
	switch {
	case source == nil:
		return p.finishSuccessfully()
	case p.neededForStop(source) != 0:
		return p.waitForStop(source)
	case p.mayBeLastCopy(source):
		return p.waitForLeader()
	}
	for _, r := range p.watermarkReplicas(source) {
		if p.awaitsNewerReport(r) {
			return waitFor("node %d to report its log", r.NodeId)
		}
	}
	d := p.finishSuccessfully()
	d.Step.Change = p.removeReplicaChange(source)
	return d
}

// mayBeLastCopy reports whether r may hold the last complete copy of the region: r is in sync, and
// the leader is missing, lost, late or not serving. Failover may need r as the next leader.
func (p planContext) mayBeLastCopy(r *storagepb.ReplicaRecord) bool {
	leader := p.leader()
	return r.InSync && !p.view.Gone(r) &&
		(leader == nil || p.view.Lost(leader) || !p.view.Serves(leader) || !p.node(leader).Live || p.view.Report(leader).Fault != "")
}

func (p planContext) waitForLeader() Decision {
	if leader := p.leader(); leader != nil {
		if fault := p.view.Report(leader).Fault; fault != "" {
			return waitFor("the region to have a healthy leader (%s): an in-sync replica is removed only then", fault)
		}
		return waitFor("the region to have a leader that can serve it, which node %d can't: an in-sync replica is removed only then", leader.NodeId)
	}
	return waitFor("the region to have a leader: an in-sync replica is removed only then")
}

func (p planContext) neededForStop(r *storagepb.ReplicaRecord) (node uint64) {
	if p.view.NeededForStop == nil {
		return 0
	}
	return p.view.NeededForStop(r)
}

func (p planContext) waitForStop(r *storagepb.ReplicaRecord) Decision {
	d := waitFor("the end of the reserved stop of node %d: until then, the region needs its replica on node %d", p.neededForStop(r), r.NodeId)
	d.endsByItself = true
	return d
}

// handOverTo starts a leader transfer to target by advancing to step DEMOTE. If target is nil, the
// procedure keeps its current target.
func (p planContext) handOverTo(target *storagepb.ReplicaRecord) Decision {
	d := p.advanceTo(stepDemote, nil)
	d.Step.TargetReplicaId = target.GetReplicaId()
	return d
}

// pickNextLeader returns the best candidate for the next region leader, or nil. If found is nil,
// unheard is an in-sync replica worth waiting for, if any: its node has not yet contacted the new
// metasrv leader.
func (p planContext) pickNextLeader() (found, unheard *storagepb.ReplicaRecord) {
	var eligible []*storagepb.ReplicaRecord
	for _, r := range p.region.Replicas {
		switch {
		case p.isLeader(r) || r.ReplicaId == p.record.Spec.ReplicaId:
		case p.awaitsHeartbeat(r):
			unheard = r
		case p.whyCannotLead(r) == "":
			eligible = append(eligible, r)
		}
	}
	if len(eligible) == 0 {
		return nil, unheard
	}
	return p.view.Prefer(eligible), nil
}

func (p planContext) removeReplicaChange(r *storagepb.ReplicaRecord) *storagepb.RegionChange {
	low := p.watermarkWithout(r)
	remove := &storagepb.RemoveReplica{ReplicaId: r.ReplicaId, WatermarkEpoch: low.Epoch, WatermarkSequence: low.Sequence}
	return &storagepb.RegionChange{
		RegionId: p.region.RegionId, LeaderEpoch: p.region.LeaderEpoch, ConfVersion: p.region.ConfVersion,
		Change: &storagepb.RegionChange_RemoveReplica{RemoveReplica: remove},
	}
}

// undo restores the previous region leader, removes the replica toRemove unless it is nil, and
// finishes the procedure. It never gives up, because an unfinished leader transfer leaves the
// region unavailable.
func (p planContext) undo(toRemove *storagepb.ReplicaRecord) Decision {
	if d, ok := p.restoreLeader(); ok {
		return d
	}
	ended := metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED
	if p.record.Cancelled {
		ended = metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED
	}
	d := p.finishWithState(ended, "")
	if toRemove != nil {
		if p.mayBeLastCopy(toRemove) {
			return p.waitForLeader()
		}
		if p.neededForStop(toRemove) != 0 {
			return p.waitForStop(toRemove)
		}
		d.Step.Change = p.removeReplicaChange(toRemove)
	}
	return d
}

// restoreLeader returns the next rollback step that reinstates the previous region leader, or false
// if none is needed. Re-electing a leader during its own demotion needs no wait for lease expiry,
// because no other replica holds a lease.
func (p planContext) restoreLeader() (Decision, bool) {
	source, leader := p.source(), p.leader()
	taken := source != nil && p.isLeader(p.target())
	back := taken && p.whyCannotLead(source) == ""
	switch {
	case leader == nil:
		return Decision{}, false
	case taken && p.awaitsHeartbeat(source):
		return waitForHeartbeat(source), true
	case p.region.Demoting && !back:
		return p.advanceTo(p.record.Step, p.electReplicaChange(leader)), true
	case p.region.Demoting && p.hasLeaderStopped():
		return p.advanceTo(p.record.Step, p.electReplicaChange(source)), true
	case p.region.Demoting:
		return waitFor("node %d to stop, at the latest when its lease ends", leader.NodeId), true
	case back:
		return p.advanceTo(p.record.Step, &storagepb.RegionChange{
			Change: &storagepb.RegionChange_BeginDemotion{BeginDemotion: &storagepb.BeginDemotion{}},
		}), true
	}
	return Decision{}, false
}
