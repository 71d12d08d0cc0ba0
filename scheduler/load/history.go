package load

const (
	// Window is the length of one observation period, in seconds.
	Window = 600
	// numSamples is the number of past observations that a History keeps.
	numSamples = 48
	// sampleStride is the sampling interval: a History retains every 13th observation. 13 is
	// coprime with the 144 observations of a day, so the samples cover different times of day.
	sampleStride = 13
	hoursPerDay  = 24
	hour         = 3600

	// currentWeight is the EWMA weight of a new observation in the current load. It averages over
	// about 40 minutes, so that decisions ignore short peaks.
	currentWeight = 0.25
	// profileWeight is the EWMA weight of a new observation in the daily profile. The six
	// observations of one hour together weigh about 40 %.
	profileWeight = 0.08
)

// Load is the write and read load of a region, in capacity units per second.
type Load struct{ Write, Read float32 }

func (l Load) sum() float32 { return l.Write + l.Read }

// History is the load history of a region. The zero value is an empty history.
type History struct {
	write, read series
	errors      backtestErrors
}

// HasObservations reports whether h contains at least one observation.
func (h *History) HasObservations() bool { return h.errors.isInitialised() }

// series is the history of one load dimension: writes or reads.
type series struct {
	samples [numSamples]float16
	profile [hoursPerDay]float16
	current float16
}

// Observe records l, the mean load of the Window ending at the given Unix time. Call it once per
// Window.
func (h *History) Observe(at int64, l Load) {
	number := at/Window - 1
	if !h.errors.isInitialised() {
		h.errors.reset()
		h.write.fill(newFloat16(l.Write))
		h.read.fill(newFloat16(l.Read))
	}
	h.runBacktest(number, l.sum())
	h.write.observe(number, l.Write)
	h.read.observe(number, l.Read)
}

// Refresh folds l into the current load with the same weight as Observe, but leaves the samples and
// the daily profile unchanged. It is for measurements taken mid-Window.
func (h *History) Refresh(l Load) {
	updateMean(&h.write.current, l.Write, currentWeight)
	updateMean(&h.read.current, l.Read, currentWeight)
}

// RaiseCurrentLoad sets the current read and write loads to those of l, where l is higher.
func (h *History) RaiseCurrentLoad(l Load) {
	h.write.current = newFloat16(max(h.write.current.float(), l.Write))
	h.read.current = newFloat16(max(h.read.current.float(), l.Read))
}

// SetCurrentLoad replaces the current load.
func (h *History) SetCurrentLoad(l Load) {
	h.write.current, h.read.current = newFloat16(l.Write), newFloat16(l.Read)
}

// IsNewPeak reports whether l, as reads plus writes, is higher than every sample in h.
func (h *History) IsNewPeak(l Load) bool {
	for i := range numSamples {
		if h.write.samples[i].float()+h.read.samples[i].float() >= l.sum() {
			return false
		}
	}
	return true
}

// fill initialises the history as if the load had always been x.
func (t *series) fill(x float16) {
	t.current = x
	for i := range t.samples {
		t.samples[i] = x
	}
	for i := range t.profile {
		t.profile[i] = x
	}
}

func (t *series) observe(number int64, x float32) {
	updateMean(&t.current, x, currentWeight)
	updateMean(&t.profile[floorMod(number*Window/hour, hoursPerDay)], x, profileWeight)
	if floorMod(number, sampleStride) == 0 {
		t.samples[floorMod(number/sampleStride, numSamples)] = newFloat16(x)
	}
}

// updateMean folds x into the exponentially weighted moving average *mean.
func updateMean(mean *float16, x, weight float32) {
	old := mean.float()
	*mean = newFloat16(old + (x-old)*weight)
}

// floorMod returns n modulo size, in the range [0, size) even for negative n.
func floorMod(n, size int64) int64 {
	if n %= size; n < 0 {
		return n + size
	}
	return n
}
