package autoadmin

import (
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func readingOf(load, cpu float64) nodeReading {
	return nodeReading{utilisation: min(1, cpu), load: load, capacity: 1, saturated: cpu > saturatedCPU}
}

// The decision should take 10 % from a node at 60 % to a node at 20 %.
func TestGainRatio(t *testing.T) {
	const unknown = -1
	for name, test := range map[string]struct {
		from, to        nodeReading
		threshold, want float64
	}{
		"as expected":              {readingOf(0.5, 0.5), readingOf(0.3, 0.3), 0.02, 1},
		"demand has risen":         {readingOf(0.54, 0.54), readingOf(0.38, 0.38), 0.02, 1},
		"the region has gone idle": {readingOf(0.5, 0.5), readingOf(0.2, 0.2), 0.02, unknown},
		"a job with cheap units":   {readingOf(0.9, 0.6), readingOf(0.7, 0.3), 0.02, unknown},
		"other work on the source": {readingOf(0.5, 0.9), readingOf(0.3, 0.3), 0.02, 0.5},
		"the source is saturated":  {readingOf(0.5, 1), readingOf(0.3, 0.3), 0.02, 1},
		"nothing gained":           {readingOf(0.5, 0.6), readingOf(0.3, 0.2), 0.02, 0},
		"within the noise":         {readingOf(0.5, 0.6), readingOf(0.3, 0.2), 0.3, unknown},
		"not measured":             {nodeReading{}, nodeReading{}, 0.02, unknown},
	} {
		got, ok := gainRatio(nodeEffect{readingOf(0.6, 0.6), test.from, -0.1}, nodeEffect{readingOf(0.2, 0.2), test.to, 0.1}, test.threshold)
		if ok != (test.want != unknown) || ok && math.Abs(got-test.want) > 1e-9 {
			t.Errorf("%s: %g, %t; want %g", name, got, ok, test.want)
		}
	}
}

func TestDemandNeverFailsADecision(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		node := func(promised float64) nodeEffect {
			base, slope := rapid.Float64Range(0, 0.3).Draw(t, "base"), rapid.Float64Range(0.4, 3).Draw(t, "slope")
			before := rapid.Float64Range(0, 1.5).Draw(t, "load")
			after := max(0, before+promised+rapid.Float64Range(-0.5, 0.5).Draw(t, "demand"))
			return nodeEffect{readingOf(before, base+slope*before), readingOf(after, base+slope*after), promised}
		}
		if ratio, ok := gainRatio(node(-0.1), node(0.1), minMeasurableGain); ok && ratio < minGainRatio {
			t.Errorf("the gain ratio is %g", ratio)
		}
	})
}

func TestTrackRecord(t *testing.T) {
	for name, test := range map[string]struct {
		ratios []float64
		apart  time.Duration
		want   bool
	}{
		"four bad ones":    {[]float64{0, 0, 0, 0}, time.Hour, false},
		"four of eight":    {[]float64{0, 0, 0, 0, 0, 1, 1, 1, 1}, time.Hour, false},
		"six of eight":     {[]float64{1, 1, 1, 1, 0, 0, 0, 0, 0, 0}, time.Hour, true},
		"at the same time": {[]float64{0, 0, 0, 0, 0, 0}, time.Minute, false},
	} {
		var r trackRecord
		for i, ratio := range test.ratios {
			ended := time.Unix(0, 0).Add(time.Duration(i) * test.apart)
			r.add(ended.Add(minMeasureDelay), &metasrvpb.Decision{EndedAtMs: ended.UnixMilli()}, ratio)
		}
		if why := r.downgradeReason(); (why != "") != test.want {
			t.Errorf("%s: %q", name, why)
		}
	}
}

// Regions move from node 1 to node 2, and the policy is one failure short of a setback.
func TestLiveOnlyFaultsSetAPolicyBack(t *testing.T) {
	for name, fault := range map[string]func(*metasrvpb.NodeStat){
		"no fault":                  nil,
		"the utilisation stays":     func(n *metasrvpb.NodeStat) { n.CpuUsage = 0.5 },
		"replicas claim their load": func(n *metasrvpb.NodeStat) { n.CpuUsage, n.Wcus = 0.5, 500 },
	} {
		t.Run(name, func(t *testing.T) {
			live(t, 2, func(t *testing.T, s *site) {
				s.writes = each(90)
				if fault != nil {
					s.change = func(_ metasrv.NodeID, req *metasrvpb.HeartbeatRequest) { fault(req.NodeStat) }
				}
				s.spread("t", 4)
				s.pass(time.Minute)
				s.loop.trackRecords[balancePolicy].gainRatios = make([]float64, failureThreshold-1)
				s.pass(25 * time.Minute)
				if mode := s.mode(balancePolicy); (mode == metasrvpb.PolicyMode_POLICY_MODE_ADVISE) != (fault != nil) {
					s.tell(20)
					t.Errorf("%s; results: %v", mode, s.loop.trackRecords[balancePolicy])
				}
			})
		})
	}
}
