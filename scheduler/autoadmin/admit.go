package autoadmin

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// admissionResult is the result of checking planned changes against the policy modes and the
// limits.
type admissionResult struct {
	// accepted lists the decisions to persist. Decisions in state ADMITTED start immediately.
	accepted []*metasrvpb.Decision
	// heldReasons maps each region whose change was held back to the reason.
	heldReasons map[metasrv.RegionID]string
	// hasDeferred is true if a change was held back for a temporary reason.
	hasDeferred bool
	// startedCount is the number of changes that start immediately.
	startedCount int
}

// admitProposals decides, from the policy modes and the limits, whether each proposal is started,
// only advised, or held back. open maps regions to their unfinished decisions.
func admitProposals(wanted []proposal, l *admissionLimits, open map[metasrv.RegionID]*metasrvpb.Decision) admissionResult {
	a := admissionResult{heldReasons: map[metasrv.RegionID]string{}}
	for _, p := range wanted {
		d, region := p.decision, metasrv.RegionID(p.decision.RegionId)
		mode := l.Mode(d.Policy)
		earlier := open[region]
		switch {
		case mode == metasrvpb.PolicyMode_POLICY_MODE_OFF:
			a.heldReasons[region] = "policy " + policyName(d.Policy) + " is off"
		case earlier != nil && (earlier.State != metasrvpb.DecisionState_DECISION_STATE_PROPOSED || mode != metasrvpb.PolicyMode_POLICY_MODE_AUTO):
			a.heldReasons[region] = describeOpenDecision(earlier)
		case mode == metasrvpb.PolicyMode_POLICY_MODE_ADVISE:
			d.State = metasrvpb.DecisionState_DECISION_STATE_PROPOSED
			a.accepted = append(a.accepted, d)
		default:
			if why := l.tryStart(p); why != "" {
				a.heldReasons[region], a.hasDeferred = why, true
				continue
			}
			d.State = metasrvpb.DecisionState_DECISION_STATE_ADMITTED
			a.startedCount++
			a.accepted = append(a.accepted, d)
		}
	}
	return a
}
