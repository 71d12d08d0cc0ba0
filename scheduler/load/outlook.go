package load

import "math"

const (
	// Ahead is how many points of an Outlook are forecasts. They are half an hour apart.
	Ahead = 4
	// Points is the number of points of an Outlook.
	Points = samples + Ahead

	pointDistance = hour / 2
	// placementDecay is the fraction of the current deviation from the mean that is expected to
	// last while a placement does.
	placementDecay = 0.75
	// maxScale is the largest factor by which samples are scaled.
	maxScale = 1.5
)

// Outlook has the likely loads of a region: the samples of its history, scaled to the load that is
// expected now, and then the forecasts for the next two hours. An index stands for the same time in
// all regions. So the sum of outlooks shows which regions are busy together.
type Outlook struct{ Write, Read [Points]float32 }

// Outlook writes the outlook to o. A history without observations expects no load.
func (h *History) Outlook(now int64, o *Outlook) {
	if !h.Begun() {
		*o = Outlook{}
		return
	}
	pattern := h.errors.profileWeight(Hour)
	h.write.outlook(now, pattern, &o.Write)
	h.read.outlook(now, pattern, &o.Read)
}

func (t *series) outlook(now int64, pattern float32, to *[Points]float32) {
	sum := float32(0)
	for i, s := range &t.samples {
		to[i] = s.float()
		sum += to[i]
	}
	current, mean := t.current.float(), sum/samples
	for i := range Ahead {
		then := now + int64(i)*pointDistance + pointDistance/2
		to[samples+i] = t.blendForecasts(current, now, then, mean, pointDecays[i], pattern)
	}
	// A new load has hardly any history to scale, so the remainder is added as a constant.
	expected := mean + (current-mean)*placementDecay
	scale := float32(1)
	if mean > 0 {
		scale = min(maxScale, expected/mean)
	}
	rest := expected - mean*scale
	for i := range samples {
		to[i] = to[i]*scale + rest
	}
}

// pointDecays has the fraction of the current deviation that remains at each forecast point.
var pointDecays = func() (left [Ahead]float32) {
	for i := range left {
		left[i] = float32(math.Pow(hourlyDecay, (float64(i)+0.5)*pointDistance/hour))
	}
	return left
}()
