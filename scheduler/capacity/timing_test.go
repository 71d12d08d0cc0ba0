package capacity

import (
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/load"
)

// With short times, a datanode is removed soon after the load has gone. The forecast beyond the
// horizon neither prevents that nor adds a datanode.
func TestShortTimes(t *testing.T) {
	short := Timing{Ahead: time.Minute, Past: 2 * time.Minute, AddRest: 20 * time.Second, RemoveRest: time.Minute}
	for _, test := range []struct {
		name  string
		loads []float32 // of each of four datanodes in the last minutes, the latest one last
		ahead float32
		times Timing
		want  metasrvpb.DecisionKind
	}{
		{"idle for two minutes", []float32{900, 900, 100, 100}, 100, short, kindRemove},
		{"idle for a minute", []float32{900, 900, 900, 100}, 100, short, 0},
		{"known for a minute", []float32{100}, 100, short, 0},
		{"idle, but busy later", []float32{900, 900, 100, 100}, 900, short, kindRemove},
		{"idle, with the usual times", []float32{900, 900, 100, 100}, 100, defaultTimes, 0},
		{"busy later, with the usual times", []float32{900, 900, 100, 100}, 900, defaultTimes, kindAdd},
	} {
		var c Cluster
		for id := range 4 {
			r := history.Report{Present: load.Load{Write: 100}}
			for i, l := range test.loads {
				start := noon.Add(time.Duration(i-len(test.loads)) * time.Minute)
				r.Minutes = append(r.Minutes, history.Interval{Start: start.Unix(), Mean: load.Load{Write: l}})
			}
			for range 24 {
				r.Forecasts = append(r.Forecasts, history.Forecast{Load: load.Load{Write: test.ahead}})
			}
			n := nodes(id+1, 0, 0, 0)[id]
			n.Ahead = nil
			n.setLoads(r, noon.Add(5*time.Second), test.times, func(l load.Load) float64 { return float64(l.Write) })
			c.Nodes = append(c.Nodes, n)
		}
		got := metasrvpb.DecisionKind(0)
		if advice := Decide(noon, c, test.times); len(advice) > 0 {
			got = advice[0].Kind
		}
		if got != test.want {
			t.Errorf("%s: %s, want %s", test.name, got, test.want)
		}
	}
}

// No datanode is removed at night if the morning would soon add one again.
func TestNothingIsRemovedForAShortTime(t *testing.T) {
	morning := Cluster{Nodes: nodes(4, 1000, 1000, 1000, 1000, 1000, 2900)}
	for ahead, want := range map[time.Duration]int{time.Hour: 1, 3 * time.Hour: 1, 6 * time.Hour: 0} {
		if got := Decide(noon, morning, Timing{Ahead: ahead, Past: time.Hour}); len(got) != want {
			t.Errorf("with the forecast for %s: %+v, want %d pieces of advice", ahead, got, want)
		}
	}
}

// The times needn't be whole hours.
func TestPartsOfHoursAhead(t *testing.T) {
	for _, test := range []struct {
		name  string
		loads []float64 // now, in an hour, in two hours
		ahead time.Duration
		want  time.Duration // until the datanode is needed, or 0
	}{
		{"75 % in 30 minutes", []float64{2400, 3600, 3600}, 40 * time.Minute, 30 * time.Minute},
		{"75 % after the time", []float64{2400, 3600, 3600}, 20 * time.Minute, 0},
		{"75 % in 75 minutes", []float64{2400, 2800, 3600}, 90 * time.Minute, 75 * time.Minute},
		{"75 % in 75 minutes, after the time", []float64{2400, 2800, 3600}, 70 * time.Minute, 0},
	} {
		got := Decide(noon, Cluster{Nodes: nodes(4, 2400, test.loads[0], test.loads[1:]...)}, Timing{Ahead: test.ahead, Past: time.Hour})
		switch {
		case test.want == 0 && len(got) > 0:
			t.Errorf("%s: %+v, want no advice", test.name, got)
		case test.want > 0 && (len(got) != 1 || got[0].Needed.Sub(noon).Round(time.Second) != test.want):
			t.Errorf("%s: %+v, want a datanode in %s", test.name, got, test.want)
		}
	}
}

// A person who has rejected advice isn't asked again soon, however short the times are.
func TestCooldownAfterARejection(t *testing.T) {
	short := Timing{Ahead: time.Minute, Past: time.Minute, AddRest: time.Minute, RemoveRest: time.Minute}
	for _, kind := range []metasrvpb.DecisionKind{kindAdd, kindRemove, kindReplace} {
		d := &metasrvpb.Decision{Kind: kind, State: metasrvpb.DecisionState_DECISION_STATE_REJECTED, EndedAtMs: noon.UnixMilli()}
		if short.isCooldownOver(noon.Add(5*time.Hour), kind, d) || !short.isCooldownOver(noon.Add(6*time.Hour), kind, d) {
			t.Errorf("%s doesn't rest for 6 hours", kind)
		}
	}
}
