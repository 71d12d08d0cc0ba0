package explain

import (
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// maxDecisions is the largest number of decisions in an explanation.
const maxDecisions = 50

// Region explains the current placement of a region's replicas.
type Region struct {
	// Replicas holds one explanation per replica, with the leader first.
	Replicas []*metasrvpb.ReplicaExplanation
	// Decisions lists the recent scheduler decisions about the region, newest first.
	Decisions []*metasrvpb.Decision
	// Running is the id of the procedure that is currently changing the region, or 0.
	Running uint64
	// Stays lists the reasons why the region is not being moved. It is empty while a procedure is
	// changing the region.
	Stays []string
}

// regionHistory holds the recorded decisions and completed procedures of a region.
type regionHistory struct {
	settings  decision.Settings
	decisions []*metasrvpb.Decision
	// sources are the regions that the region has replaced.
	sources []*metasrvpb.SourceRegion
	// moveByReplica maps a replica id to the procedure that created the replica. lastTransfer is
	// the last completed leader transfer.
	moveByReplica map[uint64]*storagepb.ProcedureRecord
	lastTransfer  *storagepb.ProcedureRecord
}

// Of explains the placement of the given region. It returns ErrRegionNotFound if the region does
// not exist.
func Of(v state.View, id metasrv.RegionID, now time.Time) (*Region, error) {
	record, err := router.GetWithoutColumns(v, id.Table())
	if err != nil {
		return nil, router.MissingRegion(v, id)
	}
	region := router.FindRegion(record.Route, id)
	if region == nil {
		return nil, router.MissingRegion(v, id)
	}
	h, err := historyOf(v, id)
	if err != nil {
		return nil, err
	}
	h.sources = region.GetLineage().GetSources()
	explained := &Region{Decisions: h.decisions, Running: procedure.OfRegion(v, id)}
	for _, r := range region.GetReplicas() {
		e := h.explainReplica(r, r.GetReplicaId() == region.GetLeaderReplicaId())
		if e.Leader {
			explained.Replicas = slices.Insert(explained.Replicas, 0, e)
			continue
		}
		explained.Replicas = append(explained.Replicas, e)
	}
	if explained.Running == 0 {
		explained.Stays = h.reasonsNotMoving(now)
	}
	if err := explained.addViolations(v, id.Table(), h.settings.Rules); err != nil {
		return nil, err
	}
	return explained, nil
}

func historyOf(v state.View, id metasrv.RegionID) (*regionHistory, error) {
	h := &regionHistory{moveByReplica: map[uint64]*storagepb.ProcedureRecord{}}
	var err error
	if h.settings, err = decision.SettingsOf(v); err != nil {
		return nil, err
	}
	for d, err := range decision.Latest(v, decision.Filter{Region: id}, 0) {
		if err != nil {
			return nil, err
		}
		if h.decisions = append(h.decisions, d); len(h.decisions) == maxDecisions {
			break
		}
	}
	for p, err := range procedure.Ended(v) {
		if err != nil {
			return nil, err
		}
		if p.Spec.GetRegionId() != uint64(id) || p.State != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
			continue
		}
		if p.Spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER {
			h.lastTransfer = p
		} else if p.TargetReplicaId != 0 {
			h.moveByReplica[p.TargetReplicaId] = p
		}
	}
	return h, nil
}

// explainReplica describes how replica r came to be on its node and, for a leader, how it became
// the leader.
func (h *regionHistory) explainReplica(r *storagepb.ReplicaRecord, leads bool) *metasrvpb.ReplicaExplanation {
	e := &metasrvpb.ReplicaExplanation{ReplicaId: r.GetReplicaId(), NodeId: r.GetNodeId(), Leader: leads}
	if r.GetLearner() {
		e.Reason = "it is being copied here"
	} else if p := h.moveByReplica[r.GetReplicaId()]; p != nil {
		e.Reason, e.SinceMs = "came here by "+h.describeProcedure(p), p.EndedWallMs
	} else if d := h.lastCompletedDecision(metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, r.GetNodeId()); d != nil {
		e.Reason, e.SinceMs = "came here by "+describeDecision(d), d.EndedAtMs
	} else if len(h.sources) > 0 {
		e.Reason = fmt.Sprintf("no move is known since the region replaced region %s on its nodes", metasrv.RegionID(h.sources[0].GetRegionId()))
	} else {
		e.Reason = "no move is known: it is here since the table was created, or for longer than metasrv remembers"
	}
	if !leads {
		return e
	}
	if h.lastTransfer != nil && h.lastTransfer.Spec.GetTargetNodeId() == r.GetNodeId() {
		e.Reason += "; became the leader by " + h.describeProcedure(h.lastTransfer)
	} else if d := h.lastCompletedDecision(metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER, r.GetNodeId()); d != nil {
		e.Reason += "; became the leader by " + describeDecision(d)
	}
	return e
}

