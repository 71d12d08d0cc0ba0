package simulate

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
)

// Recorder writes the load history of a real cluster as a scenario. It writes the loads of each
// region at once, so its memory doesn't depend on the length of the history.
type Recorder struct {
	w       *bufio.Writer
	regions []recordedRegion
	series  int
	// first and last are the beginning and the end of the load history, in Unix seconds.
	first, last int64
	// loads has the load of each node in each hour since 1970.
	loads []map[int64]float64
	// hasReplica marks the nodes that have a replica.
	hasReplica []bool
}

// RegionHistory is the load history of a region, with its current placement.
type RegionHistory struct {
	// Region has neither Write nor Read.
	Region
	// Start is the beginning of the first mean, in Unix seconds. Step is the time from one mean to
	// the next, and Length is the time of each mean. Both are in seconds.
	Start, Step, Length int64
	// Write and Read have the mean loads, in the unit of the capacities. They have the same length.
	Write, Read []float32
}

// recordedRegion is a region without its loads. middle is the time of the first load.
type recordedRegion struct {
	Region
	middle float64
}

// NewRecorder returns a recorder for a cluster with a number of nodes.
func NewRecorder(w io.Writer, nodes int) *Recorder {
	r := &Recorder{w: bufio.NewWriter(w), first: math.MaxInt64, loads: make([]map[int64]float64, nodes), hasReplica: make([]bool, nodes)}
	for i := range r.loads {
		r.loads[i] = map[int64]float64{}
	}
	r.print(`{"series":{`)
	return r
}

// print writes text. The writer keeps an error until the end.
func (r *Recorder) print(text string) { _, _ = r.w.WriteString(text) }

// Add adds a region.
func (r *Recorder) Add(p RegionHistory) {
	region := recordedRegion{Region: p.Region, middle: float64(p.Start) + float64(p.Length)/2}
	if n := int64(len(p.Write)); n > 0 {
		r.first, r.last = min(r.first, p.Start), max(r.last, p.Start+(n-1)*p.Step+p.Length)
		region.Write, region.Read = r.addSeries(p.Step, p.Write), r.addSeries(p.Step, p.Read)
		r.addLoads(p)
	}
	for _, node := range p.Replicas {
		r.hasReplica[node] = true
	}
	r.regions = append(r.regions, region)
}

// addSeries writes a series, and returns the load that consists of it. An idle region needs none.
func (r *Recorder) addSeries(step int64, values []float32) []Part {
	idle := true
	for _, v := range values {
		idle = idle && v == 0
	}
	if idle {
		return nil
	}
	if r.series > 0 {
		r.print(",\n")
	}
	name := strconv.Itoa(r.series)
	r.series++
	b := fmt.Appendf(nil, `"%s":{"step":%d,"values":[`, name, step)
	for _, v := range values {
		b = append(strconv.AppendFloat(b, float64(v), 'g', 4, 32), ',')
	}
	// The last value is repeated, because the series begins again after it.
	b = strconv.AppendFloat(b, float64(values[len(values)-1]), 'g', 4, 32)
	r.print(string(b) + "]}")
	return []Part{{Series: name, Scale: 1}}
}

// addLoads adds the loads to the nodes on which the region is now.
func (r *Recorder) addLoads(p RegionHistory) {
	const hour = 3600
	for k, node := range p.Replicas {
		share := 0.0
		switch followers := len(p.Replicas) - 1; {
		case !p.FollowerReads || followers == 0:
			if k == 0 {
				share = 1
			}
		case k > 0:
			share = 1 / float64(followers)
		}
		for i := range p.Write {
			at := (p.Start + int64(i)*p.Step) / hour
			for next := at; next < at+max(1, p.Step/hour); next++ {
				r.loads[node][next] += float64(p.Write[i]) + share*float64(p.Read[i])
			}
		}
	}
}

const (
	// maxRecordedDuration is the longest part of the load history that is simulated. The policy
	// gets the earlier part as its history.
	maxRecordedDuration = 24 * 3600
	// minRecordedDuration is the shortest history and the shortest duration. A shorter load history
	// is repeated, because a policy needs some load windows to act.
	minRecordedDuration = 3600
	// assumedPeakUtilisation is the utilisation in the busiest hour of a cluster without known
	// capacities.
	assumedPeakUtilisation = 0.7
	// Scenarios with more than manyRegions regions use longer time steps.
	manyRegions = 10_000
)

// ErrNoHistory means that no load is known.
var ErrNoHistory = errors.New("no load is known yet")

// Recorded has the parts of a recorded cluster other than its regions.
type Recorded struct {
	Name string
	// Nodes has each node. A capacity of 0 is unknown. Such nodes get a capacity by which the
	// busiest of them was 70 % used in its busiest hour. A node with a replica is never absent.
	Nodes []Node
	Rules []Rule
}

// End is like Finish, for nodes of which only the capacities are known.
func (r *Recorder) End(name string, capacities []float64) error {
	c := Recorded{Name: name}
	for _, capacity := range capacities {
		c.Nodes = append(c.Nodes, Node{Capacity: capacity})
	}
	return r.Finish(c)
}

// Finish writes the rest of the scenario. It returns ErrNoHistory if no region has a load.
func (r *Recorder) Finish(c Recorded) error {
	if r.last == 0 {
		return ErrNoHistory
	}
	busiest := 0.0
	for i, hours := range r.loads {
		for _, l := range hours {
			if c.Nodes[i].Capacity == 0 {
				busiest = max(busiest, l)
			}
		}
	}
	s := Scenario{Name: c.Name, Step: 60, CopyMBps: 50, CopyCost: 0.6}
	if len(r.regions) > manyRegions {
		s.Step = 600
	}
	s.Duration = max(minRecordedDuration, min(maxRecordedDuration, (r.last-r.first)/2)/s.Step*s.Step)
	begin := r.last - s.Duration
	s.History = max(minRecordedDuration, begin-r.first) / s.Step * s.Step
	r.print("},\n")
	for _, field := range []struct {
		name  string
		value any
	}{
		{"name", s.Name}, {"step", s.Step}, {"history", s.History}, {"duration", s.Duration}, {"copy_mbps", s.CopyMBps}, {"copy_cost", s.CopyCost},
	} {
		r.printJSON(field.value, `"`+field.name+`":`, ",\n")
	}
	if len(c.Rules) > 0 {
		r.printJSON(c.Rules, `"rules":`, ",\n")
	}
	r.print(`"nodes":[`)
	for i, n := range c.Nodes {
		if n.Capacity == 0 {
			n.Capacity = max(1, busiest/assumedPeakUtilisation)
		}
		n.Absent = n.Absent && !r.hasReplica[i]
		r.printJSON(n, separator(i), "")
	}
	r.print("],\n\"regions\":[")
	for i, region := range r.regions {
		for _, parts := range [][]Part{region.Write, region.Read} {
			for k := range parts {
				parts[k].Shift = float64(begin) - region.middle
			}
		}
		r.printJSON(region.Region, separator(i), "")
	}
	r.print("]}\n")
	return r.w.Flush()
}

func separator(i int) string {
	if i == 0 {
		return "\n"
	}
	return ",\n"
}

// printJSON writes a value between two texts.
func (r *Recorder) printJSON(value any, before, after string) {
	b, _ := json.Marshal(value) // numbers and strings only
	r.print(before + string(b) + after)
}
