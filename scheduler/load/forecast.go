package load

import "math"

// hourlyDecay is the fraction of the current load's deviation from its usual value that remains
// after an hour.
const hourlyDecay = 0.8

// Forecast returns the load that is expected some seconds after now.
func (h *History) Forecast(now, ahead int64) Load {
	pattern, left := h.errors.profileWeight(HorizonOf(ahead)), decayAfter(ahead)
	forecast := func(t *series) float32 {
		return t.blendForecasts(t.current.float(), now, now+ahead, t.mean(), left, pattern)
	}
	return Load{Write: forecast(&h.write), Read: forecast(&h.read)}
}

// blendForecasts returns the forecast at now for a later time. It is a mean of two forecasts: one
// by the profile of the day, whose weight is pattern, and one by the mean load. left is the
// fraction of the current deviation that remains at the later time.
func (t *series) blendForecasts(current float32, now, then int64, mean, left, pattern float32) float32 {
	seasonal := t.seasonal(then) + (current-t.seasonal(now))*left
	flat := mean + (current-mean)*left
	return max(0, pattern*seasonal+(1-pattern)*flat)
}

// seasonal returns the load in the daily profile at a time.
func (t *series) seasonal(at int64) float32 { return t.profile[wrap(at/hour, hours)].float() }

func (t *series) mean() float32 {
	sum := float32(0)
	for _, s := range &t.samples {
		sum += s.float()
	}
	return sum / samples
}

func decayAfter(seconds int64) float32 { return float32(math.Pow(hourlyDecay, float64(seconds)/hour)) }
