package history

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/load"
)

const (
	minute, hour = 60, 3600
	// minuteRetention and hourRetention say how long minutes and hours are kept.
	minuteRetention, hourRetention = hour, 7 * 24 * hour
	// warmUpSamples is the number of samples that the history of a new node needs to reflect its
	// load. That takes two hours.
	warmUpSamples = 2
)

// Interval is the load of a datanode or a region in a minute or an hour.
type Interval struct {
	// Start is the beginning of the interval, in Unix seconds.
	Start int64
	Mean  load.Load
	// Peak is the highest load in one report interval, which is about a second. For a region, it is
	// the highest load in 10 seconds.
	Peak load.Load
}

// node is the load history of a datanode.
type node struct {
	// minutes and hours have no intervals in which the node was silent.
	minutes, hours []Interval
	// minutesInHour is the number of minutes in the last hour.
	minutesInHour int
	history       sampledHistory
	// expected is the highest load that is forecast for the next day.
	expected load.Load
	// empty is true if the history was reset because the node had no replicas, and has no
	// observation yet.
	empty bool
	// since is the time since which the load is known, in Unix seconds.
	since int64
	// lastMinuteRecord and lastWindowRecord are the numbers of the last records that were applied
	// to minutes and to history.
	lastMinuteRecord, lastWindowRecord uint64
}

// add adds a minute. If the clock was set back, later intervals are dropped.
func (n *node) add(m Interval) {
	n.minutes = append(dropBefore(dropFrom(n.minutes, m.Start), m.Start+minute-minuteRetention), m)
	start := m.Start - m.Start%hour
	n.hours = dropFrom(n.hours, start+1)
	if last := len(n.hours) - 1; last < 0 || n.hours[last].Start != start {
		n.hours, n.minutesInHour = append(dropBefore(n.hours, start+hour-hourRetention), Interval{Start: start}), 0
	}
	h := &n.hours[len(n.hours)-1]
	n.minutesInHour++
	h.Mean.Read += (m.Mean.Read - h.Mean.Read) / float32(n.minutesInHour)
	h.Mean.Write += (m.Mean.Write - h.Mean.Write) / float32(n.minutesInHour)
	h.Peak = load.Load{Read: max(h.Peak.Read, m.Peak.Read), Write: max(h.Peak.Write, m.Peak.Write)}
}

// dropBefore returns the intervals that begin at a time or later.
func dropBefore(all []Interval, start int64) []Interval {
	i, _ := slices.BinarySearchFunc(all, start, func(i Interval, start int64) int { return cmp.Compare(i.Start, start) })
	return slices.Delete(all, 0, i)
}

// dropFrom returns the intervals that begin before a time.
func dropFrom(all []Interval, end int64) []Interval {
	for len(all) > 0 && all[len(all)-1].Start >= end {
		all = all[:len(all)-1]
	}
	return all
}

// meanBetween returns the mean load of the minutes between two times, and whether there are any.
func (n *node) meanBetween(start, end int64) (mean load.Load, known bool) {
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

// endWindow adds the load.Window that ended at end to the history. mean is the load in the window,
// if known is true. emptied is true if the node had no replicas at some time in the window. That
// resets the history, because the load of former replicas doesn't predict the load of new ones.
//
// others is true if other nodes have histories. An empty node takes over load from them, which
// their averages still include. So its history starts at zero, and the sum over all nodes stays
// correct.
func (n *node) endWindow(end int64, emptied, others bool, mean load.Load, known bool) {
	if emptied {
		n.history, n.expected, n.empty = sampledHistory{}, load.Load{}, true
		return
	}
	if !known {
		return
	}
	if n.empty && others {
		n.history.Observe(end-load.Window, load.Load{})
	}
	n.empty = false
	n.history.observe(end, mean)
	n.expected = peakForecast(&n.history.History, end)
	if n.history.samples < warmUpSamples {
		n.expected = load.Load{Read: max(n.expected.Read, mean.Read), Write: max(n.expected.Write, mean.Write)}
	}
}

// peakForecast returns the highest reads and the highest writes that are forecast for the next day.
func peakForecast(h *load.History, now int64) load.Load {
	peak := h.Current()
	for ahead := int64(hour); ahead <= 24*hour; ahead += hour {
		f := h.Forecast(now, ahead)
		peak = load.Load{Read: max(peak.Read, f.Read), Write: max(peak.Write, f.Write)}
	}
	return peak
}

// Expected returns the highest load that is forecast for a node for the next day, and whether it is
// known.
func (l *Loop) Expected(id metasrv.NodeID) (load.Load, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.nodes[id]
	if n == nil || !n.history.Begun() {
		return load.Load{}, false
	}
	return n.expected, true
}
