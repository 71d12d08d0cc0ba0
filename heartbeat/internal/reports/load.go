package reports

import (
	"cmp"
	"math"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Load has the load stats that a node has reported. The node's mutex guards it.
type Load struct {
	lastReport time.Time
	// Period is the interval that the last report covers. periodEnd is its end in ms, by the node's
	// clock.
	Period        time.Duration
	periodEnd     uint64
	Stat          *metasrvpb.NodeStat
	Rates         Rates
	ReadLoad      float64 // rate of read units with the compute units included
	computeWeight computeWeight
	served        loadTotals // since the last call of TakeNodeUnits
	// samples holds the sorted per-replica counters as of the last SampleRegions call. sampledAt is
	// when the node reported these counters.
	samples   []loadSample
	sampledAt time.Time
	filter    statsFilter
	// clock is the time that the reports of this term cover. Moving averages decay by it.
	clock time.Duration
}

// Units holds counts of read and write capacity units. CPU load is converted to read units: see
// computeWeight.
type Units struct {
	// RCUs counts read units, and WCUs counts write units. Their maximum is 2^32-1.
	RCUs, WCUs uint32
}

// plus returns u + v, saturating at the maximum.
func (u Units) plus(v Units) Units {
	return Units{addCapped(u.RCUs, v.RCUs), addCapped(u.WCUs, v.WCUs)}
}

func addCapped(a, b uint32) uint32 {
	return uint32(min(uint64(a)+uint64(b), math.MaxUint32))
}

// computeWeight is the factor that converts a node's compute units to read units.
type computeWeight float64

// computeWeightOf returns a node's read capacity divided by its compute capacity, or 1 if one of
// them is unknown.
func computeWeightOf(c *metasrvpb.Capacity) computeWeight {
	ccus := computeCapacity(c)
	if ccus == 0 || c.GetRcusPerSecond() == 0 {
		return 1
	}
	return computeWeight(float64(c.GetRcusPerSecond()) / float64(ccus))
}

// computeCapacity returns the compute units that a node can serve in a second, or 0 if that is
// unknown.
func computeCapacity(c *metasrvpb.Capacity) uint64 {
	return cmp.Or(c.GetCcusPerSecond(), 1000*uint64(c.GetCpuCores()))
}

// readLoad returns the larger of rcus and the weighted ccus, in read units. The two are not summed,
// because reads also consume CPU and would count twice.
func (w computeWeight) readLoad(rcus, ccus uint64) uint64 {
	return max(rcus, uint64(min(float64(w)*float64(ccus), math.MaxUint32)))
}

// ReadLoad combines the read and compute unit rates of a node with capacity c into one load. The
// result is in read units per second, like NodeStatus.ReadLoad.
func ReadLoad(c *metasrvpb.Capacity, rcus, ccus float64) float64 {
	return max(rcus, float64(computeWeightOf(c))*ccus)
}

// RegionUnits has the capacity units that one replica of a region has served.
type RegionUnits struct {
	Region metasrv.RegionID
	Units
}

// NodeUnits has the capacity units that a datanode has served. Like Units, it includes compute
// units as read units.
type NodeUnits struct {
	Node       metasrv.NodeID
	RCUs, WCUs uint64
	// Peak holds the highest rates seen in any single report interval.
	Peak Rates
}

// loadTotals sums the capacity units in a node's reports.
type loadTotals struct {
	reports    int
	rcus, wcus uint64
	peak       Rates
}

// add accumulates the units of one report, and updates the peak rates.
func (s *loadTotals) add(rcus, wcus uint64, rates Rates) {
	s.reports++
	s.rcus += rcus
	s.wcus += wcus
	s.peak = Rates{RCUs: max(s.peak.RCUs, rates.RCUs), WCUs: max(s.peak.WCUs, rates.WCUs)}
}

// Rates holds the read, write and compute capacity units per second, over the last report interval.
type Rates struct {
	RCUs, WCUs, CCUs float64
}

// TakeNodeUnits returns and resets the units that the node has served. It returns false if no
// report has arrived since the last call.
func (n *Node) TakeNodeUnits(id metasrv.NodeID) (NodeUnits, bool) {
	s := n.Load.served
	n.Load.served = loadTotals{}
	return NodeUnits{Node: id, RCUs: s.rcus, WCUs: s.wcus, Peak: s.peak}, s.reports > 0
}

// TakeRegionUnits appends the units that each replica has served to dst, and resets them. It does
// nothing unless the last report is newer than since.
func (n *Node) TakeRegionUnits(dst []RegionUnits, since time.Time) []RegionUnits {
	if !n.Load.lastReport.After(since) {
		return dst
	}
	samples := n.Load.samples
	for i := range n.Replicas {
		r := &n.Replicas[i]
		dst = append(dst, RegionUnits{Region: r.Region, Units: r.served})
		if samples = seekSample(samples, r.Region, r.Replica); len(samples) > 0 && samples[0].matches(r) {
			samples[0].units = samples[0].units.minus(r.served)
		}
		r.served = Units{}
	}
	return dst
}
