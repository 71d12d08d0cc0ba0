package history

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/load"
)

// SustainedLoad returns the region's minimum per-minute load since the given time, looking back at
// least two minutes. known is false unless the region is among the busiest or was passed to Watch.
func (s Snapshot) SustainedLoad(id metasrv.RegionID, since, now time.Time) (minLoad load.Load, known bool) {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	b := s.store.busyRegions[id]
	if b == nil || b.LastMinute > now.Unix() || b.LastMinute < now.Unix()-3*minute {
		return minLoad, false
	}
	size := int64(len(b.Minutes))
	for back := range min(size, b.LastMinute/minute, max(2, (b.LastMinute-since.Unix())/minute)) {
		mean, recorded := b.Minutes[(b.LastMinute/minute-back)%size].Mean.Load()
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

// Watch enables per-minute load recording for regions until the current window ends, even if they
// aren't among the busiest. It replaces any earlier request that the loop hasn't processed yet.
func (l *Loop) Watch(regions []metasrv.RegionID) { l.watchRequest.Store(&regions) }

// applyWatchRequest adds the regions requested by Watch to the sampler, unless it already tracks
// 2*maxBusyRegions.
func (l *Loop) applyWatchRequest() {
	asked := l.watchRequest.Swap(nil)
	if asked == nil || len(l.sampler.regions) >= 2*maxBusyRegions {
		return
	}
	all := slices.Concat(l.sampler.regions, *asked)
	slices.Sort(all)
	more := newRegionSampler(slices.Compact(all))
	for i, id := range l.sampler.regions {
		k, _ := slices.BinarySearch(more.regions, id)
		more.sums[k] = l.sampler.sums[i]
	}
	l.sampler = more
}
