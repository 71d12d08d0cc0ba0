package history

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/scheduler/load"
)

const (
	// maxBusyRegions is the number of regions that get per-minute and per-hour load histories.
	// These histories use 19 MB in total.
	maxBusyRegions = 10_000
	// busyHysteresis is the factor by which a region must be busier than a tracked region to
	// displace it. It keeps small fluctuations from discarding detailed histories.
	busyHysteresis = 1.25
	// rankingLoadOffset is added to each region's load for ranking. It keeps the load of idle
	// regions above zero, so that the busyHysteresis factor also protects them from displacement.
	rankingLoadOffset = 0.001

	packedLoadBytes = 4
)

// readPackedLoad decodes a load.Packed from the first four bytes of b.
func readPackedLoad(b []byte) load.Packed { return load.Packed(binary.LittleEndian.Uint32(b)) }

// loadCell holds the mean and the peak load of one minute or hour. An inherited cell has no peak.
type loadCell struct{ Mean, Peak load.Packed }

var unknownCell = loadCell{load.Unknown, load.Unknown}

// busyRegionHistory is the per-minute and per-hour load history of one of the busiest regions. It
// occupies 1.9 KB. Its fields are exported for encoding/binary.
type busyRegionHistory struct {
	// LastRecord is the sequence number of the last LoadRecord applied to this history.
	LastRecord uint64
	// LastMinute is the start of the last recorded minute, in Unix seconds.
	LastMinute int64
	// Minutes and Hours are ring buffers, indexed by time.
	Minutes [minuteRetention / minute]loadCell
	Hours   [hourRetention / hour]loadCell
	// Mean is the running mean load of the current hour, over MinutesInHour minutes.
	Mean          load.Load
	MinutesInHour int32
}

// addMinute records c for the minute beginning at start, and updates the hourly mean and peak.
func (b *busyRegionHistory) addMinute(start int64, c loadCell) {
	clearCells(b.Minutes[:], b.LastMinute/minute, start/minute)
	if clearCells(b.Hours[:], b.LastMinute/hour, start/hour) {
		b.Mean, b.MinutesInHour = load.Load{}, 0
	}
	b.LastMinute = start
	b.Minutes[start/minute%int64(len(b.Minutes))] = c
	mean, known := c.Mean.Load()
	if !known {
		return
	}
	b.MinutesInHour++
	b.Mean.Read += (mean.Read - b.Mean.Read) / float32(b.MinutesInHour)
	b.Mean.Write += (mean.Write - b.Mean.Write) / float32(b.MinutesInHour)
	h := &b.Hours[start/hour%int64(len(b.Hours))]
	before, _ := h.Peak.Load()
	peak, _ := c.Peak.Load()
	*h = loadCell{Mean: load.Pack(b.Mean), Peak: load.Pack(maxLoad(before, peak))}
}

// clearCells resets the ring buffer slots in (last, now] to unknown. If the clock went backwards,
// it resets [now, last]. It reports whether now differs from last.
func clearCells(cells []loadCell, last, now int64) bool {
	if now == last {
		return false
	}
	size, end := int64(len(cells)), max(last, now)
	for i := max(min(last+1, now), end-size+1); i <= end; i++ {
		cells[i%size] = unknownCell
	}
	return true
}

// cellsToIntervals converts the ring buffer cells to Intervals, oldest first, skipping cells
// without data. last is the Unix time of the newest cell, and unit is the cell length in seconds.
func cellsToIntervals(cells []loadCell, last, unit int64) []Interval {
	var known []Interval
	size := int64(len(cells))
	for i := last/unit - size + 1; i <= last/unit; i++ {
		if i < 0 {
			continue
		}
		if mean, ok := cells[i%size].Mean.Load(); ok {
			peak, _ := cells[i%size].Peak.Load()
			known = append(known, Interval{Start: i * unit, Mean: mean, Peak: maxLoad(mean, peak)})
		}
	}
	return known
}

func maxLoad(a, b load.Load) load.Load {
	return load.Load{Read: max(a.Read, b.Read), Write: max(a.Write, b.Write)}
}

// regionSampler accumulates one minute of load samples for the busiest regions.
type regionSampler struct {
	// regions is sorted by id. sums has the same order.
	regions []metasrv.RegionID
	sums    []sampleSum
}

// sampleSum holds the count, sum and maximum of one region's load samples.
type sampleSum struct {
	count     float32
	sum, peak load.Load
	// inherited is true if sum has a share of a replaced region. The peak is unknown then.
	inherited bool
}

