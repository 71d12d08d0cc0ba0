package history

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/load"
)

// RegionSeries is the load history of a region, as a time series with a fixed step.
type RegionSeries struct {
	Region metasrv.RegionID
	// Means[i] is the average over Length seconds, starting at the Unix time Start + i*Step.
	Start, Step, Length int64
	// Means holds the mean loads, oldest first. Gaps are filled with the previous value.
	Means []load.Load
}

// sampleStep is the time between two samples, in seconds.
const sampleStep = 13 * load.Window

// Series returns the load history of the regions, sorted by id and grouped by table. It starts
// after the given table, and omits regions whose load is unknown.
func (s *Store) Series(after metasrv.TableID, now time.Time) iter.Seq2[metasrv.TableID, []RegionSeries] {
	return func(yield func(metasrv.TableID, []RegionSeries) bool) {
		ids := s.tableIDs()
		first, _ := slices.BinarySearch(ids, after+1)
		for _, id := range ids[first:] {
			if !yield(id, s.seriesOf(id, now)) {
				return
			}
		}
	}
}

// seriesOf returns a time series for each region of the given table that has load data.
func (s *Store) seriesOf(id metasrv.TableID, now time.Time) []RegionSeries {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.tables[id]
	if t == nil {
		return nil
	}
	var regions []RegionSeries
	for i := range t.histories {
		region := metasrv.NewRegionID(id, t.index.Number(i))
		series := RegionSeries{Region: region, Step: sampleStep, Length: load.Window}
		for _, sample := range t.histories[i].Samples(s.lastWindowEnd, int(t.samples[i])) {
			series.add(sample.Start, sample.Load)
		}
		if b := s.busyRegions[region]; b != nil {
			hourly := RegionSeries{Region: region, Step: hour, Length: hour}
			for _, h := range dropIntervalsBefore(cellsToIntervals(b.Hours[:], b.LastMinute, hour), now.Unix()-hourRetention) {
				hourly.add(h.Start, h.Mean)
			}
			// Prefer the hourly means, unless the coarser samples reach further back. That happens
			// if the region only recently became busy enough for hourly recording.
			if len(hourly.Means) > 0 && (len(series.Means) == 0 || hourly.Start < series.Start+2*sampleStep) {
				series = hourly
			}
		}
		// For a new table, the current load is more accurate than its few recorded minutes.
		if h := t.histories[i]; h.HasObservations() && (len(series.Means) == 0 || t.lastWindowEnd-t.since < hour) {
			series = RegionSeries{Region: region, Step: sampleStep, Length: load.Window}
			series.add(t.lastWindowEnd-load.Window, h.Current())
		}
		if len(series.Means) > 0 {
			regions = append(regions, series)
		}
	}
	slices.SortFunc(regions, func(a, b RegionSeries) int { return cmp.Compare(a.Region, b.Region) })
	return regions
}

// add appends l as the mean of the interval beginning at start. It fills any gap with the previous
// value.
func (p *RegionSeries) add(start int64, l load.Load) {
	if len(p.Means) == 0 {
		p.Start = start
	}
	for next := p.Start + int64(len(p.Means))*p.Step; next < start; next += p.Step {
		p.Means = append(p.Means, p.Means[len(p.Means)-1])
	}
	p.Means = append(p.Means, l)
}
