package load

import "slices"

const (
	// The part of a deviation from the mean that lasts is minPersistence, plus correlationWeight times
	// the correlation of the samples. Both are close to a fit to the published scenarios.
	minPersistence, correlationWeight = 0.5, 0.55
	// A burst of half an hour is burstPerProfileStep times as high as its trace in the daily profile.
	burstPerProfileStep = 5
	// A swing that is notablePerLarge times smaller than a large one still counts, if it is also
	// burstyRatio times the usual load.
	notablePerLarge, burstyRatio = 3, 1.5
	// dailyShare is a little more than the part of a new load that the profile takes up in one day.
	dailyShare = 0.45
	// A load that is in confirmingSamples samples in a row, about ten hours, is no burst.
	confirmingSamples int64 = 5
)

// sampleStats summarises the samples of a series.
type sampleStats struct {
	mean, peak float32
	// correlation is that of successive samples: 0 for noise, and 1 for a slow drift.
	correlation float32
}

// decodeSamples writes the samples to the first points of to.
func (t *series) decodeSamples(to *[Points]float32) (s sampleStats) {
	for i, x := range &t.samples {
		to[i] = x.float()
		s.mean += to[i]
	}
	s.mean, s.peak = s.mean/numSamples, slices.Max(t.samples[:]).float()
	var squares, products float32
	previous := to[numSamples-1] - s.mean
	for _, x := range to[:numSamples] {
		x -= s.mean
		squares += x * x
		products += x * previous
		previous = x
	}
	if products > 0 {
		s.correlation = products / squares
	}
	return s
}

// lastingLoad returns the mean load that is expected over the coming hours. isStep means that the
// load has a new level, about which the samples say little.
func (t *series) lastingLoad(now int64, s sampleStats, large float32) (expected float32, isStep bool) {
	current, usual, notable := t.current.float(), t.profileMean(), large/notablePerLarge
	if swing := t.usualSwing(now, s.peak, notable); swing > min(large, notable+burstyRatio*usual) {
		// Only what lies far beyond the usual swing lasts, or what has lasted for hours.
		return max(min(usual, current+2*swing), current-2*swing, t.sustainedLoad(now)), false
	}
	if gap := current - s.mean; max(gap, -gap) > large {
		return current, true
	}
	mean := (s.mean + usual) / 2
	return mean + (current-mean)*min(1, minPersistence+correlationWeight*s.correlation), false
}

func (t *series) profileMean() (mean float32) {
	for _, x := range &t.profile {
		mean += x.float()
	}
	return mean / hoursPerDay
}

// usualSwing estimates how far the load goes from its usual level and comes back. It reads the daily
// profile, because the samples miss most bursts. A step has only a rise or a fall, and so no swing.
// Swings below atLeast may be returned as 0.
func (t *series) usualSwing(now int64, peak, atLeast float32) float32 {
	if burstPerProfileStep*slices.Max(t.profile[:]).float() <= atLeast {
		return 0
	}
	var rise, fall float32
	previous := t.dailyProfileAt(now + hour)
	for ahead := int64(2); ahead < hoursPerDay; ahead++ { // from the oldest hour to the latest
		x := t.dailyProfileAt(now + ahead*hour)
		rise, fall = max(rise, x-previous), max(fall, previous-x)
		previous = x
	}
	// Around its time, a daily job has an edge at the present hour. So has a step, but a lower one.
	near := []float32{previous, t.dailyProfileAt(now), t.dailyProfileAt(now + hour)}
	if edge := slices.Max(near) - slices.Min(near); edge > dailyShare*max(peak, t.current.float()) {
		rise, fall = max(rise, edge), max(fall, edge)
	}
	return burstPerProfileStep * min(rise, fall)
}

// sustainedLoad returns the lowest of the current load and the latest samples.
func (t *series) sustainedLoad(now int64) float32 {
	lowest := t.current
	for back := range confirmingSamples {
		lowest = min(lowest, t.samples[floorMod(lastSampleBefore(now)-back, numSamples)])
	}
	return lowest.float()
}
