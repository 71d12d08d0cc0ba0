package simulate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/metasrv/metasrv/scheduler/decision"
)

// maxSteps limits the number of steps in a scenario's duration and in its history, because
// statistics are kept in memory for every step.
const maxSteps = 1_000_000

// validate returns an error that names the first invalid value in s.
func (s *Scenario) validate() error {
	switch {
	case s.Step <= 0:
		return fmt.Errorf("step is %d; it must be above 0", s.Step)
	case s.Duration < s.Step:
		return fmt.Errorf("duration is %d; it must be at least one step", s.Duration)
	case s.History < 0:
		return fmt.Errorf("history is %d; it can't be negative", s.History)
	case s.Duration/s.Step > maxSteps || s.History/s.Step > maxSteps:
		return fmt.Errorf("duration and history have more than %d steps", maxSteps)
	case s.CopyMBps <= 0:
		return fmt.Errorf("copy_mbps is %g; it must be above 0", s.CopyMBps)
	case s.CopyCost < 0:
		return fmt.Errorf("copy_cost is %g; it can't be negative", s.CopyCost)
	case s.LeadCost < 0:
		return fmt.Errorf("lead_cost is %g; it can't be negative", s.LeadCost)
	case s.SplitMB != 0 && (!s.Split || s.SplitMB < decision.MinSplitBytes/1e6 || s.SplitMB > 1e12):
		return fmt.Errorf(`split_mb is %g; it must be from 64 to 1e12, and needs "split": true`, s.SplitMB)
	case s.Noise < 0 || s.Noise > 1:
		return fmt.Errorf("noise is %g; it must be from 0 to 1, such as 0.1 for 10 %%", s.Noise)
	}
	for i, n := range s.Nodes {
		switch {
		case n.Capacity <= 0:
			return fmt.Errorf("nodes[%d].capacity is %g; it must be above 0", i, n.Capacity)
		case n.BaseCPU < 0 || n.BaseCPU >= 1:
			return fmt.Errorf("nodes[%d].base_cpu is %g; it must be from 0 to below 1, such as 0.1 for 10 %%", i, n.BaseCPU)
		case n.DiskMB < 0:
			return fmt.Errorf("nodes[%d].disk_mb is %g; it can't be negative", i, n.DiskMB)
		}
	}
	for i, r := range s.Rules {
		switch {
		case len(r.Require)+len(r.Forbid) == 0 && r.Spread == "":
			return fmt.Errorf("rules[%d] needs require, forbid or spread", i)
		case r.Leaders && r.Spread != "":
			return fmt.Errorf("rules[%d] has leaders and spread, but a region has only one leader", i)
		}
		for _, table := range r.Tables {
			if !slices.ContainsFunc(s.Regions, func(r Region) bool { return r.Table == table }) {
				return fmt.Errorf("rules[%d].tables has table %d, which has no regions", i, table)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Series)) {
		series := s.Series[name]
		if series.Step <= 0 || len(series.Values) == 0 {
			return fmt.Errorf("series %q needs a step above 0, and values", name)
		}
	}
	for i := range s.Regions {
		if err := s.checkRegion(&s.Regions[i]); err != nil {
			return fmt.Errorf("regions[%d].%w", i, err)
		}
	}
	return cmp.Or(s.checkLifetimes(), s.checkEvents())
}

func (s *Scenario) checkRegion(r *Region) error {
	if r.MB < 0 || r.Grow < 0 {
		return fmt.Errorf("mb is %g and grow is %g; they can't be negative", r.MB, r.Grow)
	}
	if len(r.Replicas) == 0 {
		return fmt.Errorf("replicas is empty")
	}
	for i, n := range r.Replicas {
		switch {
		case n < 0 || n >= len(s.Nodes):
			return fmt.Errorf("replicas has node %d; there are nodes 0 to %d", n, len(s.Nodes)-1)
		case s.Nodes[n].Absent:
			return fmt.Errorf("replicas has node %d, which is absent at the beginning", n)
		case slices.Contains(r.Replicas[:i], n):
			return fmt.Errorf("replicas has node %d twice", n)
		}
	}
	for _, p := range slices.Concat(r.Write, r.Read) {
		if _, known := s.Series[p.Series]; !known {
			return fmt.Errorf("write or read names the series %q, which is not there", p.Series)
		}
	}
	return nil
}

// checkEvents validates the events, and checks that at least one node is live at all times.
func (s *Scenario) checkEvents() error {
	live := make([]bool, len(s.Nodes))
	for i, n := range s.Nodes {
		live[i] = !n.Absent
	}
	if !slices.Contains(live, true) {
		return fmt.Errorf("nodes has no node that is there at the beginning")
	}
	back := map[int]int64{} // when each restarting node is back
	for _, e := range sortedByTime(s.Events) {
		for node, at := range back {
			if at <= e.At {
				live[node] = true
				delete(back, node)
			}
		}
		switch {
		case e.At < 0:
			return fmt.Errorf("an event is at %d; the scenario begins at 0", e.At)
		case e.Node < 0 || e.Node >= len(s.Nodes):
			return fmt.Errorf("the event at %d has node %d; there are nodes 0 to %d", e.At, e.Node, len(s.Nodes)-1)
		case e.Kind != EventSlow && back[e.Node] > 0:
			return fmt.Errorf("the event at %d has node %d, which restarts until %d", e.At, e.Node, back[e.Node])
		case e.Kind == EventRestart && !live[e.Node]:
			return fmt.Errorf("the event at %d restarts node %d, which is not there", e.At, e.Node)
		case e.Kind == EventRestart && e.For <= 0:
			return fmt.Errorf("the event at %d restarts a node for %d seconds; for must be above 0", e.At, e.For)
		case e.Kind == EventAdd && live[e.Node]:
			return fmt.Errorf("the event at %d adds node %d, which is there", e.At, e.Node)
		case e.Kind == EventLose && !live[e.Node]:
			return fmt.Errorf("the event at %d loses node %d, which is not there", e.At, e.Node)
		case e.Kind == EventSlow && e.Factor <= 0:
			return fmt.Errorf("the event at %d has the factor %g; it must be above 0", e.At, e.Factor)
		case !slices.Contains([]string{EventAdd, EventLose, EventSlow, EventRestart}, e.Kind):
			return fmt.Errorf("the event at %d has the kind %q; there are add, lose, slow and restart", e.At, e.Kind)
		}
		if e.Kind == EventRestart {
			back[e.Node] = e.At + e.For
		}
		if e.Kind != EventSlow {
			live[e.Node] = e.Kind == EventAdd
		}
		if !slices.Contains(live, true) {
			return fmt.Errorf("the event at %d loses the last node", e.At)
		}
	}
	return nil
}

// sortedByTime returns a copy of events in chronological order.
func sortedByTime(events []Event) []Event {
	return slices.SortedStableFunc(slices.Values(events), func(a, b Event) int { return cmp.Compare(a.At, b.At) })
}
