package regionsim

import (
	"slices"
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// believed is a wrong load that metasrv must believe if it lasts, because it is below 100 times the
// capacity.
var believed = wrongFigure{"a high load", func(r *metasrvpb.HeartbeatRequest) {
	r.NodeStat.Wcus *= 400
	for _, s := range r.GetRegionStats() {
		s.Wcus *= 400
	}
}}

// decisionsAfter returns the decisions of an even cluster in which misbehave runs, and the problems
// that the checks have found. The cluster has one datanode more than the minimum.
func decisionsAfter(t *testing.T, misbehave func(*scenario)) (decisions []*metasrvpb.Decision, problems []string) {
	s := &schedule{latency: time.Millisecond, timeouts: defaults, loadWindow: 10 * time.Second, constraints: constraints{zones: []string{"a"}}}
	problems = problemsOf(t, s, 4, func(_ *testing.T, c *scenario) {
		c.table("t", 8, 1)
		c.watchPlacement()
		time.Sleep(2 * together)
		misbehave(c)
		time.Sleep(2 * together)
		decisions = must(c.library.Scheduler().ListDecisions(c.ctx, &metasrvpb.ListDecisionsRequest{}))(c).GetDecisions()
	})
	return decisions, problems
}

func TestWrongReportsLeadToNoDecision(t *testing.T) {
	decisions, problems := decisionsAfter(t, func(c *scenario) {
		for _, wrong := range wrongFigures {
			c.misreport(c.node(1), wrong, 15*time.Second)
		}
	})
	if len(decisions)+len(problems) > 0 {
		t.Errorf("decisions: %v\nproblems: %q", decisions, problems)
	}
}

// In the same cluster and time, a believed load leads to advice, and checkFigures detects its
// figures.
func TestBelievedReportsLeadToDecisions(t *testing.T) {
	decisions, problems := decisionsAfter(t, func(c *scenario) {
		c.node(1).change(func() { c.node(1).spoil = believed.spoil })
		time.Sleep(time.Duration(len(wrongFigures)) * 15 * time.Second)
	})
	adds := func(d *metasrvpb.Decision) bool { return d.GetKind() == metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE }
	if !slices.ContainsFunc(decisions, adds) || !strings.Contains(strings.Join(problems, "\n"), "a decision rests on") {
		t.Errorf("decisions: %v\nproblems: %q", decisions, problems)
	}
}
