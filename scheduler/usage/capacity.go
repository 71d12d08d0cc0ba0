package usage

import (
	"github.com/metasrv/metasrv/heartbeat"
)

// assumedUtilisation is the mean utilisation to assume if the datanodes report neither their
// capacity nor their CPU usage.
const assumedUtilisation = 0.25

// MinCapacity is the lower bound for the mean estimated datanode capacity, in capacity units per
// second. Estimates scale with the load, so a nearly idle cluster would otherwise look busy.
const MinCapacity = 100

// Datanode holds the inputs for estimating a datanode's capacity.
type Datanode struct {
	// Absent excludes the datanode from the estimate, because it can't take over load from other
	// datanodes.
	Absent bool
	// MaxReads and MaxWrites are the datanode's reported capacity, in capacity units per second.
	// Cores is its number of CPU cores. 0 means unknown.
	MaxReads, MaxWrites, Cores float64
	// Used is the datanode's recent load and CPU usage. It is valid only if Known is true.
	Used  Measured
	Known bool
}

// Datanode returns the reported capacity and the mean measurements of a datanode.
func (u *Samples) Datanode(s heartbeat.NodeStatus) Datanode {
	c := s.Record.GetInfo().GetCapacity()
	d := Datanode{MaxReads: float64(c.GetRcusPerSecond()), MaxWrites: float64(c.GetWcusPerSecond()), Cores: c.Cores()}
	d.Used, d.Known = u.Mean(s.ID, false)
	return d
}

// CapacitySource identifies how datanode capacities were determined.
type CapacitySource int

// The values of CapacitySource, from least to most accurate.
const (
	// Unknown means that the capacities could not be determined, and are 0.
	Unknown CapacitySource = iota
	// Assumed means that all datanodes are assumed to have the same capacity.
	Assumed
	// Processors means that the capacities are estimated from CPU usage, assuming that all cores
	// are equally fast.
	Processors
	// Reported means that the datanodes report their own capacities.
	Reported
)

// Capacities holds the reported or estimated maximum throughput of each datanode.
type Capacities struct {
	// Of holds each datanode's capacity in read capacity units per second, in the order passed to
	// CapacitiesOf.
	Of []float64
	// WriteWeight is the cost of one write capacity unit, in read capacity units.
	WriteWeight float64
	Basis       CapacitySource
	// Missing explains why the capacities are unknown. It is "" if they are known.
	Missing string
	// Sized reports whether the capacities reflect each datanode's reported capacity or core count.
	Sized bool
	// Idle reports whether all datanodes have zero load.
	Idle bool
}

// CapacitiesOf returns the reported capacities of nodes. If any node reports no capacity, it
// estimates all capacities instead, because reported and estimated values are not comparable.
func CapacitiesOf(nodes []Datanode) Capacities {
	c := Capacities{Of: make([]float64, len(nodes)), WriteWeight: 1}
	var reads, writes, load, busy, count float64
	reported, processors, counted := true, true, true
	for _, n := range nodes {
		if n.Absent {
			continue
		}
		count++
		reported = reported && n.MaxReads > 0 && n.MaxWrites > 0
		processors = processors && n.Known && n.Used.CPU > 0
		counted = counted && n.Cores > 0
		reads, writes = reads+n.MaxReads, writes+n.MaxWrites
		load += float64(n.Used.Reads + n.Used.Writes)
	}
	if count == 0 {
		c.Missing = "there is no datanode that could take part"
		return c
	}
	c.Idle = load == 0
	switch {
	case reported:
		c.Basis, c.WriteWeight = Reported, reads/writes
	case c.Idle:
		c.Missing = "the datanodes report neither their capacity nor a load"
		return c
	case processors:
		c.Basis = Processors
	default:
		c.Basis = Assumed
	}
	c.Sized = c.Basis == Reported || c.Basis == Processors && counted
	size := func(n Datanode) float64 {
		if counted {
			return n.Cores
		}
		return 1
	}
	for _, n := range nodes {
		if !n.Absent {
			busy += size(n) * float64(n.Used.CPU)
		}
	}
	for i, n := range nodes {
		switch {
		case n.Absent:
		case c.Basis == Reported:
			c.Of[i] = (n.MaxReads + c.WriteWeight*n.MaxWrites) / 2
		case c.Basis == Processors:
			c.Of[i] = size(n) * load / busy
		default:
			c.Of[i] = load / count / assumedUtilisation
		}
	}
	return c
}

// ScaleUpToMean scales up estimated or unknown capacities, so that their mean is at least minMean.
// nodes must be the slice that was passed to CapacitiesOf.
func (c *Capacities) ScaleUpToMean(minMean float64, nodes []Datanode) {
	sum, count := 0.0, 0.0
	for i, n := range nodes {
		if !n.Absent {
			sum, count = sum+c.Of[i], count+1
		}
	}
	if c.Basis == Reported || sum >= minMean*count {
		return
	}
	for i, n := range nodes {
		switch {
		case n.Absent:
		case sum == 0:
			c.Of[i] = minMean
		default:
			c.Of[i] *= minMean * count / sum
		}
	}
}

// Load combines reads and writes into one load, in read capacity units.
func (c *Capacities) Load(reads, writes float32) float64 {
	return float64(reads) + c.WriteWeight*float64(writes)
}

// CPUEfficiency returns a datanode's efficiency: load / capacity / CPU usage. A slower datanode has
// a lower value. ok is false if the capacity or the CPU usage is unknown.
func (c *Capacities) CPUEfficiency(node int, m Measured) (pace float64, ok bool) {
	if m.CPU == 0 || c.Of[node] == 0 {
		return 1, false
	}
	return c.Load(m.Reads, m.Writes) / c.Of[node] / float64(m.CPU), true
}

// Speed is like CPUEfficiency, but capped at 1. Use the SpeedEstimator type for an estimate that
// excludes background CPU usage.
func (c *Capacities) Speed(node int, m Measured) (speed float64, ok bool) {
	pace, ok := c.CPUEfficiency(node, m)
	return min(1, pace), ok
}
