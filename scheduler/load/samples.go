package load

// Samples is the number of past observations that a History keeps.
const Samples = numSamples

// Sample is the mean load of one past Window.
type Sample struct {
	// Start is the beginning of the Window, in Unix seconds.
	Start int64
	Load  Load
}

// Samples returns the last n samples before the given Unix time, oldest first. Samples that predate
// the history repeat its first observation.
func (h *History) Samples(before int64, n int) []Sample {
	last := lastSampleBefore(before)
	list := make([]Sample, min(n, numSamples))
	for i := range list {
		number := last - int64(len(list)-1-i)
		place := floorMod(number, numSamples)
		list[i] = Sample{
			Start: number * sampleStride * Window,
			Load:  Load{Write: h.write.samples[place].float(), Read: h.read.samples[place].float()},
		}
	}
	return list
}

// lastSampleBefore returns the number of the latest sample at the given Unix time.
func lastSampleBefore(at int64) int64 {
	return (at/Window - 1 - floorMod(at/Window-1, sampleStride)) / sampleStride
}

// IsSample reports whether the Window ending at the given Unix time is retained as a sample.
func IsSample(at int64) bool { return floorMod(at/Window-1, sampleStride) == 0 }

// Current returns the mean load of about the last 40 minutes.
func (h *History) Current() Load {
	return Load{Write: h.write.current.float(), Read: h.read.current.float()}
}

// Mean returns the mean load of the samples.
func (h *History) Mean() Load { return Load{Write: h.write.mean(), Read: h.read.mean()} }

// LeadTimeSeconds returns the horizon's lead time in seconds.
func (h Horizon) LeadTimeSeconds() int64 { return [numHorizons]int64{1 * hour, 6 * hour, 24 * hour}[h] }

// IsTested reports whether the given number of samples spans enough time to backtest forecasts at
// horizon h.
func (h Horizon) IsTested(samples int) bool {
	return int64(samples)*sampleStride*Window >= h.LeadTimeSeconds()+2*hour
}

// AddSamples adds the samples to sums, with writes and reads multiplied by factors. Each index
// refers to the same time in all regions.
func (h *History) AddSamples(sums *[Samples]float32, factors Load) {
	for i := range sums {
		sums[i] += factors.Write*h.write.samples[i].float() + factors.Read*h.read.samples[i].float()
	}
}
