package main

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	capacityPolicy = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
	modeAuto       = metasrvpb.PolicyMode_POLICY_MODE_AUTO
	modeAdvise     = metasrvpb.PolicyMode_POLICY_MODE_ADVISE

	proposed = metasrvpb.DecisionState_DECISION_STATE_PROPOSED
	admitted = metasrvpb.DecisionState_DECISION_STATE_ADMITTED
	running  = metasrvpb.DecisionState_DECISION_STATE_RUNNING

	kindAdd     = metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE
	kindRemove  = metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE
	kindReplace = metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE
)

// planAdvice turns capacity decisions into the wanted number of datanodes. Each decision implies an
// absolute number, so following it twice changes nothing.
func (o *snapshot) planAdvice() (next step) {
	s := o.datanodes
	switch hasSize := s.Annotations[advisedKey] != ""; {
	case !o.cfg.followsAdvice() && hasSize && o.stopFollowing().do == nil:
		return annotate("forgetting the advised number of datanodes", statefulSets, s, changes{advisedKey: nil})
	case !o.cfg.followsAdvice():
		return step{}
	case !hasSize:
		return s.advise(s.wanted)
	}
	for _, d := range o.cluster.advice {
		switch {
		case !o.isCleared(d):
		case d.Kind == kindAdd:
			next = firstOf(next, o.followAdd(d))
		case d.Kind == kindRemove:
			next = firstOf(next, o.followRemove(d))
		default:
			next = firstOf(next, o.followReplace(d))
		}
	}
	next.optional = true // a decision may wait for hours, for a time window
	return next
}

func isAccepted(d *metasrvpb.Decision) bool { return d.State == running && !d.AwaitsAcceptance }

// isCleared reports whether d waits neither for a person nor for the end of a pause.
func (o *snapshot) isCleared(d *metasrvpb.Decision) bool {
	pause := o.cluster.scheduler.GetPause()
	paused := pause != nil && (pause.DurationMs == 0 || o.now.UnixMilli() < pause.SinceMs+int64(pause.DurationMs))
	return isAccepted(d) || !paused && (d.State != proposed || o.cluster.capacity.GetMode() == modeAuto)
}

func (o *snapshot) followAdd(d *metasrvpb.Decision) step {
	s, before := o.datanodes, int(d.Datanodes)
	count := s.suppliable(d)
	after := min(before+count, o.cfg.maxDatanodes)
	switch {
	case count == 0:
		return refuse(d, fmt.Sprintf("the StatefulSet %s has no datanodes %s", s.Name, d.NeededPools[0].Phrase()))
	case s.wanted == before-1 && s.replicas() == before && before <= o.cfg.maxDatanodes:
		return s.advise(before) // the pod that is being drained stays
	case s.wanted < before:
		return refuse(d, fmt.Sprintf("the advice is for %d datanodes, but the StatefulSet is to have %d", before, s.wanted))
	case s.wanted == before && before >= o.cfg.maxDatanodes:
		return refuse(d, "the StatefulSet has its maximum of pods")
	case !isAccepted(d):
		return o.accept(d)
	case s.wanted < after:
		return s.advise(after)
	}
	for i := before; i < after; i++ {
		if i >= s.replicas() || !s.slots[i].isReady() || !slices.ContainsFunc(s.slots[i].nodes, isInUse) {
			return wait(fmt.Sprintf("decision %d needs an undrained node with the ordinal %d; see: metactl node list", d.DecisionId, i))
		}
	}
	return finish(d)
}

// suppliable returns how many of the datanodes that d asks for can be pods of s. A new pod has the
// labels of the other pods, and Kubernetes picks its zone. So a pool must already have a pod of s.
func (s *set) suppliable(d *metasrvpb.Decision) (count int) {
	if len(d.NeededPools) == 0 {
		return max(1, int(d.NeededNodes))
	}
	for _, need := range d.NeededPools {
		fits := func(n *metasrvpb.Node) bool {
			return need.Accepts(n.GetInfo().GetLabels(), metasrvpb.AbilitiesOf(n.GetInfo().GetAbilities()...))
		}
		_, namesPod := need.Labels[metasrv.NodeNameLabel]
		_, namesOrdinal := need.Labels[ordinalLabel]
		if !namesPod && !namesOrdinal && slices.ContainsFunc(s.slots, func(p *slot) bool { return slices.ContainsFunc(p.nodes, fits) }) {
			count += int(need.Count)
		}
	}
	return count
}

func (o *snapshot) followRemove(d *metasrvpb.Decision) step {
	s := o.datanodes
	p, _ := s.findNode(d.FromNodeId)
	needsMore := slices.ContainsFunc(o.cluster.advice, func(other *metasrvpb.Decision) bool { return other.Kind != kindRemove })
	switch {
	case isAccepted(d) && (p == nil || p.ordinal >= s.replicas()):
		return finish(d)
	case p == nil || p.ordinal < s.wanted-1:
		return refuse(d, fmt.Sprintf("node %d is not in the last pod of the StatefulSet %s", d.FromNodeId, s.Name))
	case p.ordinal < s.wanted && (needsMore || s.wanted <= o.cfg.minDatanodes):
		return refuse(d, "the datanode is needed")
	case !isAccepted(d):
		return o.accept(d)
	case p.ordinal < s.wanted:
		return s.advise(p.ordinal)
	}
	return step{}
}

func (s *set) advise(size int) step {
	size -= s.extra
	return annotate(fmt.Sprintf("setting the wanted number of datanodes to %d", size), statefulSets, s, changes{advisedKey: new(strconv.Itoa(size))})
}

// accept lets metasrv check d again. Without a webhook, metasrv leaves the approval to its
// platform, even in mode auto.
func (o *snapshot) accept(d *metasrvpb.Decision) step {
	if d.State == proposed {
		request := &metasrvpb.ReviewDecisionRequest{DecisionId: d.DecisionId, Approve: true, Reviewer: program}
		return call(fmt.Sprintf("approving decision %d", d.DecisionId), metasrvClient.ReviewDecision, request)
	}
	return o.yieldOnFailure(report(fmt.Sprintf("accepting decision %d", d.DecisionId), d, metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED, ""))
}

func finish(d *metasrvpb.Decision) step {
	return report(fmt.Sprintf("reporting decision %d as done", d.DecisionId), d, metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE, "")
}

func refuse(d *metasrvpb.Decision, reason string) step {
	text := fmt.Sprintf("refusing decision %d: %s", d.DecisionId, reason)
	if d.State == proposed {
		return call(text, metasrvClient.ReviewDecision, &metasrvpb.ReviewDecisionRequest{DecisionId: d.DecisionId, Reviewer: program, Review: reason})
	}
	return report(text, d, metasrvpb.DecisionOutcome_DECISION_OUTCOME_REFUSED, reason)
}

func report(text string, d *metasrvpb.Decision, outcome metasrvpb.DecisionOutcome, reason string) step {
	request := &metasrvpb.ReportDecisionRequest{DecisionId: d.DecisionId, Outcome: outcome, Reporter: program, Reason: reason}
	return call(text, metasrvClient.ReportDecision, request)
}
