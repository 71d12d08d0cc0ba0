package reports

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

// SampleRegions adds this node's load on regions[i] since the last call to rates[i]. The elapsed
// time is measured between report arrivals, because the counters advance only with reports.
func (n *Node) SampleRegions(regions []metasrv.RegionID, rates []RegionRates) {
	if !n.Load.lastReport.After(n.Load.sampledAt) {
		return
	}
	length := n.Load.lastReport.Sub(n.Load.sampledAt)
	n.Load.sampledAt = n.Load.lastReport
	before, reports, first := n.Load.samples, n.Replicas, 0
	n.Load.samples = nil
	for len(reports) > 0 && first < len(regions) {
		r := &reports[0]
		if r.Region > regions[first] {
			skipped, _ := slices.BinarySearch(regions[first:], r.Region)
			first += skipped
			continue
		}
		if r.Region < regions[first] {
			skipped, _ := reports.Search(regions[first], 0)
			reports = reports[skipped:]
			continue
		}
		if before = seekSample(before, r.Region, r.Replica); len(before) > 0 && before[0].matches(r) {
			rates[first].add(r.served.minus(before[0].units), length)
		}
		n.Load.samples = append(n.Load.samples, loadSample{r.Region, r.Replica, r.served})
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
