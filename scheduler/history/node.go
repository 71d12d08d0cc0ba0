package history

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/load"
)

const (
	minute, hour = 60, 3600
	// Retention periods of the per-minute and the per-hour loads, in seconds.
	minuteRetention, hourRetention = hour, 7 * 24 * hour
	// warmUpSamples is the number of samples, about two hours' worth, that a new node's history
	// needs to reflect its load.
	warmUpSamples = 2
)

// Interval is the load of a datanode or a region in a minute or an hour.
type Interval struct {
	// Start is the beginning of the interval, in Unix seconds.
	Start int64
	Mean  load.Load
	// Peak is the highest load within the interval. It is sampled about every second for a
	// datanode, and every 10 seconds for a region.
	Peak load.Load
}

// nodeHistory is the load history of a datanode.
type nodeHistory struct {
	// minutes and hours hold the per-minute and per-hour loads. Intervals without heartbeats are
	// omitted.
	minutes, hours []Interval
	// minutesInHour is the number of minutes averaged into the last element of hours.
	minutesInHour int
	history       sampledHistory
	// forecastPeak is the peak load forecast for the next 24 hours.
	forecastPeak load.Load
	// empty is true if the history was reset because the node had no replicas, and no load has been
	// observed since.
	empty bool
	// since is the start of the history, in Unix seconds.
	since int64
	// lastMinuteRecord and lastWindowRecord are the sequence numbers of the last per-minute and
	// window-end records applied to this node.
	lastMinuteRecord, lastWindowRecord uint64
}

// addMinute appends the one-minute interval m and updates the hourly mean and peak. If the clock
// went backwards, intervals later than m are dropped.
func (n *nodeHistory) addMinute(m Interval) {
	n.minutes = append(dropIntervalsBefore(dropIntervalsFrom(n.minutes, m.Start), m.Start+minute-minuteRetention), m)
	start := m.Start - m.Start%hour
	n.hours = dropIntervalsFrom(n.hours, start+1)
	if last := len(n.hours) - 1; last < 0 || n.hours[last].Start != start {
		n.hours, n.minutesInHour = append(dropIntervalsBefore(n.hours, start+hour-hourRetention), Interval{Start: start}), 0
	}
	h := &n.hours[len(n.hours)-1]
	n.minutesInHour++
	h.Mean.Read += (m.Mean.Read - h.Mean.Read) / float32(n.minutesInHour)
	h.Mean.Write += (m.Mean.Write - h.Mean.Write) / float32(n.minutesInHour)
	h.Peak = load.Load{Read: max(h.Peak.Read, m.Peak.Read), Write: max(h.Peak.Write, m.Peak.Write)}
}

// dropIntervalsBefore removes the intervals that begin before start.
func dropIntervalsBefore(all []Interval, start int64) []Interval {
	i, _ := slices.BinarySearchFunc(all, start, func(i Interval, start int64) int { return cmp.Compare(i.Start, start) })
	return slices.Delete(all, 0, i)
}

// dropIntervalsFrom removes the intervals that begin at or after end.
func dropIntervalsFrom(all []Interval, end int64) []Interval {
	for len(all) > 0 && all[len(all)-1].Start >= end {
		all = all[:len(all)-1]
	}
	return all
}

// meanBetween returns the mean of the per-minute loads in [start, end), or false if there are none.
func (n *nodeHistory) meanBetween(start, end int64) (mean load.Load, known bool) {
	count := float32(0)
	for _, m := range n.minutes {
		if m.Start >= start && m.Start < end {
			count++
			mean.Read += (m.Mean.Read - mean.Read) / count
			mean.Write += (m.Mean.Write - mean.Write) / count
		}
	}
	return mean, count > 0
}

// endWindow adds mean, the load of the window ending at end, to the history if known is true. If
// emptied is true, the node had no replicas at some point in the window. The history is then reset,
// because former replicas don't predict future load.
//
// A previously empty node takes over load that its peers' averages still include. To avoid counting
// that load twice, its history starts at zero if peersHaveHistory is true.
func (n *nodeHistory) endWindow(end int64, emptied, peersHaveHistory bool, mean load.Load, known bool) {
	if emptied {
		n.history, n.forecastPeak, n.empty = sampledHistory{}, load.Load{}, true
		return
	}
	if !known {
		return
	}
	if n.empty && peersHaveHistory {
		n.history.Observe(end-load.Window, load.Load{})
	}
	n.empty = false
	n.history.observe(end, mean)
	n.forecastPeak = peakForecast(&n.history.History, n.history.Bounds(end, int(n.history.samples), mean), end)
	if n.history.samples < warmUpSamples {
		n.forecastPeak = load.Load{Read: max(n.forecastPeak.Read, mean.Read), Write: max(n.forecastPeak.Write, mean.Write)}
	}
}

// peakForecast returns the peak read and write loads forecast for the next 24 hours.
func peakForecast(h *load.History, bounds load.Bounds, now int64) load.Load {
	peak := h.Current()
	for ahead := int64(hour); ahead <= 24*hour; ahead += hour {
		f := bounds.Clamp(h.Forecast(now, ahead))
		peak = load.Load{Read: max(peak.Read, f.Read), Write: max(peak.Write, f.Write)}
	}
	return peak
}

// NodePeakForecast returns the given node's peak load forecast for the next 24 hours, or false if
// the node has no history.
func (l *Loop) NodePeakForecast(id metasrv.NodeID) (load.Load, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.nodes[id]
	if n == nil || !n.history.HasObservations() {
		return load.Load{}, false
	}
	return n.forecastPeak, true
}
