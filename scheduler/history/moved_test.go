package history

import (
	"math"
	"testing"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/scheduler/load"
)

// windows records the writes of node 1 and 2 for some times 10 minutes. A node without load has no
// replicas.
func windows(s *Store, count int, writes ...float32) {
	for range count {
		end, w := max(s.lastWindowEnd, 100*24*hour)+load.Window, &peerpb.WindowEnd{}
		for i, l := range writes {
			id := uint64(i + 1)
			w.NodeIds, w.NodeLoads = append(w.NodeIds, id), append(w.NodeLoads, 0, l)
			if l == 0 {
				w.EmptiedNodeIds = append(w.EmptiedNodeIds, id)
			}
		}
		s.apply(&peerpb.LoadRecord{Number: s.latestRecord() + 1, End: end, Part: &peerpb.LoadRecord_WindowEnd{WindowEnd: w}})
	}
}

// The load of a cluster stays the same when a new datanode takes half of it. So does the sum of the
// forecasts, nearly: each history tests for itself which forecast is the better one.
func TestForecastsOfMovedLoad(t *testing.T) {
	s := NewStore()
	windows(s, 3*24*6, 800, 0)
	for window := range 2 * 24 * 6 {
		windows(s, 1, 400, 400)
		now := time.Unix(s.lastWindowEnd, 0)
		old, joined := s.Node(1, now), s.Node(2, now)
		for _, hours := range []int{1, 6, 24} {
			sum := old.Forecasts[hours-1].Load.Write + joined.Forecasts[hours-1].Load.Write
			if math.Abs(float64(sum)-800) > 80 {
				t.Fatalf("%d minutes after the move, %.0f writes are expected in %d hours, want 800", 10*(window+1), sum, hours)
			}
		}
		if l, _ := (&Loop{Store: s}).NodePeakForecast(2); l.Write < 380 {
			t.Fatalf("%d minutes after the move, %.0f writes are expected of the new datanode, want 400", 10*(window+1), l.Write)
		}
	}
}

// A new datanode replaces another one. The load history of the old one is forgotten, so the new one
// needs the whole load in its forecasts.
func TestForecastsAfterAReplacement(t *testing.T) {
	s := NewStore()
	windows(s, 3*24*6, 800, 0)
	windows(s, 1, 400, 400)
	for window := range 24 * 6 {
		windows(s, 1, 0, 800)
		for _, hours := range []int{1, 6, 24} {
			if f := s.Node(2, time.Unix(s.lastWindowEnd, 0)).Forecasts[hours-1].Load.Write; math.Abs(float64(f)-800) > 80 {
				t.Fatalf("%d minutes after the replacement, %.0f writes are expected in %d hours, want 800", 10*(window+1), f, hours)
			}
		}
	}
}

// The datanodes of a new cluster begin with their first load.
func TestForecastsOfANewCluster(t *testing.T) {
	s := NewStore()
	windows(s, 1, 0, 0)
	windows(s, 1, 300, 500)
	if f := s.Node(2, time.Unix(s.lastWindowEnd, 0)).Forecasts[5].Load.Write; math.Abs(float64(f)-500) > 5 {
		t.Errorf("%.0f writes are expected, want 500", f)
	}
}
