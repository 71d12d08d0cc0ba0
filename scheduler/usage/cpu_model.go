package usage

import "math"

const (
	// initialBase is the initial estimate of the CPU usage without load, and baseStdDev its
	// standard deviation. So datanodes with the same constant load may differ by 16 % of their CPU.
	initialBase, baseStdDev = 0.05, 0.08
	maxBase                 = 0.5
	// initialSlopeStdDev is the standard deviation of the initial slope, which is 1.
	initialSlopeStdDev = 3
	minSlope           = 0.02
	minUsage           = 0.001
	// baseDrift and slopeDrift are the standard deviations by which base and slope change in a
	// period. slopeDrift is relative.
	baseDrift, slopeDrift = 0.0003, 0.002
	// saturatedCPU is the CPU usage above which additional load can't be measured.
	saturatedCPU = 0.97
	// minSensitivity is a lower bound that lets the filter correct a slope that is much too high.
	minSensitivity = 0.2
	// residualWeight is the weight of a period in the mean error.
	residualWeight = 0.25
	// A period is an outlier if its error is above outlierThreshold standard deviations. Up to
	// ignoredOutliers of them in a row are a burst of other work, such as a compaction.
	outlierThreshold, ignoredOutliers = 3, 4
)

// cpuModel is a Kalman filter for the line on which the CPU usage of a datanode rises with its
// load: base + slope × load ÷ capacity. Under a constant load, base and slope can't be told apart,
// which the covariance reflects.
type cpuModel struct {
	base, slope float64
	// These fields are the covariance matrix of base and slope.
	baseVariance, slopeVariance, covariance float64
	// meanResidual is the mean error of the last periods. If it is large, the speed has changed.
	meanResidual float64
	// outliers is the number of outliers in a row.
	outliers int
}

func newCPUModel() cpuModel {
	return cpuModel{base: initialBase, slope: 1, baseVariance: baseStdDev * baseStdDev, slopeVariance: initialSlopeStdDev * initialSlopeStdDev}
}

// slopeStdDev returns the standard deviation of the slope.
func (r *cpuModel) slopeStdDev() float64 { return math.Sqrt(max(0, r.slopeVariance)) }

// usageAt returns the CPU usage for a load.
func (r *cpuModel) usageAt(load float64) float64 { return max(minUsage, r.base+r.slope*load) }

// deviation returns the standard deviation by which a measurement at a load may miss the line.
func (r *cpuModel) deviation(load, level float64) float64 {
	line := max(0, r.baseVariance+2*load*r.covariance+load*load*r.slopeVariance)
	return math.Hypot(level*math.Sqrt(line), noiseAt(level*r.usageAt(load)))
}

// noiseAt returns the standard deviation of the measurements of a CPU usage.
func noiseAt(usage float64) float64 { return 0.015 + 0.07*min(1, usage) }

// rescale adjusts the slope when the capacity changes by a factor.
func (r *cpuModel) rescale(factor float64) {
	r.slope, r.covariance, r.slopeVariance = r.slope*factor, r.covariance*factor, r.slopeVariance*factor*factor
}

// observe adds the mean load of a period, relative to the capacity, with the mean CPU usage. level
// is the common factor of all datanodes.
func (r *cpuModel) observe(load, cpu, level float64) {
	needed := level * r.usageAt(load)
	expected, sensitivity := cappedUsage(needed, noiseAt(needed))
	if cpu >= saturatedCPU && cpu < expected || r.skipOutlier((cpu-expected)/r.deviation(load, level)) {
		return
	}
	miss, noise := (cpu-expected)/level, noiseAt(needed)/level
	r.baseVariance += baseDrift * baseDrift
	r.slopeVariance += slopeDrift * slopeDrift * r.slope * r.slope
	if r.meanResidual += (miss - r.meanResidual) * residualWeight; math.Abs(r.meanResidual) > 1.5*noise {
		// With almost no load, the error comes from background work.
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

	base := min(max(r.base, 0), maxBase)
	r.base, r.slope = base, max(minSlope, r.slope+(base-r.base)*r.covariance/r.baseVariance)
}

// skipOutlier counts consecutive outliers, and reports whether this one is among the first
// ignoredOutliers.
func (r *cpuModel) skipOutlier(deviations float64) bool {
	if math.Abs(deviations) <= outlierThreshold {
		r.outliers = 0
		return false
	}
	r.outliers++
	return r.outliers <= ignoredOutliers
}

// cappedUsage returns the mean CPU usage of a datanode whose demand varies around needed, and its
// derivative by the demand. The usage is capped at all cores. Without this correction, a datanode
// near its limit would look fast, and would get even more load.
func cappedUsage(needed, deviation float64) (usage, sensitivity float64) {
	z := (needed - 1) / deviation
	above, density := math.Erfc(-z/math.Sqrt2)/2, math.Exp(-z*z/2)/math.Sqrt(2*math.Pi)
	return needed - deviation*(z*above+density), max(minSensitivity, 1-above)
}
