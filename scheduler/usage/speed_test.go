package usage

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
)

func TestSpeeds(t *testing.T) {
	for name, test := range map[string]struct {
		// load is that of all datanodes. first and others are their CPU usages.
		load, first, others, want float64
	}{
		"the same other work":          {0.1, 0.32, 0.32, 1},
		"more other work":              {0.1, 0.32, 0.2, 1},
		"all overstate their capacity": {0.3, 0.9, 0.9, 1},
		"half as fast":                 {0.45, 0.9, 0.45, 0.5},
		"twice as fast":                {0.45, 0.45, 0.9, 2},
		"no CPU usage is reported":     {0.45, 0, 0, 1},
	} {
		s, ids := NewSpeedEstimator(), []metasrv.NodeID{1, 2, 3}
		for minute := range int64(30) {
			for i, cpu := range []float64{test.first, test.others, test.others} {
				s.AddSample(ids[i], 1000*test.load, 1000, cpu)
			}
			s.UpdateEstimates(time.Unix(60*minute, 0))
		}
		if got, _ := s.RelativeSpeeds(ids); math.Abs(got[0]/test.want-1) > 0.1 || got[1] != 1 || got[2] != 1 {
			t.Errorf("%s: the speeds are %.2f, want %g for the first", name, got, test.want)
		}
	}
}

// The CPU usage of a busy datanode stops at 100 %. That doesn't make it faster than the others.
func TestSaturatedDatanodeIsNotFast(t *testing.T) {
	s, ids, r := NewSpeedEstimator(), []metasrv.NodeID{1, 2, 3}, rand.New(rand.NewPCG(1, 1))
	for minute := range int64(5 * 24 * 60) {
		for i, mean := range []float64{0.9, 0.45, 0.45} {
			load := mean * (1 + 0.25*math.Sin(float64(minute)/200))
			s.AddSample(ids[i], 1000*load, 1000, min(1, (0.18+load)*(1+0.1*r.NormFloat64())))
		}
		s.UpdateEstimates(time.Unix(60*minute, 0))
	}
	if got, _ := s.RelativeSpeeds(ids); got[0] > 1.25 {
		t.Errorf("the speeds are %.2f", got)
	}
}

// Other work, such as a compaction, makes a datanode slow only if it lasts.
func TestBurstOfOtherWork(t *testing.T) {
	for _, load := range []float64{0.05, 0.15, 0.4} {
		for _, minutes := range []int64{1, 2, 4, 20} {
			s, ids, slowest := NewSpeedEstimator(), []metasrv.NodeID{1, 2, 3}, 1.0
			for minute := range int64(120) {
				for _, id := range ids {
					cpu := 0.05 + load
					if id == 1 && minute >= 60 && minute < 60+minutes {
						cpu = 0.95
					}
					s.AddSample(id, 1000*load, 1000, cpu)
				}
				s.UpdateEstimates(time.Unix(60*minute, 0))
				got, _ := s.RelativeSpeeds(ids)
				if slowest = min(slowest, got[0]); minute == 119 && got[0] < 0.9 {
					t.Errorf("load %g, a burst of %d minutes: the speed stays at %.2f", load, minutes, got[0])
				}
			}
			if lasts := minutes == 20; !lasts && slowest < 1 || lasts && load > 0.1 && slowest > 0.55 {
				t.Errorf("load %g, a burst of %d minutes: the lowest speed is %.2f", load, minutes, slowest)
			}
		}
	}
}

// The CPU time of a request changes with the kind of work, on all datanodes at once.
func TestCommonChangeIsNoSpeed(t *testing.T) {
	for seed := range uint64(20) {
		s, ids, r := NewSpeedEstimator(), []metasrv.NodeID{1, 2, 3, 4, 5, 6, 7, 8}, rand.New(rand.NewPCG(seed, 1))
		for minute := range int64(300) {
			cost := []float64{2, 1, 1.5, 1, 2}[minute/60]
			for _, id := range ids {
				load := (0.1 + 0.02*float64(id)) * (0.8 + 0.4*r.Float64())
				s.AddSample(id, 1000*load, 1000, (0.03+cost*load)*(1+0.05*r.NormFloat64()))
			}
			s.UpdateEstimates(time.Unix(60*minute, 0))
			got, all := s.RelativeSpeeds(ids)
			if slices.Min(got) < 0.85 || slices.Max(got) > 1.2 || minute == 299 && (all < 0.45 || all > 0.75) {
				t.Errorf("seed %d, minute %d: the speeds are %.2f, and all can serve %.2f of their capacity", seed, minute, got, all)
				break
			}
		}
	}
}

// A compaction on all datanodes doesn't make a nearly idle cluster look busy.
func TestBurstOnAllDatanodes(t *testing.T) {
	s, ids := NewSpeedEstimator(), []metasrv.NodeID{1, 2, 3}
	for minute := range int64(604) {
		load := 0.05 + 0.3*float64(minute%2)*float64(1-minute/590)
		for _, id := range ids {
			s.AddSample(id, 1000*load, 1000, 0.05+load+0.85*float64(minute/600))
		}
		s.UpdateEstimates(time.Unix(60*minute, 0))
	}
	if speeds, all := s.RelativeSpeeds(ids); all < 1 || slices.Min(speeds) < 1 {
		t.Errorf("the speeds are %.2f, and all can serve %.2f of their capacity", speeds, all)
	}
}

// A steeper slope with a lower base doesn't lower the speed while the CPU usage is the same.
func TestTiltedLineIsNoSpeed(t *testing.T) {
	for base, want := range map[float64]float64{0: 1, 0.1: 0.75} {
		s := NewSpeedEstimator()
		for id, line := range []cpuModel{{base: base, slope: 2}, {base: 0.1, slope: 1.5}, {base: 0.1, slope: 1.5}} {
			s.byNode[metasrv.NodeID(id)] = &nodeEstimate{cpuModel: line, meanLoad: 0.2}
		}
		if got, _ := s.RelativeSpeeds([]metasrv.NodeID{0, 1, 2}); got[0] != want {
			t.Errorf("with the base %g, the speeds are %.2f, want %g for the first", base, got, want)
		}
	}
}
