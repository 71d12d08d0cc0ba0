package history

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Sustained returns the load that a region has had in each minute since a time, and at least in the
// last two. It is only known of the busiest regions, and of those that were named to Watch.
func (l Lent) Sustained(id metasrv.RegionID, since, now time.Time) (least load.Load, known bool) {
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	b := l.store.busy[id]
	if b == nil || b.Last > now.Unix() || b.Last < now.Unix()-3*minute {
		return least, false
	}
	size := int64(len(b.Minutes))
	for back := range min(size, b.Last/minute, max(2, (b.Last-since.Unix())/minute)) {
		mean, recorded := b.Minutes[(b.Last/minute-back)%size].Mean.Load()
		switch {
		case !recorded:
			return least, known
		case known:
			least = load.Load{Read: min(least.Read, mean.Read), Write: min(least.Write, mean.Write)}
		default:
			least, known = mean, true
		}
	}
	return least, known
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
