package load

const (
	// Window is the time whose mean load is one observation, in seconds.
	Window = 600
	// samples is the number of past observations that a History keeps.
	samples = 48
	// stride is the number of observations from one sample to the next. A day has 144 observations.
	// 13 doesn't divide it, so the samples are from different times of the day.
	stride = 13
	hours  = 24
	hour   = 3600

	// currentWeight is the weight of a new observation in the current load. So the current load is
	// the mean of about the last 40 minutes, and decisions don't follow short peaks.
	currentWeight = 0.25
	// profileWeight is the weight of a new observation in its hour of the profile. An hour has six
	// observations, which together weigh about 40 %.
	profileWeight = 0.08
)

// Load is the write and read load of a region, in capacity units per second.
type Load struct{ Write, Read float32 }

func (l Load) sum() float32 { return l.Write + l.Read }

// History is the load history of a region. The zero value is an empty history.
type History struct {
	write, read series
	errors      backtest
}

// Begun reports whether the history has an observation.
func (h *History) Begun() bool { return h.errors.initialised() }

// series is the history of the writes or of the reads.
type series struct {
	samples [samples]float16
	profile [hours]float16
	current float16
}

// Observe adds the mean load in the Window that ended at a time. Call it once for each Window.
func (h *History) Observe(at int64, l Load) {
	number := at/Window - 1
	if !h.errors.initialised() {
		h.errors.reset()
		h.write.fill(newFloat16(l.Write))
		h.read.fill(newFloat16(l.Read))
	}
	h.runBacktest(number, l.sum())
	h.write.observe(number, l.Write)
	h.read.observe(number, l.Read)
}

// Refresh moves the current load towards a load that was measured within a Window. Its weight is
// that of an observation.
func (h *History) Refresh(l Load) {
	updateMean(&h.write.current, l.Write, currentWeight)
	updateMean(&h.read.current, l.Read, currentWeight)
}

// Raise raises the current load to at least l.
func (h *History) Raise(l Load) {
	h.write.current = newFloat16(max(h.write.current.float(), l.Write))
	h.read.current = newFloat16(max(h.read.current.float(), l.Read))
}

// Exceeds reports whether a load is above all samples in the history.
func (h *History) Exceeds(l Load) bool {
	for i := range samples {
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
	updateMean(&t.profile[wrap(number*Window/hour, hours)], x, profileWeight)
	if wrap(number, stride) == 0 {
		t.samples[wrap(number/stride, samples)] = newFloat16(x)
	}
}

// updateMean moves a mean towards a new value.
func updateMean(mean *float16, x, weight float32) {
	old := mean.float()
	*mean = newFloat16(old + (x-old)*weight)
}

// wrap returns n modulo size. It is never negative.
func wrap(n, size int64) int64 { return (n%size + size) % size }
