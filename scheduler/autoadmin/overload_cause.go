package autoadmin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
)

// overloadExplainer completes the planner's diagnoses with the policy modes and the limits.
type overloadExplainer struct {
	splitPlanner
	admitted admissionResult
}

// explainOverloads records the causes of the overloads that the last plan has diagnosed.
func (b *balancer) explainOverloads(m *roundState, c *clusterModel, lim *admissionLimits, a admissionResult) {
	e := overloadExplainer{b.newSplitPlanner(m, c, lim), a}
	for _, found := range b.planner.Overloads() {
		b.availability[metasrv.NodeID(c.Nodes[found.Node].ID)].overload = e.explain(found)
	}
}

func (e *overloadExplainer) explain(found balance.Overload) health.Overload {
	for _, d := range found.Planned {
		if o := e.explainPlanned(d); o.Cause == health.OverloadRelieving {
			return o
		}
	}
	switch {
	case len(found.Planned) > 0:
		return e.explainPlanned(found.Planned[0])
	case found.Cause == balance.NodesFull:
		return health.Overload{Cause: health.OverloadNodesFull, Labels: found.Labels, Detail: found.Obstacle.String()}
	case found.Cause == balance.LoadUnexplained:
		return health.Overload{Cause: health.OverloadUnexplained}
	}
	o := e.describeChange(found.Change)
	if e.m.view != nil {
		if table, err := catalog.GetStoredTable(e.m.view, o.Region.Table()); err == nil && e.m.Excludes(table.Name) {
			o.Cause, o.Table = health.OverloadTableExcluded, table.Name.String()
			return o
		}
	}
	if o.Split {
		return e.explainSplit(o)
	}
	return e.explainUnplanned(o, found.Cause)
}

func (e *overloadExplainer) describeChange(d balance.Decision) health.Overload {
	return health.Overload{Region: e.c.regionID(d.Region), To: metasrv.NodeID(e.c.Nodes[d.To].ID), Split: d.Op == balance.Split, Transfer: d.Op == balance.Lead}
}

// decisionFor returns the new or open decision for the change of o, or nil.
func (e *overloadExplainer) decisionFor(o health.Overload) *metasrvpb.Decision {
	for _, d := range slices.Concat(e.admitted.accepted, []*metasrvpb.Decision{e.m.open[o.Region], e.m.splitAdvice[o.Region]}) {
		if d.GetRegionId() == uint64(o.Region) && isRepartition(d) == o.Split {
			return d
		}
	}
	return nil
}

// explainDecision says whether d runs, or what it waits for.
func (e *overloadExplainer) explainDecision(o health.Overload, d *metasrvpb.Decision) health.Overload {
	switch {
	case d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED:
		o.Decision = d.DecisionId
		return e.blamePolicy(o, d.Policy)
	case d.State == metasrvpb.DecisionState_DECISION_STATE_ADMITTED && d.Note != "":
		return withCause(o, health.OverloadChangeWaits, describeOpenDecision(d))
	}
	return withCause(o, health.OverloadRelieving, "")
}

// explainPlanned says what has become of a pending or planned change.
func (e *overloadExplainer) explainPlanned(change balance.Decision) health.Overload {
	o := e.describeChange(change)
	switch d, held := e.decisionFor(o), e.admitted.heldReasons[o.Region]; {
	case d != nil:
		return e.explainDecision(o, d)
	case held == "": // a procedure without a decision
		return withCause(o, health.OverloadRelieving, "")
	case !e.m.relievesAutomatically():
		return e.blamePolicy(o, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE)
	default:
		return withCause(o, health.OverloadChangeWaits, held)
	}
}

const reasonRegionFixed = "the region is being changed, or its replicas are not all in sync"

// explainUnplanned says why a move or a leader transfer that would help is not in the plan.
func (e *overloadExplainer) explainUnplanned(o health.Overload, cause balance.OverloadCause) health.Overload {
	switch backoff, backsOff := e.lim.backoffs[o.Region]; {
	case !e.m.relievesAutomatically():
		return e.blamePolicy(o, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE)
	case backsOff:
		return withCause(o, health.OverloadChangeWaits, backoff.reason(o.Region))
	case cause == balance.RegionFixed:
		return withCause(o, health.OverloadRegionFixed, reasonRegionFixed)
	case cause == balance.ChangeThrottled:
		return withCause(o, health.OverloadChangeWaits, fmt.Sprintf("one of the two nodes has reached its limit of copies, %d", e.m.CopiesPerNode))
	case cause == balance.ChangeInCooldown:
		return withCause(o, health.OverloadChangeWaits, "the region is in its cooldown after a recent change")
	}
	return withCause(o, health.OverloadNotChosen, "")
}

// explainSplit says what has become of a split that would help.
func (e *overloadExplainer) explainSplit(o health.Overload) health.Overload {
	d := e.decisionFor(o)
	if d != nil && d.State != metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
		return e.explainDecision(o, d)
	}
	o.Decision = d.GetDecisionId()
	split := &metasrvpb.Decision{Kind: metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION, RegionId: uint64(o.Region)}
	e.needed[o.Region.Table()] = 1
	held := e.admitted.heldReasons[o.Region]
	switch refusal := cmp.Or(e.lim.splitBackoffReason(split), e.obstacle(o.Region)); {
	case refusal != "" && (held == "" || held == refusal):
		return withCause(o, health.OverloadSplitRefused, refusal)
	case e.m.Mode(splitPolicy) != metasrvpb.PolicyMode_POLICY_MODE_AUTO:
		return e.blamePolicy(o, splitPolicy)
	case e.c.Regions[e.c.regionIndex(o.Region)].Fixed:
		return withCause(o, health.OverloadRegionFixed, reasonRegionFixed)
	}
	burst := "metasrv splits only for an overload of " + formatDuration(lastingOverloadWindows*e.window) + " that no move can end"
	return withCause(o, health.OverloadChangeWaits, cmp.Or(held, burst))
}

// blamePolicy names the mode of a policy as the cause of o.
func (e *overloadExplainer) blamePolicy(o health.Overload, policy metasrvpb.SchedulerPolicy) health.Overload {
	mode := "only advises"
	if !e.m.isPolicyEnabled(policy) {
		mode = "is off"
	} else if at := e.retries[policy].GetNextAtMs(); at != 0 {
		mode = "is set back to advise until " + formatDate(time.UnixMilli(at))
	}
	o.Policy = policyName(policy)
	return withCause(o, health.OverloadPolicyNotAuto, "the policy "+o.Policy+" "+mode)
}

func withCause(o health.Overload, cause health.OverloadCause, detail string) health.Overload {
	o.Cause, o.Detail = cause, detail
	return o
}

// relievesAutomatically reports whether load leaves a hot node without an operator's approval.
func (m *roundState) relievesAutomatically() bool {
	mode := m.Mode(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE)
	return mode == metasrvpb.PolicyMode_POLICY_MODE_AUTO || mode == metasrvpb.PolicyMode_POLICY_MODE_ADVISE && m.hasAutoRelief()
}
