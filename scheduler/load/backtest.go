package load

import "math"

// Horizon is how far ahead a forecast is tested.
type Horizon int

// The horizons.
const (
	Hour Horizon = iota
	SixHours
	Day
	horizons
)

// HorizonOf returns the horizon nearest to a number of seconds.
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
	// errorUnit is the unit of the errors in a backtest, relative to the mean load.
	errorUnit = 1.0 / 64
	// errorSteps smooths the mean error: a new error has the weight 1/8.
	errorSteps = 8
)

// backtest has the mean errors of the forecasts with the daily profile (seasonal) and without it
// (flat), for each horizon. 0 is the error of a History without observations.
type backtest [horizons]struct{ seasonal, flat uint8 }

func (e *backtest) initialised() bool { return e[0].seasonal > 0 }

// reset sets all errors to 25 %.
func (e *backtest) reset() {
	for i := range e {
		e[i].seasonal, e[i].flat = 16, 16
	}
}

// profileWeight returns the weight of the daily profile in a forecast. It falls with the fourth
// power of the error, so that the better forecast decides.
func (e *backtest) profileWeight(h Horizon) float32 {
	seasonal, flat := float32(e[h].seasonal), float32(e[h].flat)
	seasonal, flat = seasonal*seasonal*seasonal*seasonal, flat*flat*flat*flat
	return flat / (seasonal + flat)
}

// Error returns the mean error of the forecasts, relative to the mean load, and whether the load
// has a daily pattern that makes them better.
func (h *History) Error(ahead Horizon) (relative float64, pattern bool) {
	e := h.errors[ahead]
	return float64(min(e.seasonal, e.flat)) * errorUnit, e.seasonal < e.flat
}

// runBacktest compares an observation with what the history forecasts for it from an earlier
// sample. Only the first observation of an hour is tested, because the later ones are already in
// the profile.
func (h *History) runBacktest(number int64, actual float32) {
	if wrap(number*Window, hour) != 0 {
		return
	}
	write, read := h.write.mean(), h.read.mean()
	for horizon, ahead := range [horizons]int64{1 * hour / Window, 6 * hour / Window, 24 * hour / Window} {
		sample := nearest(number-ahead, stride)
		if ahead = number - sample*stride; ahead < 1*hour/Window/2 {
			continue // too near for a forecast
		}
		left := decayAfter(ahead * Window)
		forecast := func(pattern float32) float32 {
			return h.write.forecastFrom(sample, number, write, left, pattern) + h.read.forecastFrom(sample, number, read, left, pattern)
		}
		if write+read > 0 {
			e := &h.errors[horizon]
			e.seasonal = smoothError(e.seasonal, (forecast(1)-actual)/(write+read))
			e.flat = smoothError(e.flat, (forecast(0)-actual)/(write+read))
		}
	}
}

// forecastFrom returns the forecast for the observation with a number, starting from an earlier
// sample.
func (t *series) forecastFrom(sample, number int64, mean, left, pattern float32) float32 {
	from := t.samples[wrap(sample, samples)].float()
	return t.blendForecasts(from, sample*stride*Window, number*Window, mean, left, pattern)
}

// nearest returns the multiple of unit that is nearest to n, divided by unit.
func nearest(n, unit int64) int64 {
	n += unit / 2
	return (n - wrap(n, unit)) / unit
}

// smoothError moves a mean error towards a new one, by at least one unit.
func smoothError(mean uint8, relative float32) uint8 {
	x := int(min(math.MaxUint8, math.Abs(float64(relative))/errorUnit))
	change := x - int(mean)
	switch {
	case change > 0:
		change = (change + errorSteps - 1) / errorSteps
	case change < 0:
		change = (change - errorSteps + 1) / errorSteps
	}
	return uint8(max(1, int(mean)+change))
}
