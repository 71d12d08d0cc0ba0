package server

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

func TestRemediesOfViolationsFollowTheSettings(t *testing.T) {
	m := startLeader(t)
	for _, name := range []string{"a", "b"} {
		m.configureScheduler(t, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Rule{Rule: &metasrvpb.PlacementRule{Name: name, Spread: "zone"}}})
	}
	v := &violations{
		rules:      []observed.Violation{{Rule: "removed", Regions: 1}, {Rule: "a", Regions: 2}, {Rule: "b", Regions: 3}},
		overbooked: []metasrv.NodeID{7},
	}
	risks := &observed.Risks{OneZone: 1, Zone: "eu", From: 1, To: 3}
	want := func(command string) {
		t.Helper()
		p := v.problems(m.node.View(), time.Now())
		if len(p) != 2 || !contains(p[0].Text, `"a" is violated by 2 regions`, `Also violated: "b" by 3 regions`, command) || !contains(p[1].Text, "node 7", command, "region migrate REGION --from 7") {
			t.Errorf("%v, want %q", p, command)
		}
		if n := riskNotices(risks, m.node.View(), time.Now()); len(n) != 1 || !contains(n[0], "only in zone eu", command, "--from 1 --to 3") {
			t.Errorf("%q, want %q", n, command)
		}
	}
	set := func(mode metasrvpb.PolicyMode) {
		m.configureScheduler(t, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{
			Policy: &metasrvpb.PolicySetting{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES, Mode: mode},
		}})
	}
	want("status --wait")
	set(metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
	want("decision approve")
	m.configureScheduler(t, pauseRequest())
	want("scheduler resume")
	set(metasrvpb.PolicyMode_POLICY_MODE_OFF)
	want("set rules auto")
}
