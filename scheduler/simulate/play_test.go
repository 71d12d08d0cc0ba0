package simulate

import (
	"fmt"
	"testing"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// workedExample returns a small scenario whose stats can be calculated by hand.
func workedExample() *Scenario {
	constant := func(load float64) []Part { return []Part{{Series: "one", Scale: load}} }
	return &Scenario{
		Step: 60, History: 3600, Duration: 7200, CopyMBps: 50, CopyCost: 0.6,
		Nodes: []Node{{Capacity: 1000}, {Capacity: 1000}, {Capacity: 1000}},
		Regions: []Region{
			{MB: 3000, Replicas: []int{0, 1}, Write: constant(300), Read: constant(100)},
			{MB: 6000, Replicas: []int{0, 1}, Write: constant(200), Read: constant(100)},
			{MB: 1000, Replicas: []int{2}, Write: constant(100), Read: constant(50)},
		},
		Events: []Event{{At: 3600, Kind: EventSlow, Node: 2, Factor: 0.5}},
		Series: map[string]Series{"one": {Step: 60, Values: []float64{1, 1}}},
	}
}

// script returns a policy that replays the decisions of a log.
func script(log ...Entry) Policy {
	return func(at int64, _ *balance.Cluster) (decided []balance.Decision) {
		for _, e := range log {
			if e.At == at {
				decided = append(decided, balance.Decision{Op: e.Op, Region: e.Region, From: e.From, To: e.To, Why: e.Why})
			}
		}
		return decided
	}
}

func (f Stats) String() string {
	return fmt.Sprintf("CV %.4f max %.4f peak %.2f %.2f, %d moves of %.2f GB, %d leads, %d refused",
		f.CV, f.MaxCV, f.PeakP50, f.PeakP99, f.Moves, f.GB, f.Leads, f.Refused)
}

func TestWorkedExample(t *testing.T) {
	for _, test := range []struct {
		name string
		log  []Entry
		want string
	}{
		{"nothing moves", nil, "CV 0.4159 max 0.5051 peak 0.70 0.70, 0 moves of 0.00 GB, 0 leads, 0 refused"},
		{
			"a move and a new leader",
			[]Entry{{At: 600, Op: "move", Region: 1, From: 0, To: 2}, {At: 1200, Op: "lead", Region: 0, From: 0, To: 1}},
			"CV 0.3497 max 0.4206 peak 0.90 0.90, 1 moves of 5.86 GB, 1 leads, 0 refused",
		},
		{
			"impossible decisions",
			[]Entry{
				{Op: "move", Region: 1, From: 0, To: 1},           // has a replica there
				{Op: "lead", Region: 2, From: 2, To: 0},           // has none there
				{Op: "move", Region: 3, From: 0, To: 1},           // no such region
				{Op: "move", Region: 1, From: 0, To: 3},           // no such node
				{Op: "lead", Region: 1, From: 1, To: 0},           // doesn't lead
				{At: 600, Op: "move", Region: 1, From: 0, To: 2},  // possible
				{At: 660, Op: "lead", Region: 1, From: 0, To: 1},  // is being copied
				{At: 1200, Op: "lead", Region: 0, From: 0, To: 1}, // possible
			},
			"CV 0.3497 max 0.4206 peak 0.90 0.90, 1 moves of 5.86 GB, 1 leads, 6 refused",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got := Play(workedExample(), script(test.log...)).String(); got != test.want {
				t.Errorf("got  %s\nwant %s", got, test.want)
			}
		})
	}
}

// Two copies to one node get half of its bandwidth each.
func TestCopiesShareBandwidth(t *testing.T) {
	s := workedExample()
	s.Regions[0].MB, s.Regions[1].MB = 3000, 3000
	r := Play(s, script(
		Entry{Op: "move", Region: 0, From: 0, To: 2}, Entry{Op: "move", Region: 1, From: 1, To: 2},
	))
	for step, want := range []float32{0.15, 0.18, 0.75} {
		if got := r.Utilisation[step][2]; got != want {
			t.Errorf("step %d: node 2 has %g, want %g", step, got, want)
		}
	}
}

func TestLostNode(t *testing.T) {
	s := workedExample()
	s.Events = []Event{{At: 600, Kind: EventLose, Node: 0}}
	r := Play(s, nil)
	want := []Entry{
		{At: 600, Op: "lead", Region: 0, From: 0, To: 1, Why: "node 0 is lost"},
		{At: 600, Op: "lead", Region: 1, From: 0, To: 1, Why: "node 0 is lost"},
		{At: 1200, Op: "add", Region: 1, From: 0, To: 2, Why: "node 0 is lost"}, // the larger one
		{At: 1200, Op: "add", Region: 0, From: 0, To: 2, Why: "node 0 is lost"},
	}
	if fmt.Sprint(r.Log) != fmt.Sprint(want) {
		t.Errorf("got  %v\nwant %v", r.Log, want)
	}
	if r.Moves != 0 || r.Leads != 0 {
		t.Errorf("failover and rebuilding count as %d moves and %d transfers", r.Moves, r.Leads)
	}
}
