package load

import "math"

const (
	// ForecastPoints is the number of forecast points in an Outlook. They are half an hour apart.
	ForecastPoints = 4
	// Points is the length of an Outlook: the historical samples plus the forecast points.
	Points = numSamples + ForecastPoints

	forecastStep = hour / 2
	// maxScale caps the factor by which an Outlook scales historical samples up to the expected
	// load. peakMargin caps the factor by which that raises their peak.
	maxScale, peakMargin = 3, 1.5
)

// Outlook is a vector of likely loads for a region: its historical samples, rescaled to the
// currently expected load, followed by forecasts for the next two hours. Each index refers to the
// same time in all regions, so summing outlooks reveals coinciding peaks.
type Outlook struct {
	Write, Read [Points]float32
	// Burst is the load at the height of large bursts, or 0. The samples may have missed them.
	Burst Load
}

// Outlook fills o with the region's likely loads as of now. For an empty history, all values are
// zero.
func (h *History) Outlook(now int64, o *Outlook) {
	h.LastingOutlook(now, Load{Write: math.MaxFloat32, Read: math.MaxFloat32}, o)
}

// LastingOutlook is Outlook, but examines changes of the load that are larger than large. Those
// that usually pass, such as bursts and daily jobs, show only in the forecasts. Others count in
// full.
func (h *History) LastingOutlook(now int64, large Load, o *Outlook) {
	if !h.HasObservations() {
		*o = Outlook{}
		return
	}
	// The daily profile of a single region is noisy, so it counts only if it predicts better.
	seasonalWeight := max(0, 2*h.errors.profileWeight(Hour)-1)
	o.Burst.Write = h.write.fillOutlook(now, seasonalWeight, large.Write, &o.Write)
	o.Burst.Read = h.read.fillOutlook(now, seasonalWeight, large.Read, &o.Read)
}

func (t *series) fillOutlook(now int64, seasonalWeight, large float32, to *[Points]float32) (burst float32) {
	samples := t.decodeSamples(to)
	current, mean := t.current.float(), samples.mean
	for i := range ForecastPoints {
		targetTime := now + int64(i)*forecastStep + forecastStep/2
		to[numSamples+i] = t.blendForecasts(current, now, targetTime, mean, forecastPointDecays[i], seasonalWeight)
	}
	expected := t.expect(now, samples, large)
	rest := expected.mean - mean*expected.scale
	for i := range numSamples {
		to[i] = to[i]*expected.scale + rest
	}
	return expected.burst
}

// forecastPointDecays holds, for each forecast point, the fraction of the current deviation from
// the usual load that remains by then.
var forecastPointDecays = func() (decay [ForecastPoints]float32) {
	for i := range decay {
		decay[i] = float32(math.Pow(hourlyDecay, (float64(i)+0.5)*forecastStep/hour))
	}
	return decay
}()
