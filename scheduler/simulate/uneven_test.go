package simulate

import (
	"fmt"
	"slices"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/scheduler/balance"
)

// emptyCluster returns a scenario with equal nodes and no regions.
func emptyCluster(nodes int, history, duration int64) *Scenario {
	s := constant(nodes, 0)
	s.History, s.Duration, s.CopyCost = history, duration, 0.6
	return s
}

// evenPair returns the nodes of the i-th region, so that all pairs of the nodes occur.
func evenPair(i, firstNode, nodes int) []int {
	return []int{firstNode + i%nodes, firstNode + (i+1+i/nodes%(nodes-1))%nodes}
}

func flatLoad(scale float64) []Part { return []Part{{Series: "one", Scale: scale}} }

// pulse returns a series of the given length that is 1 in [from, to), and otherwise idle.
func pulse(step float64, length, from, to int, idle float64) Series {
	s := Series{Step: step}
	for i := range length {
		s.Values = append(s.Values, max(idle, bit(i >= from && i < to)))
	}
	return s
}

func movesWhere(r *Result, matches func(Entry) bool) []Entry {
	return slices.DeleteFunc(slices.Clone(r.Log), func(e Entry) bool { return e.Op != balance.Move || !matches(e) })
}

// 20 SSD nodes are at 96 %, and 10 more are added. Rules keep an archive on 16 idle HDD nodes.
func TestIdleTierDoesNotBlockBalance(t *testing.T) {
	s := emptyCluster(46, hour, 4*hour)
	ssd, hdd := map[string]string{"tier": "ssd"}, map[string]string{"tier": "hdd"}
	s.Rules = []Rule{{Name: "hot", Require: ssd, Tables: []int{0}}, {Name: "cold", Require: hdd, Tables: []int{1}}}
	for i := range s.Nodes {
		s.Nodes[i].Labels = &ssd
		if i >= 30 {
			s.Nodes[i].Labels = &hdd
		} else if i >= 20 {
			s.Nodes[i].Absent, s.Events = true, append(s.Events, Event{At: 600, Kind: EventAdd, Node: i})
		}
	}
	for i := range 400 {
		s.Regions = append(s.Regions, Region{MB: 2000, Replicas: evenPair(i, 0, 20), Write: flatLoad(24)})
	}
	for i := range 160 {
		s.Regions = append(s.Regions, Region{Table: 1, MB: 2000, Replicas: evenPair(i, 30, 16), Write: flatLoad(1)})
	}
	if r := balanced(s); r.PeakP50 >= 0.75 {
		t.Errorf("%v; want the busiest node below 0.75 half of the time", r.Figures)
	}
}

// Twelve daily jobs each take a quarter of two nodes for 2 hours. A node is added after a day.
func TestDailyJobsDoNotStopBalance(t *testing.T) {
	suite.Simulation(t)
	s := emptyCluster(9, 4*oneDay, 30*hour)
	s.Step, s.Series["job"] = 120, pulse(1800, 48, 0, 4, 0.01)
	s.Nodes[8].Absent, s.Events = true, []Event{{At: oneDay, Kind: EventAdd, Node: 8}}
	for i := range 160 {
		s.Regions = append(s.Regions, Region{Table: i / 20, MB: 10000, Replicas: evenPair(i, 0, 8), Write: flatLoad(10)})
	}
	for i := range 12 {
		job := []Part{{Series: "job", Shift: float64(i * 2 * hour), Scale: 250}}
		s.Regions = append(s.Regions, Region{Table: 10 + i, MB: 10000, Replicas: evenPair(i, 0, 8), Write: job})
	}
	r := balanced(s)
	if got := len(movesWhere(r, func(e Entry) bool { return e.To == 8 })); got < 20 || r.SetBack != "" {
		t.Errorf("the new node got %d replicas, want at least 20; set back: %q", got, r.SetBack)
	}
}

// A region with two replicas fits only on the one large node.
func TestRegionIsSplitForSmallNodes(t *testing.T) {
	s := emptyCluster(7, 2*hour, 12*hour)
	s.Split, s.Nodes[0].Capacity = true, 4000
	s.Regions = []Region{{MB: 2000, Replicas: []int{0, 1}, Write: flatLoad(1500)}}
	if r := balanced(s); r.PeakP50 >= 1 {
		t.Errorf("%v, %d splits; want no lasting overload", r.Figures, r.Splits)
	}
}

// Four regions have bursts about every 3 hours, each a large part of a node.
func TestBurstsDoNotShuffleOtherTenants(t *testing.T) {
	suite.Simulation(t)
	for name, bursts := range map[string]struct {
		minutes             int
		reads, writes, idle float64
	}{
		"half an hour":   {minutes: 30, reads: 600},
		"ten minutes":    {minutes: 10, reads: 600},
		"an hour":        {minutes: 60, reads: 600},
		"writes":         {minutes: 30, writes: 400},
		"on a base load": {minutes: 30, reads: 600, idle: 0.25},
	} {
		t.Run(name, func(t *testing.T) {
			s := emptyCluster(8, 2*oneDay, 2*oneDay)
			for i := range 160 {
				s.Regions = append(s.Regions, Region{Table: i / 20, MB: 10000, Replicas: evenPair(i, 0, 8), Write: flatLoad(10), Read: flatLoad(4)})
			}
			for i, period := range []int{173, 199, 223, 251} {
				series := fmt.Sprint("burst", i)
				s.Series[series] = pulse(60, period, 100, 100+bursts.minutes, bursts.idle)
				s.Regions = append(s.Regions, Region{
					Table: 10, MB: 10000, Replicas: []int{2 * i, 2*i + 1},
					Read: []Part{{Series: series, Scale: bursts.reads}}, Write: []Part{{Series: series, Scale: bursts.writes}},
				})
			}
			r := balanced(s)
			checkThresholds(t,
				threshold{"moves", float64(r.Moves), 159}, threshold{"undone moves", float64(r.Undone), 15},
				threshold{"p99 of the busiest node", r.PeakP99, 1.05 * Play(s, nil).PeakP99},
			)
		})
	}
}

// Each day a new table takes the writes, on six of eight nodes. Without moves, the peak is 60 %.
func TestNewTableEachDayKeepsThePeak(t *testing.T) {
	suite.Simulation(t)
	s := emptyCluster(8, 2*oneDay, 3*oneDay)
	s.Series["first day"] = pulse(300, 5*oneDay/300, 0, oneDay/300, 0)
	for i := range 40 {
		s.Regions = append(s.Regions, Region{MB: 5000, Replicas: evenPair(i, 0, 8), Write: flatLoad(25)})
	}
	for table := 1; table <= 5; table++ {
		created := int64(table-3) * oneDay
		s.Lifetimes = append(s.Lifetimes, Lifetime{Table: table, At: created, For: 2 * oneDay})
		for i := range 3 {
			node, writes := 2*(3*table+i)%8, []Part{{Series: "first day", Shift: float64(-created), Scale: 350}}
			s.Regions = append(s.Regions, Region{Table: table, MB: 100, Grow: 1, Replicas: []int{node, node + 1}, Write: writes})
		}
	}
	checkThresholds(t, threshold{"p99 with tables created on their day", balanced(s).PeakP99, 1.05 * playWithoutBalance(s).PeakP99})
	s.Lifetimes = nil
	checkThresholds(t, threshold{"p99 with tables created in advance", balanced(s).PeakP99, 1.05 * playWithoutBalance(s).PeakP99})
}
