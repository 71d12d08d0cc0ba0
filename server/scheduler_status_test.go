package server

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"

	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// A pause and a policy that was set back have a notice and a metric, until a person ends them.
func TestSchedulerNoticesAndMetrics(t *testing.T) {
	const balance = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE
	m := startLeader(t)
	want := func(notices int, parts ...string) {
		t.Helper()
		families, err := m.registry.Gather()
		var text strings.Builder
		for _, f := range families {
			if name := f.GetName(); err == nil && (strings.HasPrefix(name, "metasrv_scheduler_") || name == "metasrv_datanodes_wanted") {
				_, err = expfmt.MetricFamilyToText(&text, f)
			}
		}
		all := health.Texts(m.monitor.Notices(time.Now()))
		if err != nil || len(all) != notices || !contains(text.String()+strings.Join(all, "\n"), parts...) {
			t.Errorf("%v\n%s%q\nwant %d notices, and %q", err, text.String(), all, notices, parts)
		}
	}
	set, err := decision.SettingsOf(m.node.View())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.node.Propose(timeout(t), state.Proposal{
		Kind: storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, Payload: set.DowngradeCommand(m.node.View(), balance, "it did not help"),
	}); err != nil {
		t.Fatal(err)
	}
	m.configureScheduler(t, pauseRequest())
	want(2, "\nmetasrv_scheduler_paused 1", `set_back{policy="balance"} 1`, `set_back{policy="relief"} 0`, "\nmetasrv_datanodes_wanted 0",
		"paused (load test)", "balance back to advise: it did not help")
	loop := m.member.Term().Scheduler
	m.member.Term().Scheduler = fakeLoop{}
	want(4, "it did not help. It tries again at ")
	m.member.Term().Scheduler = loop
	m.configureScheduler(t, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Resume{Resume: true}})
	m.configureScheduler(t, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{
		Policy: &metasrvpb.PolicySetting{Policy: balance, Mode: metasrvpb.PolicyMode_POLICY_MODE_ADVISE, SetBack: true}, // the mark is ignored
	}})
	want(0, "\nmetasrv_scheduler_paused 0", `set_back{policy="balance"} 0`)
}
