package load

import "slices"

const (
	// The part of a deviation from the mean that lasts is minPersistence, plus correlationWeight
	// times the correlation of the samples. Both are close to a fit to the published scenarios.
	minPersistence, correlationWeight = 0.5, 0.55
	// A burst of half an hour is burstPerProfileStep times as high as its trace in the daily
	// profile.
	burstPerProfileStep = 5
	// A swing that is notablePerLarge times smaller than a large one still counts, if it is also
	// burstyRatio times the base load.
	notablePerLarge, burstyRatio = 3, 0.7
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
	var peak float16
	for i, x := range &t.samples {
		to[i] = x.float()
		s.mean += to[i]
		peak = max(peak, x)
	}
	s.mean, s.peak = s.mean/numSamples, peak.float()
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

// expectation is what a series is expected to do over the coming hours.
type expectation struct {
	mean float32
	// scale is the factor for the deviations of the samples from their mean.
	scale float32
	// burst is the highest load of a series with large swings, or 0.
	burst float32
}

// expect tells large swings that pass from steps that last, and both from ordinary changes.
func (t *series) expect(now int64, s sampleStats, large float32) expectation {
	current, notable := t.current.float(), large/notablePerLarge
	usual, base := t.profileLevels()
	var swing float32
	if max(s.peak, current)-base > notable {
		swing = max(t.usualSwing(now, s.peak), t.sampledSwing(now))
	}
	if swing > min(large, notable+burstyRatio*base) {
		// Only what lies far beyond the usual swing lasts, or what has lasted for hours.
		reach := 2 * max(swing, s.peak-usual, large)
		mean := max(min(usual, current+reach), current-reach, t.sustainedLoad(now))
		return expectation{mean: mean, scale: s.scaleFor(mean, 1), burst: usual + min(swing, max(large, s.peak-usual))}
	}
	if gap := current - s.mean; max(gap, -gap) > large {
		return expectation{mean: current} // the samples say little about the new level
	}
	mean := (s.mean + usual) / 2
	mean += (current - mean) * min(1, minPersistence+correlationWeight*s.correlation)
	return expectation{mean: mean, scale: s.scaleFor(mean, peakMargin)}
}

// scaleFor returns the factor that takes the samples to another mean, as far as their peak grows by
// at most the factor margin.
func (s sampleStats) scaleFor(mean, margin float32) float32 {
	if s.peak <= s.mean {
		return 1
	}
	return min(maxScale, mean/s.mean, (margin*max(s.peak, mean)-mean)/(s.peak-s.mean))
}

// sampledSwing returns the most by which two samples each exceed both of their neighbours. A single
// peak may be an outlier.
func (t *series) sampledSwing(now int64) (swing float32) {
	last := lastSampleBefore(now)
	var highest float32
	at := func(back int64) float32 { return t.samples[floorMod(last-back, numSamples)].float() }
	for back := int64(1); back < numSamples-1; back++ {
		rise := at(back) - max(at(back-1), at(back+1))
		highest, swing = max(highest, rise), max(swing, min(highest, rise))
	}
	return swing
}

// profileLevels returns the mean load of the day, and the load of its quietest hour.
func (t *series) profileLevels() (mean, base float32) {
	lowest := t.profile[0]
	for _, x := range &t.profile {
		mean += x.float()
		lowest = min(lowest, x)
	}
	return mean / hoursPerDay, lowest.float()
}

// usualSwing estimates how far the load goes from its usual level and comes back. It reads the
// daily profile, because the samples miss most bursts. A step has only a rise or a fall, and so no
// swing.
func (t *series) usualSwing(now int64, peak float32) float32 {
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
