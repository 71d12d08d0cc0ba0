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
	// period is the time over which samples are averaged. Shorter periods are too noisy.
	period = time.Minute
	// A datanode differs from the others from differs on, and until it is within alike again.
	differs, alike = 0.1, 0.05
	// slowest and fastest limit a speed. Others are wrong measurements.
	slowest, fastest = 0.1, 10
	// smoothing is the weight of the last period in the moving averages of load and level.
	smoothing = 0.2
	// fewestForLevel is how many datanodes a change of the level needs, so that none decides alone.
	fewestForLevel = 3
	// driftThreshold is the drift above which the level changes.
	driftThreshold = 3
)

// Speeds estimates how fast each datanode is, relative to the others. It compares how their CPU
// usage rises with their load. So the CPU usage of other work doesn't make a datanode slow, and
// neither does a capacity that all datanodes overstate.
type Speeds struct {
	of map[metasrv.NodeID]*tracked
	// since is the beginning of the present period.
	since time.Time
	// level is a common factor of the CPU usage of all datanodes, and meanLevel its moving average.
	// It changes with the workload, which makes no datanode slow.
	level, meanLevel float64
	// drift is by how many standard errors the median datanode has missed its line lately.
	drift float64
}

// tracked is a datanode whose speed is estimated.
type tracked struct {
	response
	// capacity is what the loads in response are relative to.
	capacity float64
	// load and cpu are the sums of the count samples in the present period.
	load, cpu, count float64
	// meanLoad is the moving average of the load, relative to the capacity.
	meanLoad float64
	differs  bool
}

// NewSpeeds returns an estimator that knows no datanode yet.
func NewSpeeds() *Speeds {
	return &Speeds{of: map[metasrv.NodeID]*tracked{}, level: 1, meanLevel: 1}
}

// Add adds a sample of a datanode that copies no replicas. load and capacity have the same unit.
// cpu is the used part of all cores, or 0 if it is unknown.
func (s *Speeds) Add(id metasrv.NodeID, load, capacity, cpu float64) {
	if cpu <= 0 || capacity <= 0 {
		return
	}
	n := s.of[id]
	if n == nil {
		n = &tracked{response: newResponse(), capacity: capacity}
		s.of[id] = n
	}
	n.rescale(capacity / n.capacity)
	n.capacity, n.load, n.cpu, n.count = capacity, n.load+load, n.cpu+cpu, n.count+1
}

// Learn learns from the samples, if a period has ended. Call it after each round of samples.
func (s *Speeds) Learn(now time.Time) {
	if s.since.IsZero() {
		s.since = now
	}
	if now.Sub(s.since).Abs() < period {
		return
	}
	s.since = now
	s.followLevel()
	for _, n := range s.of {
		if n.count > 0 {
			load, cpu := n.means()
			n.observe(load, cpu, s.level)
			n.meanLoad += (load - n.meanLoad) * smoothing
			n.load, n.cpu, n.count = 0, 0, 0
		}
	}
}

// means returns the load of the present period, relative to the capacity, and its CPU usage.
func (n *tracked) means() (load, cpu float64) { return n.load / n.count / n.capacity, n.cpu / n.count }

// followLevel changes the level if most datanodes miss their lines in the same direction, and by
// more than chance explains. Their lines would follow such a change at different times.
// Datanodes with nearly no load don't count, because the cause is other work there.
func (s *Speeds) followLevel() {
	var ratios, deviations []float64
	for _, n := range s.of {
		if load, cpu := n.means(); n.count > 0 && cpu < saturated && n.slope*load >= baseDoubt {
			expected := s.level * n.at(load)
			ratios, deviations = append(ratios, cpu/expected), append(deviations, (cpu-expected)/n.deviation(load, s.level))
		}
	}
	if len(ratios) >= fewestForLevel {
		s.drift = (s.drift + medianOf(deviations)*math.Sqrt(float64(len(ratios)))) / 2
		if math.Abs(s.drift) > driftThreshold {
			s.level, s.drift = min(max(s.level*medianOf(ratios), slowest), fastest), 0
		}
	}
	s.meanLevel += (s.level - s.meanLevel) * smoothing
}

// medianOf sorts values, and returns their median.
func medianOf(values []float64) float64 {
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

// Needs returns the CPU usage that a datanode needs for a load, or 0 if it is unknown. It is free
// of the noise of single measurements.
func (s *Speeds) Needs(id metasrv.NodeID, load float64) float64 {
	n := s.of[id]
	if n == nil {
		return 0
	}
	return s.meanLevel * n.at(load/n.capacity)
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
			n.differs = difference > max(differs*median.slope, 2*doubt) && n.confirms(median)
		}
		if n.differs {
			speeds[i] = min(max(median.slope/n.slope, slowest), fastest)
		}
	}
	return speeds, 1 / max(1, s.meanLevel*(median.slope-3*median.doubt()))
}

// confirms reports whether the CPU usage at the mean load differs from that of another datanode in
// the same direction as the slope. Noise tilts a line around that point: it trades base for slope.
func (n *tracked) confirms(other *tracked) bool {
	ratio := n.at(n.meanLoad) / other.at(n.meanLoad)
	if n.slope < other.slope {
		ratio = 1 / ratio
	}
	return ratio > 1+differs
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
