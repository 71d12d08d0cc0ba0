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
	// averagingPeriod is the time over which samples are averaged. Shorter periods are too noisy.
	averagingPeriod = time.Minute
	// speedDeviationThreshold and speedDeviationResetThreshold provide hysteresis. A datanode's
	// speed is flagged as different when it deviates from the median by more than
	// speedDeviationThreshold. The flag is cleared when the deviation falls below
	// speedDeviationResetThreshold.
	speedDeviationThreshold, speedDeviationResetThreshold = 0.1, 0.05
	// minSpeed and maxSpeed clamp a relative speed, because more extreme values are measurement
	// errors.
	minSpeed, maxSpeed = 0.1, 10
	// smoothingFactor is the weight of the latest period in the exponential moving averages.
	smoothingFactor = 0.2
	// minNodesForCPUScale is the minimum number of busy datanodes for updating
	// SpeedEstimator.cpuScale, so that one datanode can't skew it.
	minNodesForCPUScale = 3
	// driftThreshold is the magnitude of SpeedEstimator.drift above which SpeedEstimator.cpuScale
	// is updated.
	driftThreshold = 3
)

// SpeedEstimator estimates the relative speed of datanodes, by comparing how steeply their CPU
// usage rises with load. The estimate is unaffected by background CPU usage, or by a capacity that
// all datanodes overstate.
type SpeedEstimator struct {
	byNode map[metasrv.NodeID]*nodeEstimate
	// periodStart is the beginning of the current period.
	periodStart time.Time
	// cpuScale is a cluster-wide multiplier for the predicted CPU usage. It absorbs workload
	// changes that affect all datanodes, which would otherwise look like slow nodes. meanCPUScale
	// is the moving average of cpuScale.
	cpuScale, meanCPUScale float64
	// drift is the moving average of the median CPU prediction error across datanodes, in standard
	// errors.
	drift float64
}

// nodeEstimate holds the CPU model and the current period's samples of one datanode.
type nodeEstimate struct {
	cpuModel
	// capacity is the datanode's capacity, by which loads are divided before they enter cpuModel.
	capacity float64
	// loadSum and cpuSum are totals over the current period's samples, and sampleCount is the
	// number of samples.
	loadSum, cpuSum, sampleCount float64
	// meanLoad is the moving average of the load, relative to the capacity.
	meanLoad          float64
	differsFromMedian bool
}

// NewSpeedEstimator returns an empty speed estimator.
func NewSpeedEstimator() *SpeedEstimator {
	return &SpeedEstimator{byNode: map[metasrv.NodeID]*nodeEstimate{}, cpuScale: 1, meanCPUScale: 1}
}

// AddSample records a sample for a datanode, which must not be copying replicas. load and capacity
// have the same unit. cpu is the utilisation of all cores, or 0 if unknown.
func (s *SpeedEstimator) AddSample(id metasrv.NodeID, load, capacity, cpu float64) {
	if cpu <= 0 || capacity <= 0 {
		return
	}
	n := s.byNode[id]
	if n == nil {
		n = &nodeEstimate{cpuModel: newCPUModel(), capacity: capacity}
		s.byNode[id] = n
	}
	n.rescale(capacity / n.capacity)
	n.capacity, n.loadSum, n.cpuSum, n.sampleCount = capacity, n.loadSum+load, n.cpuSum+cpu, n.sampleCount+1
}

// UpdateEstimates updates the speed estimates from the recorded samples, at most once per averaging
// period. Call it after adding each round of samples.
func (s *SpeedEstimator) UpdateEstimates(now time.Time) {
	if s.periodStart.IsZero() {
		s.periodStart = now
	}
	if now.Sub(s.periodStart).Abs() < averagingPeriod {
		return
	}
	s.periodStart = now
	s.updateCPUScale()
	for _, n := range s.byNode {
		if n.sampleCount > 0 {
			load, cpu := n.periodMeans()
			n.observe(load, cpu, s.cpuScale)
			n.meanLoad += (load - n.meanLoad) * smoothingFactor
			n.loadSum, n.cpuSum, n.sampleCount = 0, 0, 0
		}
	}
}

