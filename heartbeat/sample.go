package heartbeat

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

// RegionRates has the capacity units per second that a region has served.
type RegionRates struct {
	Rates
	// Reported says that the rates are known.
	Reported bool
}

// sample is what a replica had served when its region was last sampled.
type sample struct {
	region  metasrv.RegionID
	replica metasrv.ReplicaID
	units   Units
}

func (s sample) is(r *RegionReport) bool { return s.region == r.Region && s.replica == r.Replica }

// since returns the units that were counted after an earlier count. The counts may have wrapped.
func (u Units) since(before Units) Units { return Units{u.RCUs - before.RCUs, u.WCUs - before.WCUs} }

// SampleRegions implements [Tracker.SampleRegions].
func (m *loadMeter) SampleRegions(regions []metasrv.RegionID) []RegionRates {
	nodes := m.nodes.list()
	rates := make([]RegionRates, len(regions))
	for _, h := range nodes {
		h.sample(regions, rates)
	}
	return rates
}

// sample adds what the node's replicas have served since the last call. The time is counted from
// report to report, because each report has the units since the previous one.
func (h *heard) sample(regions []metasrv.RegionID, rates []RegionRates) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.load.lastReport.After(h.load.sampled) {
		return
	}
	length := h.load.lastReport.Sub(h.load.sampled)
	h.load.sampled = h.load.lastReport
	before, reports, first := h.load.samples, h.reports, 0
	h.load.samples = nil
	for len(reports) > 0 && first < len(regions) {
		r := &reports[0]
		if r.Region > regions[first] {
			skipped, _ := slices.BinarySearch(regions[first:], r.Region)
			first += skipped
			continue
		}
		if r.Region < regions[first] {
			skipped, _ := reports.search(regions[first], 0)
			reports = reports[skipped:]
			continue
		}
		if before = from(before, r.Region, r.Replica); len(before) > 0 && before[0].is(r) {
			rates[first].add(r.served.since(before[0].units), length)
		}
		h.load.samples = append(h.load.samples, sample{r.Region, r.Replica, r.served})
		reports = reports[1:]
	}
}

// add adds what a replica has served in a time.
func (r *RegionRates) add(u Units, in time.Duration) {
	if max(u.RCUs, u.WCUs) > math.MaxInt32 {
		return // the replica has come back, and counts from 0 again
	}
	r.Reported = true
	r.RCUs += perSecond(uint64(u.RCUs), in)
	r.WCUs = max(r.WCUs, perSecond(uint64(u.WCUs), in))
}

// from returns the samples from a replica on.
func from(samples []sample, region metasrv.RegionID, replica metasrv.ReplicaID) []sample {
	for i, s := range samples {
		if cmp.Or(cmp.Compare(s.region, region), cmp.Compare(s.replica, replica)) >= 0 {
			return samples[i:]
		}
	}
	return nil
}
