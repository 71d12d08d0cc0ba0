package simulate

import (
	"bytes"
	"errors"
	"math"
	"testing"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// A recorded cluster plays the loads that it had, at the same times of the day.
func TestRecorder(t *testing.T) {
	const hour, hours, start = 3600, 100, 20_000 * 24 * 3600
	busy := func(at float64) float64 { return 100 + 80*math.Sin(2*math.Pi*at/(24*hour)) }
	var file bytes.Buffer
	r := NewRecorder(&file, 3)
	for i := range 4 {
		p := RegionHistory{Table: i, MB: 100, Replicas: []int{0, 1}, Start: start, Step: hour, Length: hour}
		for h := range hours {
			p.Write = append(p.Write, float32(busy(float64(h)*hour+hour/2)))
			p.Read = append(p.Read, 0)
		}
		r.Add(p)
	}
	r.Add(RegionHistory{Table: 4, Replicas: []int{2}}) // its load isn't known
	if err := r.End("recorded", []float64{0, 0, 500}); err != nil {
		t.Fatal(err)
	}
	s, err := Read(&file)
	if err != nil {
		t.Fatal(err)
	}
	if s.Duration != 24*hour || s.History != (hours-24)*hour || len(s.Nodes) != 3 || len(s.Regions) != 5 {
		t.Errorf("the scenario has %d s after %d s, %d nodes and %d regions", s.Duration, s.History, len(s.Nodes), len(s.Regions))
	}
	if c := s.Nodes[0].Capacity; math.Abs(c/(4*180/assumedPeakUtilisation)-1) > 0.02 || s.Nodes[2].Capacity != 500 {
		t.Errorf("the capacities are %+v", s.Nodes)
	}
	curves, now := newLoadCurves(s), make([]Load, len(s.Regions))
	for at := -s.History + hour; at < s.Duration-hour; at += 600 {
		curves.evaluate(at, now)
		if want := busy(float64(at + (hours-24)*hour)); math.Abs(now[0].Write-want) > 2 {
			t.Fatalf("at %d the load is %.0f, want %.0f", at, now[0].Write, want)
		}
	}
	still, moved := Play(s, nil), Play(s, new(balance.Planner).Decide)
	if still.Moves != 0 || moved.Moves == 0 || moved.CV > still.CV/2 {
		t.Errorf("the policy made %d moves and lowered the spread from %.2f to %.2f", moved.Moves, still.CV, moved.CV)
	}
}

func TestRecorderWithoutHistory(t *testing.T) {
	r := NewRecorder(&bytes.Buffer{}, 1)
	r.Add(RegionHistory{Replicas: []int{0}})
	if err := r.End("", []float64{1}); !errors.Is(err, ErrNoHistory) {
		t.Errorf("End returns %v", err)
	}
}