// periodMeans returns the current period's mean load (as a fraction of capacity) and mean CPU
// usage.
func (n *nodeEstimate) periodMeans() (load, cpu float64) {
	return n.loadSum / n.sampleCount / n.capacity, n.cpuSum / n.sampleCount
}

// updateCPUScale adjusts s.cpuScale if most datanodes deviate significantly from their models in
// the same direction. Without this shared correction, each model would adapt at its own pace,
// causing false speed differences. Nearly idle datanodes are ignored, because background work
// dominates their CPU usage.
func (s *SpeedEstimator) updateCPUScale() {
	var ratios, deviations []float64
	for _, n := range s.byNode {
		if load, cpu := n.periodMeans(); n.sampleCount > 0 && cpu < saturatedCPU && n.slope*load >= baseStdDev {
			expected := s.cpuScale * n.usageAt(load)
			ratios, deviations = append(ratios, cpu/expected), append(deviations, (cpu-expected)/n.predictionStdDev(load, s.cpuScale))
		}
	}
	if len(ratios) >= minNodesForCPUScale {
		s.drift = (s.drift + medianOf(deviations)*math.Sqrt(float64(len(ratios)))) / 2
		if math.Abs(s.drift) > driftThreshold {
			s.cpuScale, s.drift = min(max(s.cpuScale*medianOf(ratios), minSpeed), maxSpeed), 0
		}
	}
	s.meanCPUScale += (s.cpuScale - s.meanCPUScale) * smoothingFactor
}

// medianOf sorts values, and returns their median.
func medianOf(values []float64) float64 {
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

// PredictCPUUsage returns the datanode's predicted CPU usage at the given load, or 0 if unknown.
// The prediction is less noisy than a single measurement.
func (s *SpeedEstimator) PredictCPUUsage(id metasrv.NodeID, load float64) float64 {
	n := s.byNode[id]
	if n == nil {
		return 0
	}
	return s.meanCPUScale * n.usageAt(load/n.capacity)
}

// PruneUnregistered drops the estimates of the datanodes for which registered returns false.
func (s *SpeedEstimator) PruneUnregistered(registered func(metasrv.NodeID) bool) {
	maps.DeleteFunc(s.byNode, func(id metasrv.NodeID, _ *nodeEstimate) bool { return !registered(id) })
}

// RelativeSpeeds returns the speed of each given datanode, relative to the median datanode. A speed
// is 1 unless the difference is statistically significant. The second result is the median
// datanode's effective capacity divided by its nominal capacity, capped at 1.
func (s *SpeedEstimator) RelativeSpeeds(ids []metasrv.NodeID) (speeds []float64, all float64) {
	speeds = slices.Repeat([]float64{1}, len(ids))
	median := s.medianEstimate(ids)
	if median == nil {
		return speeds, 1
	}
	for i, id := range ids {
		n := s.byNode[id]
		if n == nil {
			continue
		}
		difference, slopeStdDev := math.Abs(n.slope-median.slope), max(n.slopeStdDev(), median.slopeStdDev())
		if n.differsFromMedian {
			n.differsFromMedian = difference > max(speedDeviationResetThreshold*median.slope, slopeStdDev/2)
		} else {
			n.differsFromMedian = difference > max(speedDeviationThreshold*median.slope, 2*slopeStdDev) && n.usageConfirmsSlope(median)
		}
		if n.differsFromMedian {
			speeds[i] = min(max(median.slope/n.slope, minSpeed), maxSpeed)
		}
	}
	return speeds, 1 / max(1, s.meanCPUScale*(median.slope-3*median.slopeStdDev()))
}

// usageConfirmsSlope reports whether the estimate with the steeper slope also predicts clearly
// higher CPU usage at n's mean load. The check filters out noise, which can change a fitted slope
// but barely affects the usage at the mean load.
func (n *nodeEstimate) usageConfirmsSlope(other *nodeEstimate) bool {
	ratio := n.usageAt(n.meanLoad) / other.usageAt(n.meanLoad)
	if n.slope < other.slope {
		ratio = 1 / ratio
	}
	return ratio > 1+speedDeviationThreshold
}

// medianEstimate returns the estimate with the median slope, ignoring estimates with a highly
// uncertain slope. It returns nil if none of the datanodes reports its CPU usage.
func (s *SpeedEstimator) medianEstimate(ids []metasrv.NodeID) *nodeEstimate {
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
