package regionsim

import (
	"slices"
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// plausibleLoad is a wrong load that metasrv must accept if it lasts, because it is below 100 times
// the capacity.
var plausibleLoad = statCorruption{"a high load", func(r *metasrvpb.HeartbeatRequest) {
	r.NodeStat.Wcus *= 400
	for _, s := range r.GetRegionStats() {
		s.Wcus *= 400
	}
}}

// decisionsAfter returns the decisions of a balanced cluster in which misbehave runs, and the
// problems that the checks have found. The cluster has one datanode more than the minimum.
func decisionsAfter(t *testing.T, misbehave func(*scenario)) (decisions []*metasrvpb.Decision, problems []string) {
	s := &schedule{latency: time.Millisecond, timeouts: defaults, loadWindow: 10 * time.Second, zones: []string{"a"}}
	problems = problemsOf(t, s, 4, func(_ *testing.T, c *scenario) {
		c.table("t", 8, 1)
		c.watchPlacement()
		time.Sleep(2 * simultaneousWindow)
		misbehave(c)
		time.Sleep(2 * simultaneousWindow)
		decisions = must(c.operator.Scheduler().ListDecisions(c.ctx, &metasrvpb.ListDecisionsRequest{}))(c).GetDecisions()
	})
	return decisions, problems
}

func TestWrongReportsLeadToNoDecision(t *testing.T) {
	decisions, problems := decisionsAfter(t, func(c *scenario) {
		for _, wrong := range statCorruptions {
			c.misreport(c.node(1), wrong, 15*time.Second)
		}
	})
	if len(decisions)+len(problems) > 0 {
		t.Errorf("decisions: %v\nproblems: %q", decisions, problems)
	}
}

// In the same cluster and time, an accepted load leads to advice, and checkDecisionLoad detects its
// stats.
func TestAcceptedReportsLeadToDecisions(t *testing.T) {
	decisions, problems := decisionsAfter(t, func(c *scenario) {
		c.node(1).change(func() { c.node(1).corrupt = plausibleLoad.spoil })
		time.Sleep(time.Duration(len(statCorruptions)) * 15 * time.Second)
	})
	adds := func(d *metasrvpb.Decision) bool { return d.GetKind() == metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE }
	if !slices.ContainsFunc(decisions, adds) || !strings.Contains(strings.Join(problems, "\n"), "a decision rests on") {
		t.Errorf("decisions: %v\nproblems: %q", decisions, problems)
	}
}
