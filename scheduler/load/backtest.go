package load

import "math"

// Horizon is a forecast lead time for which the forecast error is tracked.
type Horizon int

// The forecast horizons: 1, 6 and 24 hours.
const (
	Hour Horizon = iota
	SixHours
	Day
	numHorizons
)

// HorizonOf returns the Horizon that best matches a lead time of ahead seconds.
func HorizonOf(ahead int64) Horizon {
	switch {
	case ahead < 3*hour:
		return Hour
	case ahead < 12*hour:
		return SixHours
	}
	return Day
}

const (
	// errorUnit is the fixed-point unit of stored backtest errors: 1/64 of the mean load.
	errorUnit = 1.0 / 64
	// errorSmoothing is the smoothing divisor of the moving average of forecast errors: a new error
	// has the weight 1/8.
	errorSmoothing = 8
)

// backtestErrors holds, per horizon, the mean error of the seasonal forecast (daily profile) and of
// the flat forecast (overall mean). The errors are 0 only in a History without observations.
type backtestErrors [numHorizons]struct{ seasonal, flat uint8 }

func (e *backtestErrors) isInitialised() bool { return e[0].seasonal > 0 }

// reset sets all errors to 25 %.
func (e *backtestErrors) reset() {
	for i := range e {
		e[i].seasonal, e[i].flat = 16, 16
	}
}

// profileWeight returns the weight of the seasonal forecast when blended with the flat forecast.
// Each is weighted by 1/error⁴, so that the more accurate forecast dominates.
func (e *backtestErrors) profileWeight(h Horizon) float32 {
	seasonal, flat := float32(e[h].seasonal), float32(e[h].flat)
	seasonal, flat = seasonal*seasonal*seasonal*seasonal, flat*flat*flat*flat
	return flat / (seasonal + flat)
}

// Error returns the mean forecast error at the given horizon, relative to the mean load. seasonal
// is true if the seasonal (daily) model predicts better than the overall mean.
func (h *History) Error(ahead Horizon) (relative float64, seasonal bool) {
	e := h.errors[ahead]
	return float64(min(e.seasonal, e.flat)) * errorUnit, e.seasonal < e.flat
}

// runBacktest updates the forecast errors by comparing actual with forecasts made from earlier
// samples. It runs only for the first observation of each hour. Later in the hour, the daily
// profile already includes this hour's load, which would bias the test.
func (h *History) runBacktest(number int64, actual float32) {
	if floorMod(number*Window, hour) != 0 {
		return
	}
	write, read := h.write.mean(), h.read.mean()
	for horizon, ahead := range [numHorizons]int64{1 * hour / Window, 6 * hour / Window, 24 * hour / Window} {
		sample := roundDiv(number-ahead, sampleStride)
		if ahead = number - sample*sampleStride; ahead < 1*hour/Window/2 {
			continue // the sample is too recent to test a forecast
		}
		decay := decayAfter(ahead * Window)
		forecast := func(seasonalWeight float32) float32 {
			return h.write.forecastFrom(sample, number, write, decay, seasonalWeight) + h.read.forecastFrom(sample, number, read, decay, seasonalWeight)
		}
		if write+read > 0 {
			e := &h.errors[horizon]
			e.seasonal = updateMeanError(e.seasonal, (forecast(1)-actual)/(write+read))
			e.flat = updateMeanError(e.flat, (forecast(0)-actual)/(write+read))
		}
	}
}

// forecastFrom predicts the load of the given window number, using the given earlier sample as the
// current load.
func (t *series) forecastFrom(sample, number int64, mean, decay, seasonalWeight float32) float32 {
	from := t.samples[floorMod(sample, numSamples)].float()
	return t.blendForecasts(from, sample*sampleStride*Window, number*Window, mean, decay, seasonalWeight)
}

// roundDiv returns n/unit, rounded to the nearest integer.
func roundDiv(n, unit int64) int64 {
	n += unit / 2
	return (n - floorMod(n, unit)) / unit
}

// updateMeanError folds a new relative error into the moving average mean. It rounds the step up,
// so that small differences still move the average.
func updateMeanError(mean uint8, relative float32) uint8 {
	x := int(min(math.MaxUint8, math.Abs(float64(relative))/errorUnit))
	change := x - int(mean)
	switch {
	case change > 0:
		change = (change + errorSmoothing - 1) / errorSmoothing
	case change < 0:
		change = (change - errorSmoothing + 1) / errorSmoothing
	}
	return uint8(max(1, int(mean)+change))
}
