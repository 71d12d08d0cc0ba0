package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// adviseRemove returns advice to remove a datanode if the remaining datanodes can serve the load.
func (c Cluster) adviseRemove(t clusterTotals, times Timing, slack float64, onlyNode metasrv.NodeID) (Advice, bool) {
	if c.Unheard || c.Changed || c.Unmeasured || t.count <= cmp.Or(c.Min, defaultMinDatanodes) || len(t.history) < times.minSamples() || len(t.hourlyForecast) < 24 {
		return Advice{}, false
	}
	candidates := slices.DeleteFunc(c.removalCandidates(), func(n Node) bool { return onlyNode != 0 && n.ID != onlyNode })
	slices.SortFunc(candidates, func(a, b Node) int {
		return cmp.Or(a.refusedAt.Compare(b.refusedAt), cmp.Compare(a.Load, b.Load), cmp.Compare(a.DiskUsed, b.DiskUsed), cmp.Compare(a.ID, b.ID))
	})
	limit, cause, prefix := scaleInThreshold+slack, causeLoad, ""
	if c.Max != 0 && t.count > c.Max {
		limit, cause, prefix = scaleOutThreshold, causeNodeCount, fmt.Sprintf("there are %d datanodes, and the maximum is %d; ", t.count, c.Max)
	}
	pools, tried := c.poolPeaks(times), map[string]bool{}
	for _, n := range candidates {
		kind := fmt.Sprint(membership(n, c.pools()), n.Capacity, n.DiskBytes)
		if tried[kind] {
			continue
		}
		tried[kind] = true
		if slices.ContainsFunc(pools, func(p poolPeak) bool { return p.needs(n, limit, slack) }) {
			continue
		}
		rest := c.withoutFullPools(pools, n, limit)
		s := sumNodes(rest.Nodes)
		load, left := s.highestLoad(times), s.capacity-n.Capacity
		if load < limit*left && s.highestPeak() < (scaleInPeakThreshold+slack)*left && rest.hasDiskSpaceWithout(n) {
			why := fmt.Sprintf("without node %d, the mean utilisation of the other %d datanodes stays at %.0f %% at most, according to the last %s and the forecast",
				n.ID, s.count-1, 100*load/left, formatDuration(time.Duration(len(t.history))*times.resolution()))
			return Advice{Kind: kindRemove, Cause: cause, Node: n.ID, Before: load / s.capacity, After: load / left, Why: prefix + why}, true
		}
	}
	return Advice{}, false
}

// poolPeak is a pool with its highest loads.
type poolPeak struct {
	*pool
	// part is the part of the cluster within the pool.
	part  Cluster
	count int
	// load and peak are the highest mean and peak loads of the pool's datanodes. confinedLoad is
	// the part of load that can't leave the pool.
	capacity, load, peak, confinedLoad float64
	// isCluster is true if the pool has all datanodes.
	isCluster bool
}

func (c Cluster) poolPeaks(times Timing) (all []poolPeak) {
	count := len(c.nodesOf(nil))
	for _, p := range c.pools() {
		t := sumNodes(slices.DeleteFunc(slices.Clone(c.Nodes), func(n Node) bool { return !p.contains(n) }))
		peak := poolPeak{
			pool: p, part: c.within(p), count: t.count, isCluster: t.count == count,
			capacity: t.capacity, load: t.highestLoad(times), peak: t.highestPeak(),
		}
		peak.confinedLoad = peak.load
		if expected := t.peakLoadWithin(decision.MaxNodeAhead); expected > 0 {
			peak.confinedLoad *= sumNodes(peak.part.Nodes).peakLoadWithin(decision.MaxNodeAhead) / expected
		}
		all = append(all, peak)
	}
	return all
}

// needs reports whether the pool would be too full without n. It leaves the last datanode of a pool
// to whyNotRemovable, which names the table.
func (p poolPeak) needs(n Node, limit, slack float64) bool {
	if !p.contains(n) || p.count == 1 {
		return false
	}
	left := p.capacity - n.Capacity
	others := Cluster{Nodes: slices.Clone(p.part.Nodes)}
	others.Nodes[slices.IndexFunc(others.Nodes, func(other Node) bool { return other.ID == n.ID })].Leaving = true
	// The history doesn't say which load was confined, so all of it must stay below the thresholds
	// for an addition.
	if p.load >= scaleOutThreshold*left || p.peak >= (scaleInPeakThreshold+slack)*left || others.diskUsage() >= scaleOutDiskThreshold {
		return true
	}
	return !p.isCluster && (p.confinedLoad >= limit*left || !p.part.hasDiskSpaceWithout(n)) || nodesToPack(p.busy, others.Nodes, n.Capacity) > 0
}

// withoutFullPools returns c without the pools that lack n and have no room for its replicas. Their
// load says nothing about the need for n.
func (c Cluster) withoutFullPools(pools []poolPeak, n Node, limit float64) Cluster {
	c.Nodes = slices.Clone(c.Nodes)
	for _, p := range pools {
		if !p.contains(n) && (p.confinedLoad >= limit*p.capacity || p.part.diskUsage() >= scaleInDiskThreshold) {
			c.Nodes = slices.DeleteFunc(c.Nodes, p.contains)
		}
	}
	return c
}

// membership returns a key that is equal for datanodes in the same pools.
func membership(n Node, pools []*pool) string {
	key := make([]byte, len(pools))
	for i, p := range pools {
		if p.contains(n) {
			key[i] = 1
		}
	}
	return string(key)
}

// removalCandidates returns the candidates for removal. With StatefulSet ordinals, only the highest
// ordinal qualifies. Otherwise the datanodes in the largest zones of each tier qualify, so that
// replicas can still be spread across zones.
func (c Cluster) removalCandidates() []Node {
	type place struct{ tier, zone string }
	tiers := slices.DeleteFunc(slices.Clone(c.pools()), func(p *pool) bool { return !p.isTier })
	staying := c.nodesOf(nil)
	sizes, largest, last := map[place]int{}, map[string]int{}, 0
	for _, n := range staying {
		at := place{membership(n, tiers), n.Zone}
		sizes[at]++
		largest[at.tier], last = max(largest[at.tier], sizes[at]), max(last, n.Ordinal)
	}
	return slices.DeleteFunc(staying, func(n Node) bool {
		at := place{membership(n, tiers), n.Zone}
		return n.Ordinal != last || last == 0 && sizes[at] != largest[at.tier]
	})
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
