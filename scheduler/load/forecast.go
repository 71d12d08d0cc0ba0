package load

import "math"

// hourlyDecay is the mean reversion rate: forecasts assume that a deviation from the usual load
// shrinks by this factor each hour.
const hourlyDecay = 0.8

// Forecast returns the predicted load at now+ahead. Both are in seconds.
func (h *History) Forecast(now, ahead int64) Load {
	seasonalWeight, decay := h.errors.profileWeight(HorizonOf(ahead)), decayAfter(ahead)
	forecast := func(t *series) float32 {
		return t.blendForecasts(t.current.float(), now, now+ahead, t.mean(), decay, seasonalWeight)
	}
	return Load{Write: forecast(&h.write), Read: forecast(&h.read)}
}

// blendForecasts predicts the load at targetTime as a weighted mean of a seasonal forecast (daily
// profile) and a flat forecast (overall mean). decay is the fraction of the current deviation that
// remains at targetTime.
func (t *series) blendForecasts(current float32, now, targetTime int64, mean, decay, seasonalWeight float32) float32 {
	seasonal := t.dailyProfileAt(targetTime) + (current-t.dailyProfileAt(now))*decay
	flat := mean + (current-mean)*decay
	return max(0, seasonalWeight*seasonal+(1-seasonalWeight)*flat)
}

// dailyProfileAt returns the daily profile's load for the hour containing the given Unix time.
func (t *series) dailyProfileAt(at int64) float32 {
	return t.profile[floorMod(at/hour, hoursPerDay)].float()
}

func (t *series) mean() float32 {
	sum := float32(0)
	for _, s := range &t.samples {
		sum += s.float()
	}
	return sum / numSamples
}

func decayAfter(seconds int64) float32 { return float32(math.Pow(hourlyDecay, float64(seconds)/hour)) }
