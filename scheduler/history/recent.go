package history

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Sustained returns the minimum of a region's per-minute loads since a time, over at least two
// minutes. It is known only for the busiest regions, and for regions that were passed to Watch.
func (s Snapshot) Sustained(id metasrv.RegionID, since, now time.Time) (minLoad load.Load, known bool) {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	b := s.store.busy[id]
	if b == nil || b.Last > now.Unix() || b.Last < now.Unix()-3*minute {
		return minLoad, false
	}
	size := int64(len(b.Minutes))
	for back := range min(size, b.Last/minute, max(2, (b.Last-since.Unix())/minute)) {
		mean, recorded := b.Minutes[(b.Last/minute-back)%size].Mean.Load()
		switch {
		case !recorded:
			return minLoad, known
		case known:
			minLoad = load.Load{Read: min(minLoad.Read, mean.Read), Write: min(minLoad.Write, mean.Write)}
		default:
			minLoad, known = mean, true
		}
	}
	return minLoad, known
}

// Watch records the per-minute load of some regions until the window ends, even if they aren't
// among the busiest. It replaces an earlier request that the loop hasn't processed yet.
func (l *Loop) Watch(regions []metasrv.RegionID) { l.watchRequest.Store(&regions) }

// applyWatchRequest adds the regions of Watch to the samples, up to twice their usual number.
func (l *Loop) applyWatchRequest() {
	asked := l.watchRequest.Swap(nil)
	if asked == nil || len(l.samples.regions) >= 2*maxBusyRegions {
		return
	}
	all := slices.Concat(l.samples.regions, *asked)
	slices.Sort(all)
	more := newRegionSampler(slices.Compact(all))
	for i, id := range l.samples.regions {
		k, _ := slices.BinarySearch(more.regions, id)
		more.sums[k] = l.samples.sums[i]
	}
	l.samples = more
}
