package load

// samplesPerDay is the number of samples that cover a day.
const samplesPerDay = hoursPerDay*hour/(sampleStride*Window) + 1

// AddShare adds a part of the history of a region that h's region has replaced. share has the
// fractions of the writes and of the reads.
func (h *History) AddShare(source *History, share Load) {
	if !source.HasObservations() {
		return
	}
	if !h.HasObservations() {
		h.errors = source.errors
	}
	h.write.addShare(&source.write, share.Write)
	h.read.addShare(&source.read, share.Read)
}

func (t *series) addShare(source *series, share float32) {
	add := func(to *float16, x float16) { *to = newFloat16(to.float() + share*x.float()) }
	add(&t.current, source.current)
	for i, x := range &source.samples {
		add(&t.samples[i], x)
	}
	for i, x := range &source.profile {
		add(&t.profile[i], x)
	}
}

// DailyPeak returns the highest load in the daily profile, in the samples of the last day, and now.
func (h *History) DailyPeak(now int64) Load {
	peak := h.Current()
	for i := range hoursPerDay {
		peak = Load{Write: max(peak.Write, h.write.profile[i].float()), Read: max(peak.Read, h.read.profile[i].float())}
	}
	for _, s := range h.Samples(now, samplesPerDay) {
		peak = Load{Write: max(peak.Write, s.Load.Write), Read: max(peak.Read, s.Load.Read)}
	}
	return peak
}
