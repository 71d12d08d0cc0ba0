package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

// adviseRemove returns advice to remove a datanode if the remaining datanodes can serve the load.
func (c Cluster) adviseRemove(t clusterTotals, times Timing, slack float64, onlyNode metasrv.NodeID) (Advice, bool) {
	if c.Unheard || c.Changed || c.Unmeasured || t.count <= cmp.Or(c.Min, defaultMinDatanodes) || len(t.history) < times.minSamples() || len(t.hourlyForecast) < 24 {
		return Advice{}, false
	}
	candidates := slices.DeleteFunc(c.removalCandidates(), func(n Node) bool { return onlyNode != 0 && n.ID != onlyNode })
	if len(candidates) == 0 {
		return Advice{}, false
	}
	n := slices.MinFunc(candidates, func(a, b Node) int {
		return cmp.Or(cmp.Compare(a.Load, b.Load), cmp.Compare(a.DiskUsed, b.DiskUsed), cmp.Compare(a.ID, b.ID))
	})
	// Look at least times.Ahead into the future, to avoid removing a datanode that would soon have
	// to be added again.
	load := max(maxLoad(t.history), t.peakLoadWithin(max(times.Past, times.Ahead)))
	left := t.capacity - n.Capacity
	a := Advice{Kind: kindRemove, Cause: causeLoad, Node: n.ID, Before: load / t.capacity, After: load / left}
	a.Why = fmt.Sprintf("without node %d, the mean utilisation of the other %d datanodes stays at %.0f %% at most, according to the last %s and the forecast",
		n.ID, t.count-1, 100*a.After, formatDuration(time.Duration(len(t.history))*times.resolution()))
	limit := scaleInThreshold
	if c.Max != 0 && t.count > c.Max {
		limit, a.Cause = scaleOutThreshold-slack, causeNodeCount
		a.Why = fmt.Sprintf("there are %d datanodes, and the maximum is %d; %s", t.count, c.Max, a.Why)
	}
	return a, a.After < limit+slack && max(maxLoad(t.peaks), t.latest)/left < scaleInPeakThreshold+slack && c.hasDiskSpaceWithout(n)
}

// removalCandidates returns the candidates for removal. With StatefulSet ordinals, only the highest
// ordinal qualifies. Otherwise the datanodes in the largest zones qualify, so that replicas can
// still be spread across zones.
func (c Cluster) removalCandidates() []Node {
	staying := slices.DeleteFunc(slices.Clone(c.Nodes), func(n Node) bool { return n.Leaving })
	zones, largest, last := map[string]int{}, 0, 0
	for _, n := range staying {
		zones[n.Zone]++
		largest, last = max(largest, zones[n.Zone]), max(last, n.Ordinal)
	}
	return slices.DeleteFunc(staying, func(n Node) bool { return n.Ordinal != last || last == 0 && zones[n.Zone] != largest })
}

// hasDiskSpaceWithout reports whether disk usage stays below scaleInDiskThreshold if the given
// datanode is removed.
func (c Cluster) hasDiskSpaceWithout(without Node) bool {
	used, size := uint64(0), uint64(0)
	for _, n := range c.Nodes {
		used += n.DiskUsed
		if n.Leaving || n.ID == without.ID {
			continue
		}
		if n.DiskBytes == 0 {
			return true // the disk size is unknown, so assume that it fits
		}
		size += n.DiskBytes
	}
	return float64(used) < scaleInDiskThreshold*float64(size)
}
