package usage

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Measured is the load and the CPU usage that a datanode reports.
type Measured struct {
	// Reads and Writes are in capacity units per second. Reads includes the compute units of
	// queries, as region loads do.
	Reads, Writes float32
	// CPU is the utilisation of all cores, from 0 to 1. 0 means unknown.
	CPU float32
}

type sample struct {
	at time.Time
	Measured
	// copying reports whether a replica was being copied from or to the datanode when the sample
	// was taken.
	copying bool
}

// Samples holds the recent load and CPU measurements of each datanode.
type Samples struct {
	retention time.Duration
	byNode    map[metasrv.NodeID][]sample
}

// NewSamples returns an empty Samples that keeps each sample for the given duration.
func NewSamples(retention time.Duration) *Samples {
	return &Samples{retention: retention, byNode: map[metasrv.NodeID][]sample{}}
}

// Add records a sample for each live node, and drops expired samples. copies is the number of
// running replica copies from or to each node.
func (u *Samples) Add(now time.Time, statuses []heartbeat.NodeStatus, copies map[metasrv.NodeID]int) {
	for id, samples := range u.byNode {
		first := slices.IndexFunc(samples, func(s sample) bool { return now.Sub(s.at).Abs() < u.retention })
		if first < 0 {
			delete(u.byNode, id)
			continue
		}
		u.byNode[id] = slices.Delete(samples, 0, first)
	}
	for _, s := range statuses {
		if s.Stat == nil || s.State != metasrvpb.NodeState_NODE_STATE_LIVE {
			continue
		}
		u.byNode[s.ID] = append(u.byNode[s.ID], sample{
			at: now, Reads: float32(s.ReadLoad), Writes: float32(s.Rates.WCUs), CPU: float32(s.Stat.CpuUsage),
			copying: copies[s.ID] > 0,
		})
	}
}

// Mean returns the mean of the given node's samples, or false if there are none. If excludeCopying
// is true, it omits samples taken during replica copies.
func (u *Samples) Mean(id metasrv.NodeID, excludeCopying bool) (mean Measured, ok bool) {
	return u.mean(id, func(s *sample) bool { return !excludeCopying || !s.copying })
}

// MeanSince returns the mean of the node's samples taken after the given time.
func (u *Samples) MeanSince(id metasrv.NodeID, after time.Time) Measured {
	mean, _ := u.mean(id, func(s *sample) bool { return s.at.After(after) })
	return mean
}

func (u *Samples) mean(id metasrv.NodeID, filter func(*sample) bool) (mean Measured, ok bool) {
	n := float32(0)
	for i := range u.byNode[id] {
		s := &u.byNode[id][i]
		if !filter(s) {
			continue
		}
		n++
		mean.Reads += (s.Reads - mean.Reads) / n
		mean.Writes += (s.Writes - mean.Writes) / n
		mean.CPU += (s.CPU - mean.CPU) / n
	}
	return mean, n > 0
}
