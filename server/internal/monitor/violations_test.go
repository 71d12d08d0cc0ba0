package monitor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/observed"
)

func TestRemediesOfViolationsFollowTheSettings(t *testing.T) {
	node := memory.New(decision.NewApplier())
	configure := func(command *storagepb.ConfigureScheduler) {
		t.Helper()
		if _, err := node.Propose(t.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, Payload: command}); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"a", "b"} {
		configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Rule{Rule: &metasrvpb.PlacementRule{Name: name, Spread: "zone"}}})
	}
	v := &placementViolations{
		rules:      []observed.RuleViolation{{Rule: "removed", Regions: 1}, {Rule: "a", Regions: 2}, {Rule: "b", Regions: 3}},
		overbooked: []metasrv.NodeID{7},
	}
	risks := &observed.Risks{OneZone: 1, Zone: "eu", From: 1, To: 3}
	want := func(command string) {
		t.Helper()
		settings, err := decision.SettingsOf(node.View())
		if err != nil {
			t.Fatal(err)
		}
		s := &snapshot{now: time.Now(), scheduler: &settings, violations: v, risks: risks}
		p := violationProblems(s)
		if len(p) != 2 || !containsAll(p[0].String(), `"a" is violated by 2 regions`, `Also violated: "b" by 3 regions`, command) ||
			!containsAll(p[1].String(), "node 7", command, "region migrate REGION --from 7") {
			t.Errorf("%v, want %q", p, command)
		}
		if n := riskNotices(s); len(n) != 1 || !containsAll(n[0].String(), "only in zone eu", command, "--from 1 --to 3") {
			t.Errorf("%q, want %q", n, command)
		}
	}
	set := func(mode metasrvpb.PolicyMode) {
		configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Policy{
			Policy: &metasrvpb.PolicySetting{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES, Mode: mode},
		}})
	}
	want("status --wait")
	set(metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
	want("decision approve")
	configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Pause{Pause: &metasrvpb.SchedulerPause{SinceMs: time.Now().UnixMilli()}}})
	want("scheduler resume")
	set(metasrvpb.PolicyMode_POLICY_MODE_OFF)
	want("set rules auto")
}

// containsAll reports whether a text contains all parts.
func containsAll(text string, parts ...string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}