func newRegionSampler(regions []metasrv.RegionID) regionSampler {
	slices.Sort(regions)
	return regionSampler{regions: regions, sums: make([]sampleSum, len(regions))}
}

func (s *regionSampler) add(rates []heartbeat.RegionRates) {
	for i, r := range rates {
		if r.Reported {
			l, to := load.Load{Read: float32(r.RCUs), Write: float32(r.WCUs)}, &s.sums[i]
			to.count++
			addLoad(&to.sum, l)
			to.peak = maxLoad(to.peak, l)
		}
	}
}

// flush returns each region's packed mean and peak load since the last flush, and resets the
// sampler.
func (s *regionSampler) flush() []byte {
	loads := make([]byte, 0, 2*packedLoadBytes*len(s.sums))
	for _, r := range s.sums {
		c := unknownCell
		if r.count > 0 {
			c = loadCell{load.Pack(load.Load{Read: r.sum.Read / r.count, Write: r.sum.Write / r.count}), load.Pack(r.peak)}
		}
		if r.inherited {
			c.Peak = load.Unknown
		}
		loads = binary.LittleEndian.AppendUint32(loads, uint32(c.Mean))
		loads = binary.LittleEndian.AppendUint32(loads, uint32(c.Peak))
	}
	clear(s.sums)
	return loads
}

// BusyRegionIDs returns the regions that have a per-minute load history.
func (s *Store) BusyRegionIDs() []metasrv.RegionID {
	s.mu.Lock()
	defer s.mu.Unlock()
	regions := make([]metasrv.RegionID, 0, len(s.busyRegions))
	for id := range s.busyRegions {
		regions = append(regions, id)
	}
	return regions
}

// topRegions selects the regions with the highest loads.
type topRegions struct {
	limit  int
	ranked []rankedRegion
	// minLoad is the load that a region needs to be selected.
	minLoad float32
}

type rankedRegion struct {
	region metasrv.RegionID
	load   float32
}

// add offers r as a candidate. To amortize sorting, it truncates the list only when it reaches
// twice the limit.
func (c *topRegions) add(r rankedRegion) {
	if r.load < c.minLoad {
		return
	}
	if c.ranked = append(c.ranked, r); len(c.ranked) >= 2*c.limit {
		c.truncate()
		c.minLoad = c.ranked[len(c.ranked)-1].load
	}
}

func (c *topRegions) truncate() {
	slices.SortFunc(c.ranked, func(a, b rankedRegion) int {
		return cmp.Or(cmp.Compare(b.load, a.load), cmp.Compare(a.region, b.region))
	})
	c.ranked = c.ranked[:min(len(c.ranked), c.limit)]
}

// busiestRegions returns up to limit regions with the highest loads. A region is ranked by its
// current load or its four-day mean, whichever is higher. Regions with daytime peaks therefore stay
// selected at night.
func (s *Store) busiestRegions(limit int) []metasrv.RegionID {
	c := topRegions{limit: limit}
	for _, id := range s.tableIDs() {
		s.rankRegions(&c, id)
	}
	c.truncate()
	regions := make([]metasrv.RegionID, len(c.ranked))
	for i, r := range c.ranked {
		regions[i] = r.region
	}
	return regions
}

// rankRegions adds the regions of table id to c as candidates, ranked by load.
func (s *Store) rankRegions(c *topRegions, id metasrv.TableID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.tables[id]
	if t == nil {
		return
	}
	for i := range t.histories {
		h := t.histories[i]
		if !h.HasObservations() {
			continue
		}
		current, mean := h.Current(), h.Mean()
		r := rankedRegion{metasrv.NewRegionID(id, t.index.Number(i)), rankingLoadOffset + max(current.Read+current.Write, mean.Read+mean.Write)}
		if _, chosen := s.busyRegions[r.region]; chosen {
			r.load *= busyHysteresis
		}
		c.add(r)
	}
}

// tableIDs returns the ids of all tables, sorted. The caller must not change them.
func (s *Store) tableIDs() []metasrv.TableID {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sortedIDs == nil {
		s.sortedIDs = make([]metasrv.TableID, 0, len(s.tables))
		for id := range s.tables {
			s.sortedIDs = append(s.sortedIDs, id)
		}
		slices.Sort(s.sortedIDs)
	}
	return s.sortedIDs
}
