package load

import "math"

const (
	// ForecastPoints is the number of forecast points in an Outlook. They are half an hour apart.
	ForecastPoints = 4
	// Points is the length of an Outlook: the historical samples plus the forecast points.
	Points = numSamples + ForecastPoints

	forecastStep = hour / 2
	// deviationPersistence is the fraction of the gap between a region's current and mean load that
	// an Outlook assumes will last.
	deviationPersistence = 0.75
	// maxScale caps the factor by which an Outlook scales historical samples up to the expected
	// load.
	maxScale = 1.5
)

// Outlook is a vector of likely loads for a region: its historical samples, rescaled to the
// currently expected load, followed by forecasts for the next two hours. Each index refers to the
// same time in all regions, so summing outlooks reveals coinciding peaks.
type Outlook struct{ Write, Read [Points]float32 }

// Outlook fills o with the region's likely loads as of now. For an empty history, all values are
// zero.
func (h *History) Outlook(now int64, o *Outlook) {
	if !h.HasObservations() {
		*o = Outlook{}
		return
	}
	seasonalWeight := h.errors.profileWeight(Hour)
	h.write.fillOutlook(now, seasonalWeight, &o.Write)
	h.read.fillOutlook(now, seasonalWeight, &o.Read)
}

func (t *series) fillOutlook(now int64, seasonalWeight float32, to *[Points]float32) {
	sum := float32(0)
	for i, s := range &t.samples {
		to[i] = s.float()
		sum += to[i]
	}
	current, mean := t.current.float(), sum/numSamples
	for i := range ForecastPoints {
		targetTime := now + int64(i)*forecastStep + forecastStep/2
		to[numSamples+i] = t.blendForecasts(current, now, targetTime, mean, forecastPointDecays[i], seasonalWeight)
	}
	// Adjust the samples so that their mean equals the expected load. Multiply them by at most
	// maxScale and add the rest as an offset, because small samples don't predict the peaks of a
	// much larger load.
	expected := mean + (current-mean)*deviationPersistence
	scale := float32(1)
	if mean > 0 {
		scale = min(maxScale, expected/mean)
	}
	rest := expected - mean*scale
	for i := range numSamples {
		to[i] = to[i]*scale + rest
	}
}

// forecastPointDecays holds, for each forecast point, the fraction of the current deviation from
// the usual load that remains by then.
var forecastPointDecays = func() (decay [ForecastPoints]float32) {
	for i := range decay {
		decay[i] = float32(math.Pow(hourlyDecay, (float64(i)+0.5)*forecastStep/hour))
	}
	return decay
}()
