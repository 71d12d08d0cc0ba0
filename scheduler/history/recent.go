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
	r := s.LoadRange(id, since, now)
	return r.Min, r.Known
}

// LoadRange is the range of a region's per-minute loads in a period.
type LoadRange struct {
	Min, Max load.Load
	// Known means that the latest minute is recorded, and Complete that all minutes are. The range
	// covers the minutes since the last gap.
	Known, Complete bool
}

// LoadRange returns the range of the minutes that SustainedLoad examines.
func (s Snapshot) LoadRange(id metasrv.RegionID, since, now time.Time) (r LoadRange) {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	b := s.store.busyRegions[id]
	if b == nil || b.LastMinute > now.Unix() || b.LastMinute < now.Unix()-3*minute {
		return r
	}
	size := int64(len(b.Minutes))
	for back := range min(size, b.LastMinute/minute, max(2, (b.LastMinute-since.Unix())/minute)) {
		cell := b.Minutes[(b.LastMinute/minute-back)%size]
		mean, recorded := cell.Mean.Load()
		switch {
		case !recorded, cell.Peak == load.Unknown: // an inherited load is only an estimate
			return r
		case r.Known:
			r.Min = load.Load{Read: min(r.Min.Read, mean.Read), Write: min(r.Min.Write, mean.Write)}
			r.Max = load.Load{Read: max(r.Max.Read, mean.Read), Write: max(r.Max.Write, mean.Write)}
		default:
			r = LoadRange{Min: mean, Max: mean, Known: true}
		}
	}
	r.Complete = r.Known
	return r
}

// recentMinutes is the number of minutes whose mean counts as the latest load.
const recentMinutes = 5

// LoadBefore returns the mean load of a region in the minutes before the given time. known is false
// unless the region was among the busiest.
func (s *Store) LoadBefore(id metasrv.RegionID, at time.Time) (mean load.Load, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.busyRegions[id]
	if b == nil {
		return mean, false
	}
	size, last, end, count := int64(len(b.Minutes)), b.LastMinute/minute, at.Unix()/minute, float32(0)
	for i := max(0, end-recentMinutes, last-size+1); i < min(end, last+1); i++ {
		if l, recorded := b.Minutes[i%size].Mean.Load(); recorded {
			count++
			mean.Read += (l.Read - mean.Read) / count
			mean.Write += (l.Write - mean.Write) / count
		}
	}
	return mean, count > 0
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
