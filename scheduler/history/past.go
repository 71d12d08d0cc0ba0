package history

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/load"
)

// RegionPast is the past of a region at equal distances.
type RegionPast struct {
	Region metasrv.RegionID
	// Start is the beginning of the first mean, in Unix seconds. Step is the time from one
	// beginning to the next. Length is the time of each mean. Both are in seconds.
	Start, Step, Length int64
	// Means has the loads, the oldest first. Where nothing is known, the previous one is repeated.
	Means []load.Load
}

// sampleStep is the time between two samples, in seconds.
const sampleStep = 13 * load.Window

// Past returns the regions whose load is known, by their tables. It begins after a table.
func (s *Store) Past(after metasrv.TableID, now time.Time) iter.Seq2[metasrv.TableID, []RegionPast] {
	return func(yield func(metasrv.TableID, []RegionPast) bool) {
		ids := s.tableIDs()
		first, _ := slices.BinarySearch(ids, after+1)
		for _, id := range ids[first:] {
			if !yield(id, s.pastOf(id, now)) {
				return
			}
		}
	}
}

// pastOf returns the regions of a table whose load is known.
func (s *Store) pastOf(id metasrv.TableID, now time.Time) []RegionPast {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.tables[id]
	if t == nil {
		return nil
	}
	var regions []RegionPast
	for i := range t.histories {
		region := metasrv.NewRegionID(id, t.index.Number(i))
		past := RegionPast{Region: region, Step: sampleStep, Length: load.Window}
		for _, sample := range t.histories[i].Samples(s.observed, int(t.samples[i])) {
			past.add(sample.Start, sample.Load)
		}
		if b := s.busy[region]; b != nil {
			hourly := RegionPast{Region: region, Step: hour, Length: hour}
			for _, h := range from(intervals(b.Hours[:], b.Last, hour), now.Unix()-hoursFor) {
				hourly.add(h.Start, h.Mean)
			}
			// A region that has become busy lately has more samples.
			if len(hourly.Means) > 0 && (len(past.Means) == 0 || hourly.Start < past.Start+2*sampleStep) {
				past = hourly
			}
		}
		// The present load is more exact than the few minutes of a young table.
		if h := t.histories[i]; h.Begun() && (len(past.Means) == 0 || t.observed-t.since < hour) {
			past = RegionPast{Region: region, Step: sampleStep, Length: load.Window}
			past.add(t.observed-load.Window, h.Present())
		}
		if len(past.Means) > 0 {
			regions = append(regions, past)
		}
	}
	slices.SortFunc(regions, func(a, b RegionPast) int { return cmp.Compare(a.Region, b.Region) })
	return regions
}

// add adds the load that began at a time.
func (p *RegionPast) add(start int64, l load.Load) {
	if len(p.Means) == 0 {
		p.Start = start
	}
	for next := p.Start + int64(len(p.Means))*p.Step; next < start; next += p.Step {
		p.Means = append(p.Means, p.Means[len(p.Means)-1])
	}
	p.Means = append(p.Means, l)
}
