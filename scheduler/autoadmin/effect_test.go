package autoadmin

import (
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// moved returns a decision that should take 10 % from node 1 to node 2, from 60 % and 20 %.
func moved(at time.Time, from, to float64) *metasrvpb.Decision {
	return &metasrvpb.Decision{
		Policy: balancePolicy, State: metasrvpb.DecisionState_DECISION_STATE_DONE, FromNodeId: 1, ToNodeId: 2,
		DecidedAtMs: at.UnixMilli(), EndedAtMs: at.Add(time.Minute).UnixMilli(),
		Before:   &metasrvpb.LoadBalance{FromUtilisation: 0.6, ToUtilisation: 0.2},
		Expected: &metasrvpb.LoadBalance{FromUtilisation: 0.5, ToUtilisation: 0.3},
		Measured: &metasrvpb.LoadBalance{FromUtilisation: from, ToUtilisation: to},
	}
}

func TestEffect(t *testing.T) {
	at := time.Unix(1_700_000_000, 0)
	small := moved(at, 0.6, 0.2)
	small.Expected = &metasrvpb.LoadBalance{FromUtilisation: 0.595, ToUtilisation: 0.205}
	unknown := moved(at, 0, 0)
	unknown.Measured = nil
	two := moved(at, 0.4, 0.4)
	for _, test := range []struct {
		name       string
		d          *metasrvpb.Decision
		others     []*metasrvpb.Decision
		ok, failed bool
	}{
		{"as expected", moved(at, 0.5, 0.3), nil, true, false},
		{"the whole load has risen", moved(at, 0.8, 0.6), nil, true, false},
		{"nothing gained", moved(at, 0.6, 0.2), nil, true, true},
		{"too small to be seen", small, nil, false, false},
		{"not measured", unknown, nil, false, false},
		{"two at once", two, []*metasrvpb.Decision{moved(at.Add(time.Minute), 0.4, 0.4)}, true, false},
		{"only one of two has helped", moved(at, 0.57, 0.24), []*metasrvpb.Decision{moved(at.Add(time.Minute), 0, 0)}, true, true},
		{"another one much later", moved(at, 0.56, 0.24), []*metasrvpb.Decision{moved(at.Add(time.Hour), 0, 0)}, true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			e, ok := effectOf(test.d, append(test.others, test.d), minMeasurableGain)
			if ok != test.ok || ok && e.isIneffective() != test.failed {
				t.Errorf("effect %+v, %t", e, ok)
			}
		})
	}
}

func TestDisappointingPolicy(t *testing.T) {
	at := time.Unix(1_700_000_000, 0)
	list := func(good, bad int) (all []*metasrvpb.Decision) {
		for i := range good + bad {
			d := moved(at.Add(-time.Duration(i)*time.Hour), 0.6, 0.2)
			if i >= bad {
				d.Measured = d.Expected
			}
			all = append(all, d)
		}
		return all
	}
	long := at.Add(-100 * time.Hour)
	for _, test := range []struct {
		name  string
		all   []*metasrvpb.Decision
		since time.Time
		want  bool
	}{
		{"none", nil, long, false},
		{"four bad ones", list(0, 4), long, false},
		{"four of eight", list(4, 4), long, false},
		{"six of eight", list(2, 6), long, true},
		{"bad ones before a person chose auto", list(0, 8), at.Add(-3 * time.Hour), false},
	} {
		if why := downgradeReason(balancePolicy, test.all, test.since, minMeasurableGain); (why != "") != test.want {
			t.Errorf("%s: %q", test.name, why)
		}
	}
	if downgradeReason(reliefPolicy, list(0, 8), long, minMeasurableGain) != "" {
		t.Error("a policy is evaluated by the decisions of another one")
	}
	fromFullDisk := list(0, 8)
	for _, d := range fromFullDisk {
		d.Policy = reliefPolicy
	}
	if why := downgradeReason(reliefPolicy, fromFullDisk, long, minMeasurableGain); why != "" {
		t.Errorf("moves away from a full disk are evaluated by the load: %s", why)
	}
}
