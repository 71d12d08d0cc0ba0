package history

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// evenShareWeight is the part of a source's load that counts as measured for each of its targets.
// So targets that have served for only a few seconds get nearly equal shares.
const evenShareWeight = 0.01

// Origins lists the regions of a table that a split, a merge or a truncation has made since the
// last load window.
type Origins []*peerpb.RegionOrigin

// Origins returns the new regions of route, whose index is given. It decodes only changed routes.
func (s Snapshot) Origins(route router.StoredRoute, index router.RegionIndex) (Origins, error) {
	return s.store.origins(route, index)
}

func (s *Store) origins(route router.StoredRoute, index router.RegionIndex) (origins Origins, err error) {
	if index.IsSequential() {
		return nil, nil
	}
	known := index
	s.mu.Lock()
	if t := s.tables[route.Table]; t != nil {
		known = t.index
	}
	s.mu.Unlock()
	if known.Equal(index) {
		return nil, nil
	}
	var record storagepb.RouteRecord
	if err := route.Decode(&record); err != nil {
		return nil, err
	}
	replaced := slices.DeleteFunc(slices.Clone(known.Numbers()), func(number uint32) bool {
		_, exists := index.Position(number)
		return exists
	})
	return traceOrigins(&record, replaced, func(number uint32) bool {
		_, ok := known.Position(number)
		return ok
	}), nil
}

// traceOrigins returns the regions of route that descend from the replaced regions. isKnown reports
// whether the history has a region.
//
// A route names only the direct sources of a region. After two changes in a row, these are unknown.
// Such regions are matched in order with the replaced regions that lack targets.
func traceOrigins(route *storagepb.RouteRecord, replaced []uint32, isKnown func(number uint32) bool) (origins Origins) {
	if len(replaced) == 0 {
		return nil
	}
	var orphans Origins
	sorted := slices.Sorted(slices.Values(replaced))
	for _, region := range route.GetRegions() {
		o, orphaned := &peerpb.RegionOrigin{RegionNumber: metasrv.RegionID(region.RegionId).Number()}, false
		for _, source := range region.GetLineage().GetSources() {
			number := metasrv.RegionID(source.GetRegionId()).Number()
			if _, found := slices.BinarySearch(sorted, number); found {
				o.SourceNumbers = append(o.SourceNumbers, number)
			} else if !isKnown(number) && !isKnown(o.RegionNumber) {
				orphaned = true
			}
		}
		if orphaned {
			orphans = append(orphans, o)
		}
		if orphaned || len(o.SourceNumbers) > 0 {
			origins = append(origins, o)
		}
	}
	if len(orphans) == 0 {
		return origins
	}
	targets := origins.countTargets()
	if incomplete := slices.DeleteFunc(slices.Clone(replaced), func(number uint32) bool { return targets[number] > 1 }); len(incomplete) > 0 {
		replaced = incomplete
	}
	pairs := max(len(orphans), len(replaced))
	for i := range pairs {
		o := orphans[i*len(orphans)/pairs]
		o.SourceNumbers = append(o.SourceNumbers, replaced[i*len(replaced)/pairs])
	}
	return origins
}

// countTargets returns the number of targets of each source.
func (origins Origins) countTargets() map[uint32]int {
	targets := map[uint32]int{}
	for _, o := range origins {
		for _, source := range o.GetSourceNumbers() {
			targets[source]++
		}
	}
	return targets
}

// InheritedHistories is like Histories, but gives new regions equal shares of their sources.
func (s Snapshot) InheritedHistories(id metasrv.TableID, index router.RegionIndex, origins Origins) []*load.History {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	stored := s.store.tables[id]
	if stored == nil {
		return nil
	}
	t := *stored
	if !t.index.Equal(index) {
		t.replaceRegions(index, origins, nil)
	}
	return t.histories
}

// replaceRegions is like reindex, but divides the histories of sources among their targets, in
// proportion to the packed loads if there are any. It returns the positions of these targets.
func (t *tableHistory) replaceRegions(index router.RegionIndex, origins Origins, loads []byte) map[int]bool {
	old := *t
	if t.reindex(index); len(origins) == 0 {
		return nil
	}
	type part struct {
		source, target int
		weight         load.Load
	}
	var parts []part
	totals, heirs := make([]load.Load, old.index.Len()), map[int]bool{}
	for _, o := range origins {
		target, exists := index.Position(o.GetRegionNumber())
		for _, number := range o.GetSourceNumbers() {
			source, known := old.index.Position(number)
			if !exists || !known || !old.histories[source].HasObservations() {
				continue
			}
			current := old.histories[source].Current()
			weight := load.Load{Read: evenShareWeight * (current.Read + 1), Write: evenShareWeight * (current.Write + 1)}
			if loads != nil {
				measured, _ := readPackedLoad(loads[target*packedLoadBytes:]).Load()
				addLoad(&weight, measured)
			}
			addLoad(&totals[source], weight)
			parts = append(parts, part{source, target, weight})
		}
	}
	for _, p := range parts {
		h, total := *t.histories[p.target], totals[p.source]
		h.AddShare(old.histories[p.source], load.Load{Read: p.weight.Read / total.Read, Write: p.weight.Write / total.Write})
		t.histories[p.target], t.samples[p.target], heirs[p.target] = internHistory(&h), old.samples[p.source], true
	}
	return heirs
}

// DailyPeak returns the highest load of a region in the last 24 hours. known is false if its
// history is shorter. Peaks of less than an hour are certain to count only for the busiest regions.
func (s Snapshot) DailyPeak(id metasrv.RegionID, now time.Time) (peak load.Load, known bool) {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	t, dayAgo := s.store.tables[id.Table()], now.Unix()-24*hour
	if t == nil || t.since > dayAgo {
		return peak, false
	}
	i, ok := t.index.Position(id.Number())
	if !ok || !t.histories[i].HasObservations() {
		return peak, false
	}
	peak = t.histories[i].DailyPeak(now.Unix())
	if b := s.store.busyRegions[id]; b != nil {
		for _, interval := range dropIntervalsBefore(cellsToIntervals(b.Hours[:], b.LastMinute, hour), dayAgo-hour) {
			peak = maxLoad(peak, interval.Peak)
		}
	}
	return peak, true
}
