package capacity

import "time"

// clusterTotals holds the summed loads and capacities of all datanodes.
type clusterTotals struct {
	// capacity and count exclude the datanodes that are leaving.
	capacity       float64
	count          int
	load           float64
	hourlyForecast []float64
	history        map[int64]float64
	// peaks and latest are the sums of Node.Peaks and Node.Latest.
	peaks  map[int64]float64
	latest float64
}

func sumNodes(nodes []Node) clusterTotals {
	t := clusterTotals{history: map[int64]float64{}, peaks: map[int64]float64{}}
	for _, n := range nodes {
		if !n.Leaving {
			t.capacity += n.Capacity
			t.count++
		}
		t.load += n.Load
		for i, l := range n.Ahead {
			if i == len(t.hourlyForecast) {
				t.hourlyForecast = append(t.hourlyForecast, 0)
			}
			t.hourlyForecast[i] += l
		}
		for hour, l := range n.Past {
			t.history[hour] += l
		}
		for hour, l := range n.Peaks {
			t.peaks[hour] += l
		}
		t.latest += n.Latest
	}
	return t
}

// forecast returns the mean utilisation now and in the next hours.
func (t clusterTotals) forecast() []float64 {
	all := []float64{t.load / t.capacity}
	for _, l := range t.hourlyForecast {
		all = append(all, l/t.capacity)
	}
	return all
}

// peakLoadWithin returns the highest load forecast between now and now+ahead. It interpolates
// linearly between the hourly forecasts.
func (t clusterTotals) peakLoadWithin(ahead time.Duration) float64 {
	before, peak := t.load, t.load
	for i, l := range t.hourlyForecast {
		part := min(1, ahead.Hours()-float64(i))
		if part <= 0 {
			break
		}
		peak = max(peak, before+part*(l-before))
		before = l
	}
	return peak
}

// highestLoad returns the highest mean load that counts for a removal. It looks at least
// times.Ahead into the future, to keep a datanode that would soon have to be added again.
func (t clusterTotals) highestLoad(times Timing) float64 {
	return max(maxLoad(t.history), t.peakLoadWithin(max(times.Past, times.Ahead)))
}

func (t clusterTotals) highestPeak() float64 { return max(maxLoad(t.peaks), t.latest) }

// utilisation returns load divided by the total capacity, or 0 if the capacity is unknown.
func (t clusterTotals) utilisation(load float64) float64 {
	if t.capacity == 0 {
		return 0
	}
	return load / t.capacity
}

// utilisationAfterAdd returns the mean utilisation after adding one datanode of average capacity.
func (t clusterTotals) utilisationAfterAdd(utilisation float64) float64 {
	return utilisation * float64(t.count) / float64(t.count+1)
}

// maxLoad returns the largest value in loads, or 0 if loads is empty.
func maxLoad(loads map[int64]float64) (largest float64) {
	for _, l := range loads {
		largest = max(largest, l)
	}
	return largest
}
