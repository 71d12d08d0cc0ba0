package history

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// recordReplacements passes the minutes and hours of replaced regions on to their targets, and
// samples the targets from now on. It doesn't wait for the load window, which would leave a gap.
func (l *Loop) recordReplacements(now time.Time) error {
	view := l.term.View()
	if view.Revision() == l.checkedRevision {
		return nil
	}
	l.checkedRevision = view.Revision()
	var (
		route router.StoredRoute
		index router.RegionIndex
	)
	replaced := map[metasrv.TableID][]uint32{}
	for _, id := range l.sampler.regions {
		if id.Table() != route.Table {
			route = router.Stored(view, id.Table())
			index = route.Index()
		}
		if _, exists := index.Position(id.Number()); !exists && !index.IsSequential() {
			replaced[id.Table()] = append(replaced[id.Table()], id.Number())
		}
	}
	for table, numbers := range replaced {
		record, err := router.Route(view, table)
		if err != nil {
			return err
		}
		l.mu.Lock()
		origins := l.busyOrigins(table, record, numbers)
		l.mu.Unlock()
		if len(origins) > 0 && len(l.sampler.regions) < 2*maxBusyRegions {
			part := &peerpb.ReplacedRegions{TableId: uint64(table), Origins: origins}
			l.writeRecord(&peerpb.LoadRecord{End: now.Unix(), Part: &peerpb.LoadRecord_Replaced{Replaced: part}})
			l.sampler.replace(origins.equalShares(table))
		}
	}
	return nil
}

// busyOrigins returns the regions of route that descend from the replaced regions. s.mu is held.
func (s *Store) busyOrigins(table metasrv.TableID, route *storagepb.RouteRecord, replaced []uint32) Origins {
	var index router.RegionIndex
	if t := s.tables[table]; t != nil {
		index = t.index
	}
	return traceOrigins(route, replaced, func(number uint32) bool {
		_, known := index.Position(number)
		return known || s.busyRegions[metasrv.NewRegionID(table, number)] != nil
	})
}

// share is the part of a source's load that a target inherits.
type share struct {
	source, target metasrv.RegionID
	fraction       float32
}

func (s share) of(l load.Load) load.Load {
	return load.Load{Read: s.fraction * l.Read, Write: s.fraction * l.Write}
}

// equalShares divides each source among its targets, so that the sum of the table stays the same.
func (origins Origins) equalShares(table metasrv.TableID) (shares []share) {
	targets := origins.countTargets()
	for _, o := range origins {
		for _, source := range o.GetSourceNumbers() {
			shares = append(shares, share{metasrv.NewRegionID(table, source), metasrv.NewRegionID(table, o.GetRegionNumber()), 1 / float32(targets[source])})
		}
	}
	return shares
}

func (s *Store) applyReplaced(r *peerpb.LoadRecord, replaced *peerpb.ReplacedRegions) {
	shares := Origins(replaced.GetOrigins()).equalShares(metasrv.TableID(replaced.GetTableId()))
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, b := range s.inheritBusy(shares) {
		if b.LastRecord < r.GetNumber() { // otherwise a full sync already included this record
			b.LastRecord = r.GetNumber()
			s.busyRegions[id] = b
		}
	}
	for _, part := range shares {
		delete(s.busyRegions, part.source)
	}
}

// inheritBusy returns copies of the targets' histories, with the shares added. s.mu is held.
func (s *Store) inheritBusy(shares []share) map[metasrv.RegionID]*busyRegionHistory {
	targets := map[metasrv.RegionID]*busyRegionHistory{}
	for _, part := range shares {
		source := s.busyRegions[part.source]
		if source == nil {
			continue
		}
		if targets[part.target] == nil {
			targets[part.target] = &busyRegionHistory{}
			if own := s.busyRegions[part.target]; own != nil {
				*targets[part.target] = *own
			}
		}
		targets[part.target].addShare(*source, part)
	}
	return targets
}

// addShare adds a part of the means of source. The peaks of the changed cells become unknown, which
// marks these cells as estimates.
func (b *busyRegionHistory) addShare(source busyRegionHistory, part share) {
	// Align the ring buffers.
	if b.LastMinute < source.LastMinute {
		b.addMinute(source.LastMinute, unknownCell)
	} else if source.LastMinute < b.LastMinute {
		source.addMinute(b.LastMinute, unknownCell)
	}
	add := func(to, from []loadCell) {
		for i, c := range from {
			if mean, known := c.Mean.Load(); known {
				sum, _ := to[i].Mean.Load()
				addLoad(&sum, part.of(mean))
				to[i] = loadCell{Mean: load.Pack(sum), Peak: load.Unknown}
			}
		}
	}
	add(b.Minutes[:], source.Minutes[:])
	add(b.Hours[:], source.Hours[:])
	addLoad(&b.Mean, part.of(source.Mean))
	b.MinutesInHour = max(b.MinutesInHour, source.MinutesInHour)
}

// replace moves the samples of the current minute from the sources to their targets.
func (s *regionSampler) replace(shares []share) {
	sums := make(map[metasrv.RegionID]sampleSum, len(s.regions))
	for i, id := range s.regions {
		sums[id] = s.sums[i]
	}
	for _, part := range shares {
		from, to := sums[part.source], sums[part.target]
		to.count, to.inherited = max(to.count, from.count), true
		addLoad(&to.sum, part.of(from.sum))
		sums[part.target] = to
	}
	for _, part := range shares {
		delete(sums, part.source)
	}
	*s = newRegionSampler(slices.Collect(maps.Keys(sums)))
	for i, id := range s.regions {
		s.sums[i] = sums[id]
	}
}
