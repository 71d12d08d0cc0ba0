package autoadmin

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// admission is the result of checking planned changes against the policy modes and the limits.
type admission struct {
	// accepted has the decisions to record. An ADMITTED decision begins at once.
	accepted []*metasrvpb.Decision
	// held has the reason for each region that doesn't change now.
	held map[metasrv.RegionID]string
	// waits is true if a change was held back for a temporary reason.
	waits bool
	// started is the number of changes that begin at once.
	started int
}

// admit applies the modes of the policies and the limits. open has the open decisions by region.
func admit(wanted []proposal, l *limits, open map[metasrv.RegionID]*metasrvpb.Decision) admission {
	a := admission{held: map[metasrv.RegionID]string{}}
	for _, p := range wanted {
		d, region := p.decision, metasrv.RegionID(p.decision.RegionId)
		mode := l.Mode(d.Policy)
		earlier := open[region]
		switch {
		case mode == metasrvpb.PolicyMode_POLICY_MODE_OFF:
			a.held[region] = "policy " + nameOf(d.Policy) + " is off"
		case earlier != nil && (earlier.State != metasrvpb.DecisionState_DECISION_STATE_PROPOSED || mode != metasrvpb.PolicyMode_POLICY_MODE_AUTO):
			a.held[region] = openReason(earlier)
		case mode == metasrvpb.PolicyMode_POLICY_MODE_ADVISE:
			d.State = metasrvpb.DecisionState_DECISION_STATE_PROPOSED
			a.accepted = append(a.accepted, d)
		default:
			if why := l.tryStart(p); why != "" {
				a.held[region], a.waits = why, true
				continue
			}
			d.State = metasrvpb.DecisionState_DECISION_STATE_ADMITTED
			a.started++
			a.accepted = append(a.accepted, d)
		}
	}
	return a
}
