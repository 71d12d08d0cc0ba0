package history

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Recent returns the mean load of a region in the last two minutes. It is only known of the busiest
// regions, and of those that were named to Watch.
func (l Lent) Recent(id metasrv.RegionID, now time.Time) (mean load.Load, known bool) {
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	b := l.store.busy[id]
	if b == nil || b.Last < minute || b.Last > now.Unix() || b.Last < now.Unix()-3*minute {
		return mean, false
	}
	size := int64(len(b.Minutes))
	last, known := b.Minutes[b.Last/minute%size].Mean.Load()
	if before, also := b.Minutes[(b.Last/minute-1)%size].Mean.Load(); known && also {
		return load.Load{Read: (last.Read + before.Read) / 2, Write: (last.Write + before.Write) / 2}, true
	}
	return last, known
}

// Watch has the minutes of some regions recorded until the window ends, also if they haven't been
// among the busiest ones. It replaces the regions of a call that the loop hasn't seen yet.
func (l *Loop) Watch(regions []metasrv.RegionID) { l.asked.Store(&regions) }

// watchAsked adds the regions of Watch to the samples, up to twice their usual number.
func (l *Loop) watchAsked() {
	asked := l.asked.Swap(nil)
	if asked == nil || len(l.samples.regions) >= 2*busiest {
		return
	}
	all := slices.Concat(l.samples.regions, *asked)
	slices.Sort(all)
	more := newSamples(slices.Compact(all))
	for i, id := range l.samples.regions {
		k, _ := slices.BinarySearch(more.regions, id)
		more.sums[k] = l.samples.sums[i]
	}
	l.samples = more
}
