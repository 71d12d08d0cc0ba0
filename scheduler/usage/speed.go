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
	// A datanode's speed counts as different above differThreshold, until it falls below
	// alikeThreshold again.
	differThreshold, alikeThreshold = 0.1, 0.05
	// minSpeed and maxSpeed bound a speed. Values outside them are measurement errors.
	minSpeed, maxSpeed = 0.1, 10
	// smoothing is the weight of the last period in the moving averages of load and level.
	smoothing = 0.2
	// minNodesForLevel is the number of datanodes needed to change Speeds.level, so that no single
	// datanode changes it.
	minNodesForLevel = 3
	// driftThreshold is the drift above which the level changes.
	driftThreshold = 3
)

// Speeds estimates how fast each datanode is, relative to the others. It compares how their CPU
// usage rises with their load. So the CPU usage of other work doesn't make a datanode slow, and
// neither does a capacity that all datanodes overstate.
type Speeds struct {
	byNode map[metasrv.NodeID]*nodeEstimate
	// periodStart is the beginning of the current period.
	periodStart time.Time
	// level is a common factor of the CPU usage of all datanodes, and meanLevel its moving average.
	// It changes with the workload, which makes no datanode slow.
	level, meanLevel float64
	// drift is the recent deviation of the median datanode from its model, in standard errors.
	drift float64
}

// nodeEstimate is a datanode whose speed is estimated.
type nodeEstimate struct {
	cpuModel
	// capacity is what the loads in cpuModel are relative to.
	capacity float64
	// load and cpu are the sums of the count samples in the current period.
	load, cpu, count float64
	// meanLoad is the moving average of the load, relative to the capacity.
	meanLoad float64
	differs  bool
}

// NewSpeeds returns an estimator that knows no datanode yet.
func NewSpeeds() *Speeds {
	return &Speeds{byNode: map[metasrv.NodeID]*nodeEstimate{}, level: 1, meanLevel: 1}
}

// Add adds a sample of a datanode that copies no replicas. load and capacity have the same unit.
// cpu is the used part of all cores, or 0 if it is unknown.
func (s *Speeds) Add(id metasrv.NodeID, load, capacity, cpu float64) {
	if cpu <= 0 || capacity <= 0 {
		return
	}
	n := s.byNode[id]
	if n == nil {
		n = &nodeEstimate{cpuModel: newCPUModel(), capacity: capacity}
		s.byNode[id] = n
	}
	n.rescale(capacity / n.capacity)
	n.capacity, n.load, n.cpu, n.count = capacity, n.load+load, n.cpu+cpu, n.count+1
}

// Learn updates the estimates from the samples, if a period has ended. Call it after each round of
// samples.
func (s *Speeds) Learn(now time.Time) {
	if s.periodStart.IsZero() {
		s.periodStart = now
	}
	if now.Sub(s.periodStart).Abs() < period {
		return
	}
	s.periodStart = now
	s.updateLevel()
	for _, n := range s.byNode {
		if n.count > 0 {
			load, cpu := n.means()
			n.observe(load, cpu, s.level)
			n.meanLoad += (load - n.meanLoad) * smoothing
			n.load, n.cpu, n.count = 0, 0, 0
		}
	}
}

// means returns the load of the current period, relative to the capacity, and its CPU usage.
func (n *nodeEstimate) means() (load, cpu float64) {
	return n.load / n.count / n.capacity, n.cpu / n.count
}

// updateLevel changes s.level if most datanodes deviate significantly from their models in the same
// direction. Their models would adapt to such a change at different times. Nearly idle datanodes
// don't count, because background work dominates there.
func (s *Speeds) updateLevel() {
	var ratios, deviations []float64
	for _, n := range s.byNode {
		if load, cpu := n.means(); n.count > 0 && cpu < saturatedCPU && n.slope*load >= baseStdDev {
			expected := s.level * n.usageAt(load)
			ratios, deviations = append(ratios, cpu/expected), append(deviations, (cpu-expected)/n.deviation(load, s.level))
		}
	}
	if len(ratios) >= minNodesForLevel {
		s.drift = (s.drift + medianOf(deviations)*math.Sqrt(float64(len(ratios)))) / 2
		if math.Abs(s.drift) > driftThreshold {
			s.level, s.drift = min(max(s.level*medianOf(ratios), minSpeed), maxSpeed), 0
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
	n := s.byNode[id]
	if n == nil {
		return 0
	}
	return s.meanLevel * n.usageAt(load/n.capacity)
}

// Keep forgets the datanodes that are not registered any more.
func (s *Speeds) Keep(registered func(metasrv.NodeID) bool) {
	maps.DeleteFunc(s.byNode, func(id metasrv.NodeID, _ *nodeEstimate) bool { return !registered(id) })
}

// Compare returns the speed of some datanodes, relative to their median. It is 1 unless the
// measurements show a significant difference. all is the fraction of its capacity that the median
// datanode can serve, or 1 if it can serve more.
func (s *Speeds) Compare(ids []metasrv.NodeID) (speeds []float64, all float64) {
	speeds = slices.Repeat([]float64{1}, len(ids))
	median := s.median(ids)
	if median == nil {
		return speeds, 1
	}
	for i, id := range ids {
		n := s.byNode[id]
		if n == nil {
			continue
		}
		difference, slopeStdDev := math.Abs(n.slope-median.slope), max(n.slopeStdDev(), median.slopeStdDev())
		if n.differs {
			n.differs = difference > max(alikeThreshold*median.slope, slopeStdDev/2)
		} else {
			n.differs = difference > max(differThreshold*median.slope, 2*slopeStdDev) && n.usageConfirmsSlope(median)
		}
		if n.differs {
			speeds[i] = min(max(median.slope/n.slope, minSpeed), maxSpeed)
		}
	}
	return speeds, 1 / max(1, s.meanLevel*(median.slope-3*median.slopeStdDev()))
}

// usageConfirmsSlope reports whether the CPU usage at the mean load differs from that of another
// datanode in the same direction as the slope. Noise tilts a line around that point: it trades base
// for slope.
func (n *nodeEstimate) usageConfirmsSlope(other *nodeEstimate) bool {
	ratio := n.usageAt(n.meanLoad) / other.usageAt(n.meanLoad)
	if n.slope < other.slope {
		ratio = 1 / ratio
	}
	return ratio > 1+differThreshold
}

// median returns the datanode with the median slope, among those whose slope is known best. It
// returns nil if no datanode reports its CPU usage.
func (s *Speeds) median(ids []metasrv.NodeID) *nodeEstimate {
	var known []*nodeEstimate
	minStdDev := math.Inf(1)
	for _, id := range ids {
		if n := s.byNode[id]; n != nil {
			known, minStdDev = append(known, n), min(minStdDev, n.slopeStdDev())
		}
	}
	known = slices.DeleteFunc(known, func(n *nodeEstimate) bool { return n.slopeStdDev() > max(4*minStdDev, n.slope/4) })
	if len(known) == 0 {
		return nil
	}
	slices.SortStableFunc(known, func(a, b *nodeEstimate) int { return cmp.Compare(a.slope, b.slope) })
	return known[(len(known)-1)/2]
}
