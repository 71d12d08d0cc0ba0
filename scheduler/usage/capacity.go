package usage

import (
	"github.com/metasrv/metasrv/heartbeat"
)

// assumedUtilisation is the mean utilisation that is assumed if the datanodes report neither their
// capacity nor the use of their processors.
const assumedUtilisation = 0.25

// MinCapacity is the lowest mean capacity to assume of datanodes that state none, in capacity
// units per second. Otherwise a cluster with a few requests would look busy.
const MinCapacity = 100

// Datanode has the inputs for estimating the capacity of a datanode.
type Datanode struct {
	// Absent says that the datanode doesn't count, because it takes no load from others.
	Absent bool
	// MaxReads and MaxWrites are the capacity that the datanode reports, in capacity units per
	// second. Cores is the number of its cores. 0: unknown.
	MaxReads, MaxWrites, Cores float64
	// Used is what the datanode has measured lately, and Known says that there is such a
	// measurement.
	Used  Measured
	Known bool
}

// Datanode returns the reported capacity and the mean measurements of a datanode.
func (u *Samples) Datanode(s heartbeat.NodeStatus) Datanode {
	c := s.Record.GetInfo().GetCapacity()
	d := Datanode{MaxReads: float64(c.GetRcusPerSecond()), MaxWrites: float64(c.GetWcusPerSecond()), Cores: float64(c.GetCpuCores())}
	d.Used, d.Known = u.Mean(s.ID, false)
	return d
}

// Basis is the source of the capacities.
type Basis int

// The bases, the best one last.
const (
	// Unknown capacities are 0.
	Unknown Basis = iota
	// Assumed capacities are the same for all datanodes.
	Assumed
	// Processors capacities are estimated from the CPU usage, assuming that all cores are equally
	// fast.
	Processors
	// Reported capacities are those that the datanodes report.
	Reported
)

// Capacities are what the datanodes can serve.
type Capacities struct {
	// Of has the capacity of each datanode, in read units per second.
	Of []float64
	// WriteWeight is the load of a write unit, if a read unit is 1.
	WriteWeight float64
	Basis       Basis
	// Missing explains why the capacities are unknown. It is "" if they are known.
	Missing string
	// Sized says that the capacities are based on what each datanode states: its capacity or its
	// cores.
	Sized bool
	// Idle says that no datanode serves a load.
	Idle bool
}

// CapacitiesOf returns the capacities that the datanodes report. If any of them reports none, they
// are estimated for all datanodes, because the reported ones could not be compared.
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

// AtLeast raises estimated and unknown capacities, so that their mean is at least minMean. nodes
// must be the argument of CapacitiesOf.
func (c *Capacities) AtLeast(minMean float64, nodes []Datanode) {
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

// Load returns a load in read units.
func (c *Capacities) Load(reads, writes float32) float64 {
	return float64(reads) + c.WriteWeight*float64(writes)
}

// Pace returns a datanode's load relative to its capacity, divided by its CPU usage. ok is false if
// that is unknown. A slow datanode has a lower pace than others.
func (c *Capacities) Pace(node int, m Measured) (pace float64, ok bool) {
	if m.CPU == 0 || c.Of[node] == 0 {
		return 1, false
	}
	return c.Load(m.Reads, m.Writes) / c.Of[node] / float64(m.CPU), true
}

// Speed is like Pace, but returns 1 at most. Speeds also allows for the CPU usage of other work.
func (c *Capacities) Speed(node int, m Measured) (speed float64, ok bool) {
	pace, ok := c.Pace(node, m)
	return min(1, pace), ok
}
