package history

import (
	"github.com/metasrv/metasrv/scheduler/load"
)

// Span is the load in a time range.
type Span struct {
	Interval
	// Length is in seconds.
	Length int64
	// Peaked is true if Peak is known.
	Peaked bool
}

// Spans returns the load history from begin to end (Unix seconds), omitting periods without data.
// It uses the finest available data: per-minute, then per-hour, then sampled 10-minute means.
// Shorter spans are merged up to resolution seconds.
func (r *Report) Spans(begin, end, resolution int64) []Span {
	var all []Span
	add := func(s Span) {
		if s.Start+s.Length > begin && s.Start < end {
			all = append(all, s)
		}
	}
	// minutesStart is the time at which the per-minute data begins.
	minutesStart := end
	if len(r.Minutes) > 0 {
		minutesStart = r.Minutes[0].Start
	}
	hours, first := r.Hours, minutesStart
	if len(hours) > 0 {
		first = min(minutesStart, hours[0].Start)
	}
	for _, s := range r.Samples {
		if s.Start+load.Window <= first {
			add(Span{Start: s.Start, Mean: s.Load, Length: load.Window})
		}
	}
	for _, h := range hours {
		if length := min(hour, minutesStart-h.Start); length > 0 {
			add(Span{Interval: h, Length: length, Peaked: true})
		}
	}
	for _, m := range r.Minutes {
		add(Span{Interval: m, Length: minute, Peaked: true})
	}
	return downsample(all, resolution)
}

// downsample merges short spans into aligned buckets of resolution seconds. Mean loads are weighted
// by span length.
func downsample(all []Span, resolution int64) []Span {
	var joined []Span
	known := float32(0) // seconds of data merged into the last bucket
	for _, s := range all {
		if s.Length >= resolution {
			joined = append(joined, s)
			continue
		}
		length, start := float32(s.Length), s.Start-s.Start%resolution
		if last := len(joined) - 1; last >= 0 && joined[last].Start == start {
			j := &joined[last]
			known += length
			j.Mean.Read += (s.Mean.Read - j.Mean.Read) * length / known
			j.Mean.Write += (s.Mean.Write - j.Mean.Write) * length / known
			j.Peak, j.Peaked = maxLoad(j.Peak, s.Peak), j.Peaked || s.Peaked
			continue
		}
		s.Start, s.Length, known = start, resolution, length
		joined = append(joined, s)
	}
	return joined
}
