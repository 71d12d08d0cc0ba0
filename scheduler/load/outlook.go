package load

import "math"

const (
	// Ahead is how many points of an Outlook are forecasts. They are half an hour apart.
	Ahead = 4
	// Points is the number of points of an Outlook.
	Points = samples + Ahead

	pointDistance = hour / 2
	// expectedFade is what is left of the present difference from the mean in the time for which
	// replicas are placed.
	expectedFade = 0.75
	// largestScale is by how much past loads are multiplied at most.
	largestScale = 1.5
)

// Outlook is what the load of a region may be: first the samples of the past, scaled to the load
// that is expected now, and then the forecasts for the next two hours. All regions have the same
// moment at the same point. So the sum of outlooks shows which regions are busy at the same time.
type Outlook struct{ Write, Read [Points]float32 }

// Outlook writes the outlook to o. A history without observations expects no load.
func (h *History) Outlook(now int64, o *Outlook) {
	if !h.Begun() {
		*o = Outlook{}
		return
	}
	pattern := h.errors.pattern(Hour)
	h.write.outlook(now, pattern, &o.Write)
	h.read.outlook(now, pattern, &o.Read)
}

func (t *track) outlook(now int64, pattern float32, to *[Points]float32) {
	sum := float32(0)
	for i, s := range &t.samples {
		to[i] = s.float()
		sum += to[i]
	}
	present, mean := t.present.float(), sum/samples
	for i := range Ahead {
		then := now + int64(i)*pointDistance + pointDistance/2
		to[samples+i] = t.mix(present, now, then, mean, fades[i], pattern)
	}
	// A load that has only begun has hardly any past that could be scaled, so the rest is added.
	expected := mean + (present-mean)*expectedFade
	scale := float32(1)
	if mean > 0 {
		scale = min(largestScale, expected/mean)
	}
	rest := expected - mean*scale
	for i := range samples {
		to[i] = to[i]*scale + rest
	}
}

// fades is the part of the present difference that is left at each point ahead.
var fades = func() (left [Ahead]float32) {
	for i := range left {
		left[i] = float32(math.Pow(fade, (float64(i)+0.5)*pointDistance/hour))
	}
	return left
}()
