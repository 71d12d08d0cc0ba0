package simulate

import "slices"

const (
	quarter = 900 // of an hour, in seconds
	hour    = 3600
	// hot is the utilisation above which a node is hot.
	hot = 0.9
	// even is the coefficient of variation below which the load is even.
	even = 0.1
	// never is a number of minutes.
	never = -1
)

// Figures say how evenly the nodes were used, and what that took. A time that never came is -1.
type Figures struct {
	// CV is the coefficient of variation of the live nodes' utilisation: its mean, and its mean in
	// the worst quarter of an hour.
	CV    float64 `json:"cv"`
	MaxCV float64 `json:"cv_max"`
	// PeakP50 and PeakP99 are percentiles of the utilisation of the busiest node.
	PeakP50 float64 `json:"peak_p50"`
	PeakP99 float64 `json:"peak_p99"`
	// Hot is the part of the time in which a node was above 90 %.
	Hot float64 `json:"hot"`
	// Overload is the utilisation above 100 %, summed over nodes and minutes.
	Overload float64 `json:"overload"`
	// Moves counts moved replicas, GB is their size, and Leads counts changes of leaders.
	Moves int     `json:"moves"`
	GB    float64 `json:"gb"`
	Leads int     `json:"leads"`
	// Returns counts replicas and leaders that went back to where they were within an hour.
	Returns int `json:"returns"`
	// Refused counts decisions that were impossible.
	Refused int `json:"refused"`
	// Settle is the number of minutes until the load was even. AfterEvent is the same from the
	// first time that a node was added or lost. It is 0 without such an event.
	Settle     int `json:"settle"`
	AfterEvent int `json:"after_event"`
}

// figures returns the figures of the whole scenario.
func (g *gauge) figures(s *Scenario) Figures {
	f := g.Figures
	f.Overload *= float64(s.Step) / 60
	f.CV = mean(g.cv)
	f.Settle = g.evenAfter(s, 0)
	for _, e := range byTime(s.Events) {
		if (e.Kind == EventAdd || e.Kind == EventLose) && e.At < s.Duration {
			f.AfterEvent = g.evenAfter(s, e.At)
			break
		}
	}
	for _, cv := range g.quarters(s, 0) {
		f.MaxCV = max(f.MaxCV, cv)
	}
	above := 0
	for _, u := range g.peak {
		if u > hot {
			above++
		}
	}
	f.Hot = float64(above) / float64(len(g.peak))
	peaks := slices.Sorted(slices.Values(g.peak))
	f.PeakP50, f.PeakP99 = peaks[len(peaks)/2], peaks[len(peaks)*99/100]
	return f
}

// quarters returns the mean coefficient of variation of each quarter of an hour from a time on.
func (g *gauge) quarters(s *Scenario, from int64) (means []float64) {
	steps := int(max(1, quarter/s.Step))
	for part := range slices.Chunk(g.cv[(from+s.Step-1)/s.Step:], steps) {
		means = append(means, mean(part))
	}
	return means
}

// evenAfter returns how many minutes after a time the first even quarter of an hour began.
func (g *gauge) evenAfter(s *Scenario, from int64) int {
	i := slices.IndexFunc(g.quarters(s, from), func(cv float64) bool { return cv < even })
	if i < 0 {
		return never
	}
	return int(int64(i) * max(quarter, s.Step) / 60)
}

func mean(values []float64) float64 {
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}
