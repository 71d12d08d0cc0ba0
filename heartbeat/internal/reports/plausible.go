package reports

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// maxPlausibleBytes, maxPlausibleRows and maxPlausibleQueries are sanity limits for reported
	// sizes, row counts and concurrent queries.
	maxPlausibleBytes, maxPlausibleRows, maxPlausibleQueries = 1 << 54, 1 << 56, 1 << 24
	// maxUsageRatio is the factor by which the reported CPU or disk usage may exceed the capacity.
	// Measurements are inexact, and a disk may have grown.
	maxUsageRatio = 2

	// A node is listed as faulty after faultyReportThreshold implausible reports, with at most
	// faultResetAfter between consecutive ones.
	faultyReportThreshold, faultResetAfter = 10, 10 * time.Minute
	// implausibleLogInterval is the minimum time between log lines about one node's implausible
	// reports.
	implausibleLogInterval = time.Minute
)

// unitAccessors holds the accessors for one type of capacity unit counter: RCUs, WCUs or CCUs.
type unitAccessors struct {
	name     string
	node     func(*metasrvpb.NodeStat) *uint64
	replica  func(*metasrvpb.RegionStat) *uint64
	previous func(RegionReport) uint32
}

// unitKinds lists the types of capacity units, in the index order of unitCounts.
var unitKinds = [...]unitAccessors{
	{"RCUs", func(s *metasrvpb.NodeStat) *uint64 { return &s.Rcus }, func(s *metasrvpb.RegionStat) *uint64 { return &s.Rcus }, func(r RegionReport) uint32 { return r.RCUs }},
	{"WCUs", func(s *metasrvpb.NodeStat) *uint64 { return &s.Wcus }, func(s *metasrvpb.RegionStat) *uint64 { return &s.Wcus }, func(r RegionReport) uint32 { return r.WCUs }},
	{"CCUs", func(s *metasrvpb.NodeStat) *uint64 { return &s.Ccus }, func(s *metasrvpb.RegionStat) *uint64 { return &s.Ccus }, func(r RegionReport) uint32 { return r.CCUs }},
}

// unitCounts holds the RCU, WCU and CCU counts, in this order.
type unitCounts [len(unitKinds)]uint64

// statsFilter replaces implausible stats in one node's heartbeats before they are stored. It never
// touches fields that affect liveness, leases or the replica list.
type statsFilter struct {
	capacity *metasrvpb.Capacity
	rates    [len(unitKinds)]rateFilter
	// period is the time that the previous report covered.
	period time.Duration
	// invalidCPUCount counts consecutive reports with an out-of-range CPU usage.
	invalidCPUCount int

	// implausibleCount counts implausible reports, and resets after a gap longer than
	// faultResetAfter. lastImplausibleAt is the time of the latest such report, and lastFault
	// describes a bad value in it.
	implausibleCount  int
	lastImplausibleAt time.Time
	lastFault         string
	loggedAt          time.Time
}

// sanitize replaces implausible stats in req with their previous values. stat is the previous node
// stat, and known holds the previous replica reports. It returns a description of one replaced
// value, or "".
func (c *statsFilter) sanitize(req *metasrvpb.HeartbeatRequest, period time.Duration, stat *metasrvpb.NodeStat, known List, now time.Time) string {
	sums, wrong := sanitizeReplicas(req.GetRegionStats(), known)
	wrong = cmp.Or(c.sanitizeCounters(req, sums, period, known, now), c.sanitizeGauges(req.GetNodeStat(), stat), wrong)
	c.period = period
	if wrong != "" {
		if now.Sub(c.lastImplausibleAt) > faultResetAfter {
			c.implausibleCount = 0
		}
		c.implausibleCount++
		c.lastImplausibleAt, c.lastFault = now, wrong
	}
	return wrong
}

// sanitizeReplicas replaces implausible sizes, row counts and query counts in stats with their
// previous values. It returns the saturating sums of the replicas' capacity units.
func sanitizeReplicas(stats []*metasrvpb.RegionStat, known List) (sums unitCounts, wrong string) {
	add := func(sum, n uint64) uint64 { return sum + min(n, math.MaxUint64-sum) }
	for _, s := range stats {
		sums[0], sums[1], sums[2] = add(sums[0], s.GetRcus()), add(sums[1], s.GetWcus()), add(sums[2], s.GetCcus())
		if s.GetApproximateSize() <= maxPlausibleBytes && s.GetApproximateRows() <= maxPlausibleRows && s.GetQueries() <= maxPlausibleQueries {
			continue
		}
		if wrong == "" {
			wrong = fmt.Sprintf("%d bytes, %d rows and %d queries in region %s", s.ApproximateSize, s.ApproximateRows, s.Queries, metasrv.RegionID(s.RegionId))
		}
		before := known.previous(s)
		replaceIfAbove(&s.ApproximateSize, maxPlausibleBytes, before.Size)
		replaceIfAbove(&s.ApproximateRows, maxPlausibleRows, before.Rows)
		replaceIfAbove(&s.Queries, maxPlausibleQueries, uint32(before.Queries))
	}
	return sums, wrong
}

