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
	// Reads and Writes are in capacity units per second. Reads include compute units, like the
	// loads of regions.
	Reads, Writes float32
	// CPU is the used part of all cores. 0: unknown.
	CPU float32
}

type sample struct {
	at time.Time
	Measured
	// copying says that a procedure copies a replica from or to the datanode.
	copying bool
}

// Samples has the latest samples of each datanode.
type Samples struct {
	retention time.Duration
	byNode    map[metasrv.NodeID][]sample
}

// NewSamples returns an empty Samples. Each sample is kept for the duration keep.
func NewSamples(keep time.Duration) *Samples {
	return &Samples{retention: keep, byNode: map[metasrv.NodeID][]sample{}}
}

// Add adds a sample of each live node, and forgets old samples. copies has the number of copies
// from and to each node.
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
			at: now, Measured: Measured{Reads: float32(s.ReadLoad), Writes: float32(s.Rates.WCUs), CPU: float32(s.Stat.CpuUsage)},
			copying: copies[s.ID] > 0,
		})
	}
}

// Mean returns the mean of the samples of a node, and whether there are any. If undisturbed is
// true, it leaves out the samples with copies.
func (u *Samples) Mean(id metasrv.NodeID, undisturbed bool) (mean Measured, ok bool) {
	return u.mean(id, func(s *sample) bool { return !undisturbed || !s.copying })
}

// Since returns the mean of the samples of a node that were taken after a time.
func (u *Samples) Since(id metasrv.NodeID, after time.Time) Measured {
	mean, _ := u.mean(id, func(s *sample) bool { return s.at.After(after) })
	return mean
}

func (u *Samples) mean(id metasrv.NodeID, counts func(*sample) bool) (mean Measured, ok bool) {
	n := float32(0)
	for i := range u.byNode[id] {
		s := &u.byNode[id][i]
		if !counts(s) {
			continue
		}
		n++
		mean.Reads += (s.Reads - mean.Reads) / n
		mean.Writes += (s.Writes - mean.Writes) / n
		mean.CPU += (s.CPU - mean.CPU) / n
	}
	return mean, n > 0
}
