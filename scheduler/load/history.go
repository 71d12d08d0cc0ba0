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

	// presentWeight is the weight of a new observation in the present load. So the present load is
	// the mean of about the last 40 minutes, and decisions don't follow short peaks.
	presentWeight = 0.25
	// profileWeight is the weight of a new observation in its hour of the profile. An hour has six
	// observations, which together weigh about 40 %.
	profileWeight = 0.08
)

// Load is what a region does for its clients.
type Load struct{ Write, Read float32 }

func (l Load) sum() float32 { return l.Write + l.Read }

// History is what is known of the load of a region. The zero value knows nothing.
type History struct {
	write, read track
	errors      backtest
}

// Begun reports whether the history has an observation.
func (h *History) Begun() bool { return h.errors.begun() }

// track is the history of the writes or of the reads.
type track struct {
	samples [samples]half
	profile [hours]half
	present half
}

// Observe adds the mean load in the Window that ended at a time. Call it once for each Window.
func (h *History) Observe(at int64, l Load) {
	number := at/Window - 1
	if !h.errors.begun() {
		h.errors.begin()
		h.write.fill(newHalf(l.Write))
		h.read.fill(newHalf(l.Read))
	}
	h.test(number, l.sum())
	h.write.observe(number, l.Write)
	h.read.observe(number, l.Read)
}

// Refresh moves the present load towards a load that was measured within a Window. Its weight is
// that of an observation.
func (h *History) Refresh(l Load) {
	approach(&h.write.present, l.Write, presentWeight)
	approach(&h.read.present, l.Read, presentWeight)
}

// Raise makes the present load at least as high as a load.
func (h *History) Raise(l Load) {
	h.write.present = newHalf(max(h.write.present.float(), l.Write))
	h.read.present = newHalf(max(h.read.present.float(), l.Read))
}

// Exceeds reports whether a load is above all samples of the past.
func (h *History) Exceeds(l Load) bool {
	for i := range samples {
		if h.write.samples[i].float()+h.read.samples[i].float() >= l.sum() {
			return false
		}
	}
	return true
}

// fill lets the history begin as if the load had always been x.
func (t *track) fill(x half) {
	t.present = x
	for i := range t.samples {
		t.samples[i] = x
	}
	for i := range t.profile {
		t.profile[i] = x
	}
}

func (t *track) observe(number int64, x float32) {
	approach(&t.present, x, presentWeight)
	approach(&t.profile[wrap(number*Window/hour, hours)], x, profileWeight)
	if wrap(number, stride) == 0 {
		t.samples[wrap(number/stride, samples)] = newHalf(x)
	}
}

// approach moves a mean towards a new value.
func approach(mean *half, x, weight float32) {
	old := mean.float()
	*mean = newHalf(old + (x-old)*weight)
}

// wrap returns n modulo size. It is never negative.
func wrap(n, size int64) int64 { return (n%size + size) % size }
