package usage

import "math"

const (
	// usualBase is the CPU usage without load that is assumed at first, and baseDoubt its standard
	// deviation. So datanodes with the same constant load may differ by 16 % of their processors.
	usualBase, baseDoubt = 0.05, 0.08
	largestBase          = 0.5
	// slopeDoubt is the standard deviation of the first slope, which is 1.
	slopeDoubt = 3
	leastSlope = 0.02
	leastUsage = 0.001
	// baseDrift and slopeDrift are the standard deviations by which both change in a period. That
	// of the slope is relative.
	baseDrift, slopeDrift = 0.0003, 0.002
	// saturated is the CPU usage from which on more load doesn't show.
	saturated = 0.97
	// leastShown lets a slope that is much too high fall again.
	leastShown = 0.2
	// surpriseWeight is the weight of a period in the mean error.
	surpriseWeight = 0.25
	// A period is an outlier if its error is above outlierThreshold standard deviations. Up to
	// ignoredOutliers of them in a row are a burst of other work, such as a compaction.
	outlierThreshold, ignoredOutliers = 3, 4
)

// response is a Kalman filter for the line on which the CPU usage of a datanode rises with its
// load: base + slope × load ÷ capacity. A constant load doesn't tell base and slope apart, and
// the filter knows that.
type response struct {
	base, slope float64
	// baseVariance, slopeVariance and covariance say how uncertain both are.
	baseVariance, slopeVariance, covariance float64
	// surprise is the mean error of the last periods. If it is large, the speed has changed.
	surprise float64
	// outliers is the number of outliers in a row.
	outliers int
}

func newResponse() response {
	return response{base: usualBase, slope: 1, baseVariance: baseDoubt * baseDoubt, slopeVariance: slopeDoubt * slopeDoubt}
}

// doubt returns the standard deviation of the slope.
func (r *response) doubt() float64 { return math.Sqrt(max(0, r.slopeVariance)) }

// at returns the CPU usage for a load.
func (r *response) at(load float64) float64 { return max(leastUsage, r.base+r.slope*load) }

// deviation returns the standard deviation by which a measurement at a load may miss the line.
func (r *response) deviation(load, level float64) float64 {
	line := max(0, r.baseVariance+2*load*r.covariance+load*load*r.slopeVariance)
	return math.Hypot(level*math.Sqrt(line), noiseAt(level*r.at(load)))
}

// noiseAt returns the standard deviation of the measurements of a CPU usage.
func noiseAt(usage float64) float64 { return 0.015 + 0.07*min(1, usage) }

// rescale keeps the line when the capacity changes by a factor.
func (r *response) rescale(factor float64) {
	r.slope, r.covariance, r.slopeVariance = r.slope*factor, r.covariance*factor, r.slopeVariance*factor*factor
}

// observe adds the mean load of a period, relative to the capacity, with the mean CPU usage. level
// is the common factor of all datanodes.
func (r *response) observe(load, cpu, level float64) {
	needed := level * r.at(load)
	expected, shown := measurable(needed, noiseAt(needed))
	if cpu >= saturated && cpu < expected || r.ignores((cpu-expected)/r.deviation(load, level)) {
		return
	}
	miss, noise := (cpu-expected)/level, noiseAt(needed)/level
	r.baseVariance += baseDrift * baseDrift
	r.slopeVariance += slopeDrift * slopeDrift * r.slope * r.slope
	if r.surprise += (miss - r.surprise) * surpriseWeight; math.Abs(r.surprise) > 1.5*noise {
		// Nearly without load, the cause is other work.
		jump := r.surprise * r.surprise
		if r.slope*load < baseDoubt {
			r.baseVariance += jump
		} else {
			r.slopeVariance += jump / (load * load)
		}
		r.surprise = 0
	}
	ofBase, ofSlope := shown*(r.baseVariance+load*r.covariance), shown*(r.covariance+load*r.slopeVariance)
	total := shown*(ofBase+load*ofSlope) + noise*noise
	r.base, r.slope = r.base+miss*ofBase/total, r.slope+miss*ofSlope/total
	r.baseVariance -= ofBase * ofBase / total
	r.covariance -= ofBase * ofSlope / total
	r.slopeVariance -= ofSlope * ofSlope / total

	base := min(max(r.base, 0), largestBase)
	r.base, r.slope = base, max(leastSlope, r.slope+(base-r.base)*r.covariance/r.baseVariance)
}

// ignores counts the outliers in a row, and reports whether a period is one of the first.
func (r *response) ignores(deviations float64) bool {
	if math.Abs(deviations) <= outlierThreshold {
		r.outliers = 0
		return false
	}
	r.outliers++
	return r.outliers <= ignoredOutliers
}

// measurable returns the mean CPU usage of a datanode whose need varies around a mean. It can't use
// more than all cores, so only a part of a higher need is shown. Without this, a datanode near its
// limit would look fast, and would get even more load.
func measurable(needed, deviation float64) (usage, shown float64) {
	z := (needed - 1) / deviation
	above, density := math.Erfc(-z/math.Sqrt2)/2, math.Exp(-z*z/2)/math.Sqrt(2*math.Pi)
	return needed - deviation*(z*above+density), max(leastShown, 1-above)
}
