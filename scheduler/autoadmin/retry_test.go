package autoadmin

import (
	"slices"
	"testing"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

const (
	modeAuto   = metasrvpb.PolicyMode_POLICY_MODE_AUTO
	modeAdvise = metasrvpb.PolicyMode_POLICY_MODE_ADVISE
)

func (w *world) settings() decision.Settings {
	settings, err := decision.SettingsOf(w.View())
	if err != nil {
		w.t.Fatal(err)
	}
	return settings
}

// A stored backoff survives a new metasrv leader in each hour. In mixed versions, it is in memory.
func TestPolicyBackoffGrows(t *testing.T) {
	for _, canStore := range []bool{true, false} {
		s, r := &site{world: &world{Cluster: clustertest.New(t), t: t}}, newRounds()
		round := func() {
			if canStore {
				r.balancer = newBalancer(r.window, r.now)
			}
			if next := r.planRetry(r.now, s.settings().Policies[0], canStore); next != nil {
				if (next.Retry != nil) != canStore {
					t.Fatalf("the setting is %v", next)
				}
				s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Policy{Policy: next}})
			}
		}
		var got []int
		for _, daysInAuto := range []int{0, 1, 1, 1, 1, 1, 1, 8} {
			round()
			r.now = r.now.AddDate(0, 0, daysInAuto)
			if canStore {
				s.set(balancePolicy, modeAuto) // the controller confirms the mode
			}
			s.configure(s.settings().DowngradeCommand(s.View(), balancePolicy, "a test"))
			hours := 0
			for round(); s.settings().Mode(balancePolicy) != modeAuto && hours < 200; hours++ {
				r.now = r.now.Add(time.Hour)
				round()
			}
			got = append(got, hours)
		}
		if want := []int{6, 12, 24, 48, 96, 168, 168, 6}; !slices.Equal(got, want) {
			t.Errorf("stored %t: the backoffs are %v hours, want %v", canStore, got, want)
		}
	}
}

func TestWhichModesAreRetried(t *testing.T) {
	yearAhead := &metasrvpb.PolicyRetry{NextAtMs: newRounds().now.AddDate(1, 0, 0).UnixMilli(), BackoffMs: uint64(minPolicyBackoff.Milliseconds())}
	for name, test := range map[string]struct {
		setting *metasrvpb.PolicySetting
		want    metasrvpb.PolicyMode
	}{
		"set by a person":     {&metasrvpb.PolicySetting{Reason: "a test"}, modeAdvise},
		"stored by version 4": {&metasrvpb.PolicySetting{SetBack: true}, modeAuto},
		"stored by version 3": {&metasrvpb.PolicySetting{Reason: "5 of its last 8 decisions gained less than a third of what they promised"}, modeAuto},
		"the platform is gone": {
			&metasrvpb.PolicySetting{SetBack: true, Reason: "the platform responded with 410 Gone, so --platform-url takes no more events"}, modeAdvise,
		},
		"a clock ran ahead": {&metasrvpb.PolicySetting{SetBack: true, Retry: yearAhead}, modeAuto},
	} {
		now := newRounds().now
		o := NewSimulatedLoop(history.NewStore(), nil, now)
		test.setting.Policy, test.setting.Mode = balancePolicy, modeAdvise
		o.settings.Policies[0] = test.setting
		for _, at := range []time.Time{now, now.Add(minPolicyBackoff)} {
			o.Round(at, nil, nil, slices.Values([]Table{}))
		}
		if got := o.settings.Mode(balancePolicy); got != test.want {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestLiveRetryLeavesTheModesOfPeople(t *testing.T) {
	const capacityPolicy = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
	live(t, 0, func(t *testing.T, s *site) {
		s.set(capacityPolicy, modeAuto)
		s.set(reliefPolicy, modeAdvise)
		for _, p := range []metasrvpb.SchedulerPolicy{balancePolicy, capacityPolicy} {
			s.configure(s.settings().DowngradeCommand(s.View(), p, "a test"))
		}
		s.pass(10 * time.Minute)
		s.set(balancePolicy, modeAdvise)
		at := s.loop.RetryAtMs(capacityPolicy)
		s.lead()
		if s.pass(time.Minute); at == 0 || s.loop.RetryAtMs(capacityPolicy) != at {
			t.Fatalf("the retry was at %d, and is at %d for the next metasrv leader", at, s.loop.RetryAtMs(capacityPolicy))
		}
		s.end()
		time.Sleep(minPolicyBackoff)
		s.end = nil
		s.lead()
		if s.pass(time.Minute); s.mode(capacityPolicy) != modeAuto || s.mode(balancePolicy) != modeAdvise || s.mode(reliefPolicy) != modeAdvise {
			t.Errorf("the policies are %v", s.settings().Policies)
		}
	})
}
