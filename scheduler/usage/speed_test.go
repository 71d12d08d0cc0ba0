package usage

import (
	"math"
	"math/rand/v2"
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
		s, ids := NewSpeeds(time.Minute), []metasrv.NodeID{1, 2, 3}
		for minute := range int64(30) {
			for i, cpu := range []float64{test.first, test.others, test.others} {
				s.Add(ids[i], time.Unix(60*minute, 0), 1000*test.load, 1000, cpu)
			}
		}
		if got, _ := s.Compare(ids); math.Abs(got[0]/test.want-1) > 0.1 || got[1] != 1 || got[2] != 1 {
			t.Errorf("%s: the speeds are %.2f, want %g for the first", name, got, test.want)
		}
	}
}

// The CPU usage of a busy datanode stops at 100 %. That doesn't make it faster than the others.
func TestSaturatedDatanodeIsNotFast(t *testing.T) {
	s, ids, r := NewSpeeds(time.Minute), []metasrv.NodeID{1, 2, 3}, rand.New(rand.NewPCG(1, 1))
	for minute := range int64(5 * 24 * 60) {
		for i, mean := range []float64{0.9, 0.45, 0.45} {
			load := mean * (1 + 0.25*math.Sin(float64(minute)/200))
			s.Add(ids[i], time.Unix(60*minute, 0), 1000*load, 1000, min(1, (0.18+load)*(1+0.1*r.NormFloat64())))
		}
	}
	if got, _ := s.Compare(ids); got[0] > 1.25 {
		t.Errorf("the speeds are %.2f", got)
	}
}

// Other work, such as a compaction, makes a datanode slow only if it lasts.
func TestBurstOfOtherWork(t *testing.T) {
	for _, load := range []float64{0.05, 0.15, 0.4} {
		for _, minutes := range []int64{1, 2, 4, 20} {
			s, ids, slowest := NewSpeeds(time.Minute), []metasrv.NodeID{1, 2, 3}, 1.0
			for minute := range int64(120) {
				for _, id := range ids {
					cpu := 0.05 + load
					if id == 1 && minute >= 60 && minute < 60+minutes {
						cpu = 0.95
					}
					s.Add(id, time.Unix(60*minute, 0), 1000*load, 1000, cpu)
				}
				got, _ := s.Compare(ids)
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
