package simulate

import "slices"

const (
	quarterHour = 900 // seconds
	hour        = 3600
	oneDay      = 24 * hour
	// hotUtilisation is the utilisation above which a node is hot.
	hotUtilisation = 0.9
	// balancedCVThreshold is the coefficient of variation below which the load is even.
	balancedCVThreshold = 0.1
	// neverSettled is the value of Stats.Settle and Stats.AfterEvent if the load never became even.
	neverSettled = -1
)

// Stats summarizes how evenly the nodes were loaded and how many changes the policy made.
type Stats struct {
	// CV is the coefficient of variation of the live nodes' utilisation, averaged over the run.
	// MaxCV is its highest 15-minute average.
	CV    float64 `json:"cv"`
	MaxCV float64 `json:"cv_max"`
	// PeakP50 and PeakP99 are percentiles of the utilisation of the busiest node.
	PeakP50 float64 `json:"peak_p50"`
	PeakP99 float64 `json:"peak_p99"`
	// Hot is the fraction of the time in which any node exceeded 90 % utilisation.
	Hot float64 `json:"hot"`
	// Overload is the utilisation above 100 %, summed over nodes and minutes.
	Overload float64 `json:"overload"`
	// Moves counts replica moves, GB is their total size, and Leads counts leader transfers.
	Moves int     `json:"moves"`
	GB    float64 `json:"gb"`
	Leads int     `json:"leads"`
	// Returns counts the moves and leader transfers that reversed a change made within the previous
	// hour.
	Returns int `json:"returns"`
	// Undone counts the moves to a node that a replica of the region left less than a day before.
	Undone int `json:"undone,omitempty"`
	// Refused counts the invalid decisions that the simulator rejected.
	Refused int `json:"refused"`
	// Settle is the number of minutes until the load became even, or -1 if it never did. AfterEvent
	// is the same, measured from the first node addition or loss, or 0 without such an event.
	Settle     int `json:"settle"`
	AfterEvent int `json:"after_event"`
	// Splits counts the completed splits.
	Splits int `json:"splits,omitempty"`
	// LostRegions counts the regions that have lost every copy. ShortRegions counts the others that
	// still lack a replica at the end.
	LostRegions  int `json:"lost_regions,omitempty"`
	ShortRegions int `json:"short_regions,omitempty"`
}

// stats returns the stats of the whole scenario.
func (g *statsCollector) stats(s *Scenario) Stats {
	f := g.Stats
	f.Overload *= float64(s.Step) / 60
	f.CV = mean(g.cv)
	f.Settle = g.minutesUntilEven(s, 0)
	for _, e := range sortedByTime(s.Events) {
		if (e.Kind == EventAdd || e.Kind == EventLose) && e.At < s.Duration {
			f.AfterEvent = g.minutesUntilEven(s, e.At)
			break
		}
	}
	for _, cv := range g.quarterHourCVs(s, 0) {
		f.MaxCV = max(f.MaxCV, cv)
	}
	above := 0
	for _, u := range g.peak {
		if u > hotUtilisation {
			above++
		}
	}
	f.Hot = float64(above) / float64(len(g.peak))
	peaks := slices.Sorted(slices.Values(g.peak))
	f.PeakP50, f.PeakP99 = peaks[len(peaks)/2], peaks[len(peaks)*99/100]
	return f
}

// quarterHourCVs returns the mean coefficient of variation of each 15-minute period, starting at
// the scenario time from.
func (g *statsCollector) quarterHourCVs(s *Scenario, from int64) (means []float64) {
	steps := int(max(1, quarterHour/s.Step))
	for part := range slices.Chunk(g.cv[(from+s.Step-1)/s.Step:], steps) {
		means = append(means, mean(part))
	}
	return means
}

// minutesUntilEven returns the minutes from the given time to the first 15-minute period with a
// mean CV below balancedCVThreshold, or -1 if there is none.
func (g *statsCollector) minutesUntilEven(s *Scenario, from int64) int {
	i := slices.IndexFunc(g.quarterHourCVs(s, from), func(cv float64) bool { return cv < balancedCVThreshold })
	if i < 0 {
		return neverSettled
	}
	return int(int64(i) * max(quarterHour, s.Step) / 60)
}

func mean(values []float64) float64 {
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}
