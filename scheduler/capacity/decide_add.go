package capacity

import (
	"fmt"
	"slices"
	"time"
)

// adviseAdd returns advice to add a datanode, or false if none is needed. It ignores c.Max.
func (c Cluster) adviseAdd(now time.Time, t clusterTotals, times Timing, slack float64) (Advice, bool) {
	if a, ok := c.adviseAddForLoad(now, t, times.Ahead, scaleOutThreshold-slack); ok {
		return a, true
	}
	if used := c.diskUsage(); used > scaleOutDiskThreshold-slack {
		return Advice{
			Kind: kindAdd, Cause: causeDisks, Needed: now, Before: used, After: t.utilisationAfterAdd(used),
			Why: fmt.Sprintf("the disks of %d datanodes are filled to %.0f %% on average", t.count, 100*used),
		}, true
	}
	used := t.utilisation(t.load)
	a := Advice{Kind: kindAdd, Cause: causeNodeCount, Needed: now, Before: used, After: t.utilisationAfterAdd(used)}
	switch count := t.count + c.Silent + len(c.Dead); { // silent and dead nodes return or are replaced
	case count < c.Min:
		a.Why = fmt.Sprintf("there are %d datanodes, and the minimum is %d", count, c.Min)
	case count < c.Replicas:
		a.Why = fmt.Sprintf("there are %d datanodes, and a table wants %d replicas", count, c.Replicas)
	case c.Reserved > 1:
		a.Why = fmt.Sprintf("tables have reserved %.0f %% of what %d datanodes can serve", 100*c.Reserved, t.count)
	}
	return a, a.Why != ""
}

// adviseAddForLoad returns advice to add a datanode if the mean utilisation exceeds limit now or
// within horizon.
func (c Cluster) adviseAddForLoad(now time.Time, t clusterTotals, horizon time.Duration, limit float64) (Advice, bool) {
	if c.Unmeasured || c.Rough {
		return Advice{}, false
	}
	peak, forecast := t.utilisation(t.peakLoadWithin(horizon)), t.forecast()
	at := slices.IndexFunc(forecast, func(u float64) bool { return u > limit })
	if peak <= limit || at < 0 {
		return Advice{}, false
	}
	needed := now
	if at > 0 { // interpolate between the hourly forecasts
		part := (limit - forecast[at-1]) / (forecast[at] - forecast[at-1])
		needed = now.Add(time.Duration((float64(at-1) + part) * float64(time.Hour)))
	}
	return Advice{
		Kind: kindAdd, Cause: causeLoad, Needed: needed, Before: peak, After: t.utilisationAfterAdd(peak),
		Why: fmt.Sprintf("the mean utilisation of %d datanodes is expected to reach %.0f %% in the next %s, and is above %.0f %% from %s on",
			t.count, 100*peak, formatDuration(horizon), 100*limit, needed.UTC().Format("2006-01-02 15:04Z")),
	}, true
}

// diskUsage returns the cluster's disk usage as a fraction. Leaving datanodes contribute their data
// but not their disk space. Datanodes with an unknown disk size are ignored.
func (c Cluster) diskUsage() float64 {
	used, size := 0.0, 0.0
	for _, n := range c.Nodes {
		if n.DiskBytes == 0 {
			continue
		}
		used += float64(min(n.DiskUsed, n.DiskBytes))
		if !n.Leaving {
			size += float64(n.DiskBytes)
		}
	}
	if size == 0 {
		return 0
	}
	return used / size
}
