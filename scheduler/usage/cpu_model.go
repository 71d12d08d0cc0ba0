package usage

import "math"

const (
	// initialBaseCPU is the initial estimate of the idle CPU usage, and baseStdDev is its standard
	// deviation. Two equally loaded nodes can differ by about two standard deviations (16
	// percentage points of CPU) before one counts as slower.
	initialBaseCPU, baseStdDev = 0.05, 0.08
	maxBaseCPU                 = 0.5
	// initialSlopeStdDev is the uncertainty of the initial estimate of cpuModel.slope. The estimate
	// starts at 1.
	initialSlopeStdDev = 3
	minSlope           = 0.02
	minUsage           = 0.001
	// baseDrift and slopeDrift are the Kalman filter's process noise, as standard deviations per
	// period. slopeDrift is relative to the slope.
	baseDrift, slopeDrift = 0.0003, 0.002
	// saturatedCPU is the CPU usage above which additional load can't be measured.
	saturatedCPU = 0.97
	// minSensitivity is the lower bound for the derivative that expectedCappedCPUUsage returns. The
	// derivative scales each correction and approaches 0 at saturation, so without this bound an
	// overestimated slope would never be corrected.
	minSensitivity = 0.2
	// residualWeight is the smoothing factor of the moving average cpuModel.meanResidual.
	residualWeight = 0.25
	// A measurement is an outlier if its error exceeds outlierThreshold standard deviations. Up to
	// maxIgnoredOutliers consecutive outliers are discarded as a burst of background work, such as
	// a compaction.
	outlierThreshold, maxIgnoredOutliers = 3, 4
)

// cpuModel is a Kalman filter that fits a datanode's CPU usage to the linear model base + slope ×
// load ÷ capacity. Under constant load, base and slope can't be separated, so their variances stay
// high.
type cpuModel struct {
	base, slope float64
	// These fields are the covariance matrix of base and slope.
	baseVariance, slopeVariance, covariance float64
	// meanResidual is the moving average of the prediction error. A large value indicates that the
	// datanode's speed has changed.
	meanResidual float64
	// outliers is the number of outliers in a row.
	outliers int
}

func newCPUModel() cpuModel {
	return cpuModel{base: initialBaseCPU, slope: 1, baseVariance: baseStdDev * baseStdDev, slopeVariance: initialSlopeStdDev * initialSlopeStdDev}
}

// slopeStdDev returns the standard deviation of the slope.
func (r *cpuModel) slopeStdDev() float64 { return math.Sqrt(max(0, r.slopeVariance)) }

// usageAt returns the predicted CPU usage at the given load.
func (r *cpuModel) usageAt(load float64) float64 { return max(minUsage, r.base+r.slope*load) }

// predictionStdDev returns the standard deviation of the prediction error at the given load,
// including measurement noise.
func (r *cpuModel) predictionStdDev(load, cpuScale float64) float64 {
	line := max(0, r.baseVariance+2*load*r.covariance+load*load*r.slopeVariance)
	return math.Hypot(cpuScale*math.Sqrt(line), noiseStdDevAt(cpuScale*r.usageAt(load)))
}

// noiseStdDevAt returns the standard deviation of the measurement noise at the given CPU usage.
func noiseStdDevAt(usage float64) float64 { return 0.015 + 0.07*min(1, usage) }

// rescale adjusts the slope when the capacity changes by a factor.
func (r *cpuModel) rescale(factor float64) {
	r.slope, r.covariance, r.slopeVariance = r.slope*factor, r.covariance*factor, r.slopeVariance*factor*factor
}

// observe updates the filter with one period's mean load (as a fraction of capacity) and mean CPU
// usage. cpuScale is the cluster-wide multiplier for CPU usage.
func (r *cpuModel) observe(load, cpu, cpuScale float64) {
	demand := cpuScale * r.usageAt(load)
	expected, sensitivity := expectedCappedCPUUsage(demand, noiseStdDevAt(demand))
	if cpu >= saturatedCPU && cpu < expected || r.skipOutlier((cpu-expected)/r.predictionStdDev(load, cpuScale)) {
		return
	}
	miss, noise := (cpu-expected)/cpuScale, noiseStdDevAt(demand)/cpuScale
	r.baseVariance += baseDrift * baseDrift
	r.slopeVariance += slopeDrift * slopeDrift * r.slope * r.slope
	if r.meanResidual += (miss - r.meanResidual) * residualWeight; math.Abs(r.meanResidual) > 1.5*noise {
		// The prediction error persists, so raise a variance to make the filter adapt faster. At
		// almost no load, only the base (background work) can explain the error. Otherwise
		// attribute the error to the slope.
		jump := r.meanResidual * r.meanResidual
		if r.slope*load < baseStdDev {
			r.baseVariance += jump
		} else {
			r.slopeVariance += jump / (load * load)
		}
		r.meanResidual = 0
	}
	ofBase, ofSlope := sensitivity*(r.baseVariance+load*r.covariance), sensitivity*(r.covariance+load*r.slopeVariance)
	total := sensitivity*(ofBase+load*ofSlope) + noise*noise
	r.base, r.slope = r.base+miss*ofBase/total, r.slope+miss*ofSlope/total
	r.baseVariance -= ofBase * ofBase / total
	r.covariance -= ofBase * ofSlope / total
	r.slopeVariance -= ofSlope * ofSlope / total

	base := min(max(r.base, 0), maxBaseCPU)
	r.base, r.slope = base, max(minSlope, r.slope+(base-r.base)*r.covariance/r.baseVariance)
}

// skipOutlier reports whether to discard a measurement whose error is the given number of standard
// deviations. It discards at most maxIgnoredOutliers in a row.
func (r *cpuModel) skipOutlier(deviations float64) bool {
	if math.Abs(deviations) <= outlierThreshold {
		r.outliers = 0
		return false
	}
	r.outliers++
	return r.outliers <= maxIgnoredOutliers
}

// expectedCappedCPUUsage returns the expected CPU usage, capped at 100%, for a normally distributed
// demand with the given mean and deviation. It also returns the derivative with respect to the
// mean. Without the cap, a nearly saturated datanode would look fast and attract more load.
func expectedCappedCPUUsage(demand, deviation float64) (usage, sensitivity float64) {
	z := (demand - 1) / deviation
	above, density := math.Erfc(-z/math.Sqrt2)/2, math.Exp(-z*z/2)/math.Sqrt(2*math.Pi)
	return demand - deviation*(z*above+density), max(minSensitivity, 1-above)
}
