package usage

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// A datanode differs from the others from differs on, and until it is within alike again.
	differs, alike = 0.1, 0.05
	// slowest and fastest limit a speed. Others are wrong measurements.
	slowest, fastest = 0.1, 10
)

// Speeds estimates how fast each datanode is, relative to the others. It compares how their CPU
// usage rises with their load. So the CPU usage of other work doesn't make a datanode slow, and
// neither does a capacity that all datanodes overstate.
type Speeds struct {
	period time.Duration
	of     map[metasrv.NodeID]*tracked
}

// tracked is a datanode whose speed is estimated.
type tracked struct {
	response
	// capacity is what the loads in response are relative to.
	capacity float64
	// load and cpu are the sums of count samples since a time.
	load, cpu, count float64
	since            time.Time
	differs          bool
}

// NewSpeeds returns an estimator that learns from the means of a period, such as a minute.
func NewSpeeds(period time.Duration) *Speeds {
	return &Speeds{period: period, of: map[metasrv.NodeID]*tracked{}}
}

// Add adds a sample of a datanode that copies no replicas. load and capacity have the same unit.
// cpu is the used part of all cores, or 0 if it is unknown.
func (s *Speeds) Add(id metasrv.NodeID, now time.Time, load, capacity, cpu float64) {
	if cpu <= 0 || capacity <= 0 {
		return
	}
	n := s.of[id]
	if n == nil {
		n = &tracked{response: newResponse(), capacity: capacity, since: now}
		s.of[id] = n
	}
	n.rescale(capacity / n.capacity)
	n.capacity, n.load, n.cpu, n.count = capacity, n.load+load, n.cpu+cpu, n.count+1
	if now.Sub(n.since).Abs() >= s.period {
		n.observe(n.load/n.count/capacity, n.cpu/n.count)
		n.load, n.cpu, n.count, n.since = 0, 0, 0, now
	}
}

// Needs returns the CPU usage that a datanode needs for a load, or 0 if it is unknown. It is free
// of the noise of single measurements.
func (s *Speeds) Needs(id metasrv.NodeID, load float64) float64 {
	n := s.of[id]
	if n == nil {
		return 0
	}
	return n.base + n.slope*load/n.capacity
}

// Keep forgets the datanodes that are not registered any more.
func (s *Speeds) Keep(registered func(metasrv.NodeID) bool) {
	maps.DeleteFunc(s.of, func(id metasrv.NodeID, _ *tracked) bool { return !registered(id) })
}

// Compare returns the speed of some datanodes, relative to their median. It is 1 unless the
// measurements show a difference beyond doubt. all is the part of their capacity that the median
// can serve, or 1 if it can serve more.
func (s *Speeds) Compare(ids []metasrv.NodeID) (speeds []float64, all float64) {
	speeds = slices.Repeat([]float64{1}, len(ids))
	median := s.median(ids)
	if median == nil {
		return speeds, 1
	}
	for i, id := range ids {
		n := s.of[id]
		if n == nil {
			continue
		}
		difference, doubt := math.Abs(n.slope-median.slope), max(n.doubt(), median.doubt())
		if n.differs {
			n.differs = difference > max(alike*median.slope, doubt/2)
		} else {
			n.differs = difference > max(differs*median.slope, 2*doubt)
		}
		if n.differs {
			speeds[i] = min(max(median.slope/n.slope, slowest), fastest)
		}
	}
	return speeds, 1 / max(1, median.slope-3*median.doubt())
}

// median returns the datanode with the median slope, among those whose slope is known best. It
// returns nil if no datanode reports its CPU usage.
func (s *Speeds) median(ids []metasrv.NodeID) *tracked {
	var known []*tracked
	least := math.Inf(1)
	for _, id := range ids {
		if n := s.of[id]; n != nil {
			known, least = append(known, n), min(least, n.doubt())
		}
	}
	known = slices.DeleteFunc(known, func(n *tracked) bool { return n.doubt() > max(4*least, n.slope/4) })
	if len(known) == 0 {
		return nil
	}
	slices.SortStableFunc(known, func(a, b *tracked) int { return cmp.Compare(a.slope, b.slope) })
	return known[(len(known)-1)/2]
}