// sanitizeCounters caps implausible capacity unit counters at their previous rates. It doesn't zero
// them, because the node would then look idle and attract load.
func (c *statsFilter) sanitizeCounters(req *metasrvpb.HeartbeatRequest, sums unitCounts, period time.Duration, known List, now time.Time) (wrong string) {
	stat := req.GetNodeStat()
	if stat == nil && len(req.GetRegionStats()) == 0 {
		return "" // the heartbeat has no counters
	}
	own := unitCounts{stat.GetRcus(), stat.GetWcus(), stat.GetCcus()}
	capacity := unitCounts{c.capacity.GetRcusPerSecond(), c.capacity.GetWcusPerSecond(), computeCapacity(c.capacity)}
	for i, kind := range unitKinds {
		count := max(own[i], sums[i])
		if c.rates[i].admit(count, period, float64(capacity[i]), now) {
			continue
		}
		wrong = fmt.Sprintf("%d %s in %s", count, kind.name, period.Round(time.Millisecond))
		if stat != nil {
			*kind.node(stat) = min(own[i], uint64(math.Round(c.rates[i].latest*period.Seconds())))
		}
		for _, s := range req.GetRegionStats() {
			if counter := kind.replica(s); *counter > 0 {
				rate := perSecond(uint64(kind.previous(known.previous(s))), c.period)
				*counter = min(*counter, uint64(math.Round(rate*period.Seconds())))
			}
		}
	}
	return wrong
}

// sanitizeGauges replaces implausible gauges in stat with their values from the previous report.
// Both arguments may be nil.
func (c *statsFilter) sanitizeGauges(stat, before *metasrvpb.NodeStat) (wrong string) {
	if stat == nil {
		return ""
	}
	for _, gauge := range [...]struct {
		name   string
		value  *float64
		before float64
	}{
		{"a load average", &stat.Load, before.GetLoad()},
		{"a disk read rate", &stat.ReadIoRate, before.GetReadIoRate()},
		{"a disk write rate", &stat.WriteIoRate, before.GetWriteIoRate()},
	} {
		if v := *gauge.value; !isWithin(v, math.MaxFloat64) {
			*gauge.value = gauge.before
			wrong = gauge.name + " of " + strconv.FormatFloat(v, 'g', -1, 64)
		}
	}
	if n := stat.Queries; replaceIfAbove(&stat.Queries, maxPlausibleQueries, before.GetQueries()) {
		wrong = fmt.Sprintf("%d queries", n)
	}
	if n := stat.MemoryUsedBytes; replaceIfAbove(&stat.MemoryUsedBytes, maxPlausibleBytes, before.GetMemoryUsedBytes()) {
		wrong = fmt.Sprintf("%d bytes of used memory", n)
	}
	disk := min(cmp.Or(c.capacity.GetDiskBytes(), maxPlausibleBytes), maxPlausibleBytes)
	if n := stat.DiskUsedBytes; replaceIfAbove(&stat.DiskUsedBytes, maxUsageRatio*disk, before.GetDiskUsedBytes()) {
		wrong = fmt.Sprintf("%d used bytes on the disk", n)
	}
	if isWithin(stat.CpuUsage, maxUsageRatio) {
		stat.CpuUsage, c.invalidCPUCount = min(stat.CpuUsage, 1), 0
		return wrong
	}
	wrong = fmt.Sprintf("a CPU usage of %g, which must be from 0 to 1", stat.CpuUsage)
	stat.CpuUsage = before.GetCpuUsage()
	if c.invalidCPUCount++; c.invalidCPUCount >= minConfirmingReports {
		stat.CpuUsage = 0 // report it as unknown, because the last valid value is stale
	}
	return wrong
}

// isWithin reports whether 0 <= value <= limit. It returns false for NaN.
func isWithin(value, limit float64) bool { return value >= 0 && value <= limit }

// replaceIfAbove overwrites *value with the fallback if it exceeds limit, and reports whether it
// did.
func replaceIfAbove[T uint32 | uint64](value *T, limit, fallback T) bool {
	if *value <= limit {
		return false
	}
	*value = fallback
	return true
}

// previous returns the last report of the replica that stat describes, or the zero report.
func (r List) previous(stat *metasrvpb.RegionStat) RegionReport {
	return r.Get(metasrv.RegionID(stat.GetRegionId()), metasrv.ReplicaID(stat.GetReplicaId()))
}

// MayLogImplausible rate-limits warnings about implausible reports. It returns true at most once
// per implausibleLogInterval.
func (n *Node) MayLogImplausible(now time.Time) bool {
	if now.Sub(n.Load.filter.loggedAt) < implausibleLogInterval {
		return false
	}
	n.Load.filter.loggedAt = now
	return true
}

// PersistentFault describes the last implausible value if the node keeps sending such values.
// Otherwise it returns "".
func (n *Node) PersistentFault(now time.Time) string {
	if n.Load.filter.implausibleCount < faultyReportThreshold || now.Sub(n.Load.filter.lastImplausibleAt) > faultResetAfter {
		return ""
	}
	return n.Load.filter.lastFault
}