// describeProcedure formats the id and reason of p, or of the decision that started p.
func (h *regionHistory) describeProcedure(p *storagepb.ProcedureRecord) string {
	i := slices.IndexFunc(h.decisions, func(d *metasrvpb.Decision) bool { return d.DecisionId == p.Spec.GetDecisionId() })
	switch {
	case p.Spec.GetDecisionId() != 0 && i >= 0:
		return describeDecision(h.decisions[i])
	case p.Spec.GetParentId() != 0:
		return fmt.Sprintf("procedure %d, a part of procedure %d%s", p.Id, p.Spec.ParentId, reasonSuffix(p))
	}
	return fmt.Sprintf("procedure %d%s", p.Id, reasonSuffix(p))
}

func reasonSuffix(p *storagepb.ProcedureRecord) string {
	if p.Spec.GetReason() == "" {
		return ""
	}
	return " (" + p.Spec.Reason + ")"
}

func describeDecision(d *metasrvpb.Decision) string {
	return fmt.Sprintf("decision %d (%s)", d.DecisionId, d.Reason)
}

// lastCompletedDecision returns the latest completed decision with the given kind and target node,
// or nil.
func (h *regionHistory) lastCompletedDecision(kind metasrvpb.DecisionKind, node uint64) *metasrvpb.Decision {
	for _, d := range h.decisions {
		if d.Kind == kind && d.ToNodeId == node && d.State == metasrvpb.DecisionState_DECISION_STATE_DONE {
			return d
		}
	}
	return nil
}

// reasonsNotMoving returns the reasons why the region doesn't move.
func (h *regionHistory) reasonsNotMoving(now time.Time) []string {
	var why []string
	for _, d := range h.decisions {
		switch d.State {
		case metasrvpb.DecisionState_DECISION_STATE_PROPOSED:
			why = append(why, fmt.Sprintf("decision %d waits for a review. To let it happen: metactl decision approve %d", d.DecisionId, d.DecisionId))
		case metasrvpb.DecisionState_DECISION_STATE_ADMITTED:
			why = append(why, h.waitReason(d, now))
		}
	}
	moved, led := h.lastChangeTimes()
	if until := moved.Add(h.settings.MoveCooldown()); !moved.IsZero() && until.After(now) {
		why = append(why, "its replicas rest until "+formatTime(until)+" after the last move")
	}
	if until := led.Add(h.settings.LeaderCooldown()); !led.IsZero() && until.After(now) {
		why = append(why, "its leader rests until "+formatTime(until)+" after the last change")
	}
	for _, p := range []struct {
		policy metasrvpb.SchedulerPolicy
		name   string
	}{
		{metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, "balance"},
		{metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF, "relief"},
		{metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES, "rules"},
	} {
		if h.settings.Mode(p.policy) == metasrvpb.PolicyMode_POLICY_MODE_OFF {
			why = append(why, fmt.Sprintf("policy %s is off. To switch it on: metactl scheduler set %s auto", p.name, p.name))
		}
	}
	return why
}

// waitReason explains why the admitted decision d has not started yet.
func (h *regionHistory) waitReason(d *metasrvpb.Decision, now time.Time) string {
	why := "the limits allow it"
	if wait := h.settings.TimeUntilNextWindow(now); wait > 0 {
		why = formatTime(now.Add(wait)) + ", when the next time window opens"
	} else if d.Note != "" {
		return fmt.Sprintf("decision %d waits: %s", d.DecisionId, d.Note)
	}
	return fmt.Sprintf("decision %d waits until %s", d.DecisionId, why)
}

// lastChangeTimes returns the times of the last replica move and the last leader transfer. A time
// is zero if no such change is recorded.
func (h *regionHistory) lastChangeTimes() (moved, led time.Time) {
	later := func(t *time.Time, ms int64) {
		if at := time.UnixMilli(ms); ms != 0 && at.After(*t) {
			*t = at
		}
	}
	for _, p := range h.moveByReplica {
		later(&moved, p.EndedWallMs)
	}
	if h.lastTransfer != nil {
		later(&led, h.lastTransfer.EndedWallMs)
	}
	for _, d := range h.decisions {
		if d.State != metasrvpb.DecisionState_DECISION_STATE_DONE {
			continue
		}
		switch d.Kind {
		case metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA:
			later(&moved, d.EndedAtMs)
		case metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER:
			later(&led, d.EndedAtMs)
		}
	}
	return moved, led
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
