package load

import "math"

// Bounds is the range of believable forecasts.
type Bounds struct{ Min, Max Load }

// Clamp returns the load within b that is nearest to l.
func (b Bounds) Clamp(l Load) Load {
	return Load{Write: min(max(l.Write, b.Min.Write), b.Max.Write), Read: min(max(l.Read, b.Min.Read), b.Max.Read)}
}

// Bounds returns the range of believable forecasts for a young load. A History is padded with its
// first observation, which is often idle, and forecasts revert to that padding for days. The bounds
// keep the padding from pulling a forecast beyond all loads that were measured later.
//
// samples is the number of samples taken before the given Unix time. latest is the load of the last
// minutes.
func (h *History) Bounds(before int64, samples int, latest Load) (b Bounds) {
	var writes, reads [numSamples]float32
	for i, s := range h.Samples(before, numSamples) {
		writes[i], reads[i] = s.Load.Write, s.Load.Read
	}
	b.Min.Write, b.Max.Write = boundsOf(writes[:], numSamples-samples, latest.Write)
	b.Min.Read, b.Max.Read = boundsOf(reads[:], numSamples-samples, latest.Read)
	return b
}

// boundsOf returns the bounds for samples, oldest first, whose first entries are padding.
func boundsOf(samples []float32, padded int, latest float32) (lower, upper float32) {
	// The idle time before a load began counts as padding too.
	for padded < len(samples) && samples[0] == 0 && samples[padded] == 0 {
		padded++
	}
	lowest, highest := latest, latest
	for _, x := range samples[min(padded+1, len(samples)):] { // the first sample may cover the ramp-up
		lowest, highest = min(lowest, x), max(highest, x)
	}
	switch {
	case padded > 0 && samples[0] < lowest:
		return lowest, math.MaxFloat32
	case padded > 0 && samples[0] > highest:
		return 0, highest
	}
	return 0, math.MaxFloat32
}
