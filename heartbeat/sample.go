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
	// Reported is true if the rates are known.
	Reported bool
}

// loadSample is a replica's capacity unit count as of the last SampleRegions call.
type loadSample struct {
	region  metasrv.RegionID
	replica metasrv.ReplicaID
	units   Units
}

func (s loadSample) matches(r *RegionReport) bool {
	return s.region == r.Region && s.replica == r.Replica
}

// minus returns u - before, with uint32 wraparound.
func (u Units) minus(before Units) Units { return Units{u.RCUs - before.RCUs, u.WCUs - before.WCUs} }

// SampleRegions implements [Tracker.SampleRegions].
func (m *loadMeter) SampleRegions(regions []metasrv.RegionID) []RegionRates {
	nodes := m.nodes.list()
	rates := make([]RegionRates, len(regions))
	for _, ns := range nodes {
		ns.sampleRegions(regions, rates)
	}
	return rates
}

// sampleRegions adds this node's load on regions[i] since the last call to rates[i]. The elapsed
// time is measured between report arrivals, because the counters advance only with reports.
func (ns *nodeState) sampleRegions(regions []metasrv.RegionID, rates []RegionRates) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if !ns.load.lastReport.After(ns.load.sampledAt) {
		return
	}
	length := ns.load.lastReport.Sub(ns.load.sampledAt)
	ns.load.sampledAt = ns.load.lastReport
	before, reports, first := ns.load.samples, ns.reports, 0
	ns.load.samples = nil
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
		if before = seekSample(before, r.Region, r.Replica); len(before) > 0 && before[0].matches(r) {
			rates[first].add(r.served.minus(before[0].units), length)
		}
		ns.load.samples = append(ns.load.samples, loadSample{r.Region, r.Replica, r.served})
		reports = reports[1:]
	}
}

// add merges the units that one replica served during period into r. Reads are summed. For writes
// it takes the maximum, because every replica applies the same writes.
func (r *RegionRates) add(u Units, period time.Duration) {
	if max(u.RCUs, u.WCUs) > math.MaxInt32 {
		return // negative difference: the replica's counters were reset
	}
	r.Reported = true
	r.RCUs += perSecond(uint64(u.RCUs), period)
	r.WCUs = max(r.WCUs, perSecond(uint64(u.WCUs), period))
}

// seekSample returns the suffix of samples that starts at or after the given region and replica.
func seekSample(samples []loadSample, region metasrv.RegionID, replica metasrv.ReplicaID) []loadSample {
	for i, s := range samples {
		if cmp.Or(cmp.Compare(s.region, region), cmp.Compare(s.replica, replica)) >= 0 {
			return samples[i:]
		}
	}
	return nil
}
