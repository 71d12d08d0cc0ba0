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
	// busiest is the number of regions whose minutes and hours are remembered. They take 19 MB.
	busiest = 10_000
	// loyalty is the factor by which another region must be busier to take the place of one of the
	// busiest. So the choice is stable, and the past is not lost for a small difference.
	loyalty = 1.25
	// idle is added to each load, so that the choice among idle regions is stable too.
	idle = 0.001

	packedBytes = 4
)

// packed returns the first load in b.
func packed(b []byte) load.Packed { return load.Packed(binary.LittleEndian.Uint32(b)) }

// cell is the load in a minute or an hour.
type cell struct{ Mean, Peak load.Packed }

var unknownCell = cell{load.Unknown, load.Unknown}

// busyRegion has the minutes and hours of one of the busiest regions, in 1.9 KB. Its fields are
// exported for package binary.
type busyRegion struct {
	// Number is the number of the last record.
	Number uint64
	// Last is the beginning of the last minute, in Unix seconds.
	Last int64
	// Minutes and Hours have the intervals at their time modulo the length.
	Minutes [minutesFor / minute]cell
	Hours   [hoursFor / hour]cell
	// Mean is the mean load of the Counted known minutes in the last hour.
	Mean    load.Load
	Counted int32
}

// add adds a minute.
func (b *busyRegion) add(start int64, c cell) {
	forget(b.Minutes[:], b.Last/minute, start/minute)
	if forget(b.Hours[:], b.Last/hour, start/hour) {
		b.Mean, b.Counted = load.Load{}, 0
	}
	b.Last = start
	b.Minutes[start/minute%int64(len(b.Minutes))] = c
	mean, known := c.Mean.Load()
	if !known {
		return
	}
	b.Counted++
	b.Mean.Read += (mean.Read - b.Mean.Read) / float32(b.Counted)
	b.Mean.Write += (mean.Write - b.Mean.Write) / float32(b.Counted)
	h := &b.Hours[start/hour%int64(len(b.Hours))]
	before, _ := h.Peak.Load()
	peak, _ := c.Peak.Load()
	*h = cell{Mean: load.Pack(b.Mean), Peak: load.Pack(larger(before, peak))}
}

// forget makes the cells after the last one unknown, up to now. If the clock was set back, it does
// so from now to the last one. It reports whether the cell has changed.
func forget(cells []cell, last, now int64) bool {
	if now == last {
		return false
	}
	size, end := int64(len(cells)), max(last, now)
	for i := max(min(last+1, now), end-size+1); i <= end; i++ {
		cells[i%size] = unknownCell
	}
	return true
}

// intervals returns the known cells up to the last one. unit is the length of a cell.
func intervals(cells []cell, last, unit int64) []Interval {
	var known []Interval
	size := int64(len(cells))
	for i := last/unit - size + 1; i <= last/unit; i++ {
		if i < 0 {
			continue
		}
		if mean, ok := cells[i%size].Mean.Load(); ok {
			peak, _ := cells[i%size].Peak.Load()
			known = append(known, Interval{Start: i * unit, Mean: mean, Peak: peak})
		}
	}
	return known
}

func larger(a, b load.Load) load.Load {
	return load.Load{Read: max(a.Read, b.Read), Write: max(a.Write, b.Write)}
}

// samples sums up the rates of the busiest regions within a minute.
type samples struct {
	// regions are sorted.
	regions []metasrv.RegionID
	sums    []sampled
}

// sampled has the sum of some samples, and the highest one.
type sampled struct {
	count     float32
	sum, peak load.Load
}

func newSamples(regions []metasrv.RegionID) samples {
	slices.Sort(regions)
	return samples{regions: regions, sums: make([]sampled, len(regions))}
}

func (s *samples) add(rates []heartbeat.RegionRates) {
	for i, r := range rates {
		if r.Reported {
			l, to := load.Load{Read: float32(r.RCUs), Write: float32(r.WCUs)}, &s.sums[i]
			to.count++
			add(&to.sum, l)
			to.peak = larger(to.peak, l)
		}
	}
}

// take returns the mean and the highest load of each region since the last call.
func (s *samples) take() []byte {
	loads := make([]byte, 0, 2*packedBytes*len(s.sums))
	for _, r := range s.sums {
		c := unknownCell
		if r.count > 0 {
			c = cell{load.Pack(load.Load{Read: r.sum.Read / r.count, Write: r.sum.Write / r.count}), load.Pack(r.peak)}
		}
		loads = binary.LittleEndian.AppendUint32(loads, uint32(c.Mean))
		loads = binary.LittleEndian.AppendUint32(loads, uint32(c.Peak))
	}
	clear(s.sums)
	return loads
}

// watched returns the regions whose minutes are known.
func (s *Store) watched() []metasrv.RegionID {
	s.mu.Lock()
	defer s.mu.Unlock()
	regions := make([]metasrv.RegionID, 0, len(s.busy))
	for id := range s.busy {
		regions = append(regions, id)
	}
	return regions
}

// choice has the busiest regions so far.
type choice struct {
	most   int
	ranked []ranked
	// lowest is the load that a region needs to be among them.
	lowest float32
}

type ranked struct {
	region metasrv.RegionID
	load   float32
}

// add adds a region. It sorts only when there are twice as many as needed.
func (c *choice) add(r ranked) {
	if r.load < c.lowest {
		return
	}
	if c.ranked = append(c.ranked, r); len(c.ranked) >= 2*c.most {
		c.cut()
		c.lowest = c.ranked[len(c.ranked)-1].load
	}
}

func (c *choice) cut() {
	slices.SortFunc(c.ranked, func(a, b ranked) int { return cmp.Or(cmp.Compare(b.load, a.load), cmp.Compare(a.region, b.region)) })
	c.ranked = c.ranked[:min(len(c.ranked), c.most)]
}

// chooseBusiest returns the regions with the highest loads, at most as many as given. The load of a
// region is the present one or the mean of four days, whichever is higher. So a region with busy
// days stays at night.
func (s *Store) chooseBusiest(most int) []metasrv.RegionID {
	c := choice{most: most}
	for _, id := range s.tableIDs() {
		s.rank(&c, id)
	}
	c.cut()
	regions := make([]metasrv.RegionID, len(c.ranked))
	for i, r := range c.ranked {
		regions[i] = r.region
	}
	return regions
}

// rank adds the regions of a table to a choice.
func (s *Store) rank(c *choice, id metasrv.TableID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.tables[id]
	if t == nil {
		return
	}
	for i := range t.histories {
		h := t.histories[i]
		if !h.Begun() {
			continue
		}
		present, mean := h.Present(), h.Mean()
		r := ranked{metasrv.NewRegionID(id, t.index.Number(i)), idle + max(present.Read+present.Write, mean.Read+mean.Write)}
		if _, chosen := s.busy[r.region]; chosen {
			r.load *= loyalty
		}
		c.add(r)
	}
}

// tableIDs returns the ids of all tables, sorted. The caller must not change them.
func (s *Store) tableIDs() []metasrv.TableID {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sorted == nil {
		s.sorted = make([]metasrv.TableID, 0, len(s.tables))
		for id := range s.tables {
			s.sorted = append(s.sorted, id)
		}
		slices.Sort(s.sorted)
	}
	return s.sorted
}
