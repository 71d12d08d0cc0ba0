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

// Recorder writes the load history of a real cluster as a scenario. It streams each region's loads
// to the output instead of keeping them in memory.
type Recorder struct {
	w           *bufio.Writer
	regions     []recordedRegion
	seriesCount int
	// first and last are the beginning and the end of the load history, in Unix seconds.
	first, last int64
	// loads holds each node's hourly load, keyed by hours since the Unix epoch.
	loads []map[int64]float64
	// hasReplica marks the nodes that have a replica.
	hasReplica []bool
}

// RegionHistory is the load history of a region, with its current placement.
type RegionHistory struct {
	// Region describes the placement. Its own Write and Read fields are left empty.
	Region
	// Write[i] and Read[i] are averages over Length seconds, starting at the Unix time Start +
	// i*Step.
	Start, Step, Length int64
	// Write and Read hold the mean loads, in the same unit as Node.Capacity. They have the same
	// length.
	Write, Read []float32
}

// recordedRegion is a region whose load series are already written. firstMidpoint is the midpoint
// of its first load interval, in Unix seconds.
type recordedRegion struct {
	Region
	firstMidpoint float64
}

// NewRecorder returns a Recorder that writes to w, for a cluster with the given number of nodes.
func NewRecorder(w io.Writer, nodes int) *Recorder {
	r := &Recorder{w: bufio.NewWriter(w), first: math.MaxInt64, loads: make([]map[int64]float64, nodes), hasReplica: make([]bool, nodes)}
	for i := range r.loads {
		r.loads[i] = map[int64]float64{}
	}
	r.print(`{"series":{`)
	return r
}

// print writes text. It ignores errors, because bufio.Writer reports them at the final Flush.
func (r *Recorder) print(text string) { _, _ = r.w.WriteString(text) }

// Add writes the load series of one region and remembers its placement for Finish.
func (r *Recorder) Add(p RegionHistory) {
	region := recordedRegion{Region: p.Region, firstMidpoint: float64(p.Start) + float64(p.Length)/2}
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

// addSeries writes values as a named series and returns a Part that references it. If all values
// are zero, it writes nothing and returns nil.
func (r *Recorder) addSeries(step int64, values []float32) []Part {
	idle := true
	for _, v := range values {
		idle = idle && v == 0
	}
	if idle {
		return nil
	}
	if r.seriesCount > 0 {
		r.print(",\n")
	}
	name := strconv.Itoa(r.seriesCount)
	r.seriesCount++
	b := fmt.Appendf(nil, `"%s":{"step":%d,"values":[`, name, step)
	for _, v := range values {
		b = append(strconv.AppendFloat(b, float64(v), 'g', 4, 32), ',')
	}
	// Append the last value a second time. A series wraps around, so its final interval would
	// otherwise be interpolated towards the first value.
	b = strconv.AppendFloat(b, float64(values[len(values)-1]), 'g', 4, 32)
	r.print(string(b) + "]}")
	return []Part{{Series: name, Scale: 1}}
}

// addLoads adds the region's loads to the hourly totals of the nodes that currently host it.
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
	// maxRecordedDuration caps the simulated part of a recording, in seconds. Earlier data becomes
	// the warm-up history.
	maxRecordedDuration = 24 * 3600
	// minRecordedDuration is the minimum Scenario.History and Scenario.Duration of a recording, in
	// seconds. Shorter data is looped, because a policy needs several load windows before it acts.
	minRecordedDuration = 3600
	// assumedPeakUtilisation is used to estimate unknown capacities: the busiest node is assumed to
	// reach this utilisation in its busiest hour.
	assumedPeakUtilisation = 0.7
	// Scenarios with more than largeScenarioRegions regions use longer time steps.
	largeScenarioRegions = 10_000
)

// ErrNoHistory is returned by Finish if no region has recorded load.
var ErrNoHistory = errors.New("no load is known yet")

// RecordedCluster holds the name, nodes and placement rules of a recorded cluster.
type RecordedCluster struct {
	Name string
	// Nodes lists the datanodes. A capacity of 0 means unknown, and is estimated by assuming a peak
	// hourly utilisation of 70 %. Absent is ignored for a node that hosts a replica.
	Nodes []Node
	Rules []Rule
}

// End is like Finish, but takes only a name and the capacity of each node.
func (r *Recorder) End(name string, capacities []float64) error {
	c := RecordedCluster{Name: name}
	for _, capacity := range capacities {
		c.Nodes = append(c.Nodes, Node{Capacity: capacity})
	}
	return r.Finish(c)
}

// Finish writes the rest of the scenario. It returns ErrNoHistory if no region has a load.
func (r *Recorder) Finish(c RecordedCluster) error {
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
	if len(r.regions) > largeScenarioRegions {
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
				parts[k].Shift = float64(begin) - region.firstMidpoint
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

// printJSON writes before, the JSON encoding of value, and after.
func (r *Recorder) printJSON(value any, before, after string) {
	b, _ := json.Marshal(value) // can't fail for plain numbers and strings
	r.print(before + string(b) + after)
}
