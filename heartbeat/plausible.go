package heartbeat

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
	// maxBytes and maxRows are more than any node or replica has, and maxQueries is more than any
	// node executes at once.
	maxBytes, maxRows, maxQueries = 1 << 54, 1 << 56, 1 << 24
	// overshoot is the factor by which the reported CPU or disk usage may exceed the capacity.
	// Measurements are inexact, and a disk may have grown.
	overshoot = 2

	// A node is listed as faulty after manyDrops wrong reports, each within dropMemory of the
	// previous one.
	manyDrops, dropMemory = 10, 10 * time.Minute
	// dropLogPeriod is the minimum time between two log lines about the wrong reports of a node.
	dropLogPeriod = time.Minute
)

// unitKind gives access to the counters of one kind of capacity unit.
type unitKind struct {
	name     string
	node     func(*metasrvpb.NodeStat) *uint64
	replica  func(*metasrvpb.RegionStat) *uint64
	previous func(RegionReport) uint32
}

// unitKinds has the order of unitCounts.
var unitKinds = [...]unitKind{
	{"RCUs", func(s *metasrvpb.NodeStat) *uint64 { return &s.Rcus }, func(s *metasrvpb.RegionStat) *uint64 { return &s.Rcus }, func(r RegionReport) uint32 { return r.RCUs }},
	{"WCUs", func(s *metasrvpb.NodeStat) *uint64 { return &s.Wcus }, func(s *metasrvpb.RegionStat) *uint64 { return &s.Wcus }, func(r RegionReport) uint32 { return r.WCUs }},
	{"CCUs", func(s *metasrvpb.NodeStat) *uint64 { return &s.Ccus }, func(s *metasrvpb.RegionStat) *uint64 { return &s.Ccus }, func(r RegionReport) uint32 { return r.CCUs }},
}

// unitCounts has numbers of RCUs, WCUs and CCUs.
type unitCounts [len(unitKinds)]uint64

// statsFilter removes implausible stats from the heartbeats of one node, before anything reads
// them. It changes nothing on which liveness, leases or the list of replicas depend.
type statsFilter struct {
	capacity *metasrvpb.Capacity
	rates    [len(unitKinds)]rateFilter
	// period is the time that the previous report covered.
	period time.Duration
	// wrongCPUs counts the latest reports in a row that had a wrong CPU usage.
	wrongCPUs int

	// drops counts the reports with wrong stats since the last gap of dropMemory. The latest one
	// arrived at droppedAt, and example describes one of its wrong values.
	drops     int
	droppedAt time.Time
	example   string
	loggedAt  time.Time
}

// clean replaces the implausible stats in a request by the previous ones, which are in stat and
// known. It returns a description of one wrong value, or "" if there is none.
func (c *statsFilter) clean(req *metasrvpb.HeartbeatRequest, period time.Duration, stat *metasrvpb.NodeStat, known reports, now time.Time) string {
	sums, wrong := cleanReplicas(req.GetRegionStats(), known)
	wrong = cmp.Or(c.cleanCounters(req, sums, period, known, now), c.cleanGauges(req.GetNodeStat(), stat), wrong)
	c.period = period
	if wrong != "" {
		if now.Sub(c.droppedAt) > dropMemory {
			c.drops = 0
		}
		c.drops++
		c.droppedAt, c.example = now, wrong
	}
	return wrong
}

// cleanReplicas replaces wrong gauges of replicas. It returns the sums of their counters, which
// saturate at 2^64-1.
func cleanReplicas(stats []*metasrvpb.RegionStat, known reports) (sums unitCounts, wrong string) {
	add := func(sum, n uint64) uint64 { return sum + min(n, math.MaxUint64-sum) }
	for _, s := range stats {
		sums[0], sums[1], sums[2] = add(sums[0], s.GetRcus()), add(sums[1], s.GetWcus()), add(sums[2], s.GetCcus())
		if s.GetApproximateSize() <= maxBytes && s.GetApproximateRows() <= maxRows && s.GetQueries() <= maxQueries {
			continue
		}
		if wrong == "" {
			wrong = fmt.Sprintf("%d bytes, %d rows and %d queries in region %s", s.ApproximateSize, s.ApproximateRows, s.Queries, metasrv.RegionID(s.RegionId))
		}
		before := known.previous(s)
		replaceAbove(&s.ApproximateSize, maxBytes, before.Size)
		replaceAbove(&s.ApproximateRows, maxRows, before.Rows)
		replaceAbove(&s.Queries, maxQueries, uint32(before.Queries))
	}
	return sums, wrong
}

// cleanCounters limits the counters of each kind whose rate isn't accepted to their previous rates.
// With 0 in their place, the node would look idle and attract load.
func (c *statsFilter) cleanCounters(req *metasrvpb.HeartbeatRequest, sums unitCounts, period time.Duration, known reports, now time.Time) (wrong string) {
	stat := req.GetNodeStat()
	if stat == nil && len(req.GetRegionStats()) == 0 {
		return "" // the heartbeat has no counters
	}
	own := unitCounts{stat.GetRcus(), stat.GetWcus(), stat.GetCcus()}
	capacity := unitCounts{c.capacity.GetRcusPerSecond(), c.capacity.GetWcusPerSecond(), ccusOf(c.capacity)}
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

// cleanGauges replaces the wrong gauges of a node. Both arguments may be nil.
func (c *statsFilter) cleanGauges(stat, before *metasrvpb.NodeStat) (wrong string) {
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
	if n := stat.Queries; replaceAbove(&stat.Queries, maxQueries, before.GetQueries()) {
		wrong = fmt.Sprintf("%d queries", n)
	}
	if n := stat.MemoryUsedBytes; replaceAbove(&stat.MemoryUsedBytes, maxBytes, before.GetMemoryUsedBytes()) {
		wrong = fmt.Sprintf("%d bytes of used memory", n)
	}
	disk := min(cmp.Or(c.capacity.GetDiskBytes(), maxBytes), maxBytes)
	if n := stat.DiskUsedBytes; replaceAbove(&stat.DiskUsedBytes, overshoot*disk, before.GetDiskUsedBytes()) {
		wrong = fmt.Sprintf("%d used bytes on the disk", n)
	}
	if isWithin(stat.CpuUsage, overshoot) {
		stat.CpuUsage, c.wrongCPUs = min(stat.CpuUsage, 1), 0
		return wrong
	}
	wrong = fmt.Sprintf("a CPU usage of %g, which must be from 0 to 1", stat.CpuUsage)
	stat.CpuUsage = before.GetCpuUsage()
	if c.wrongCPUs++; c.wrongCPUs >= confirmations {
		stat.CpuUsage = 0 // unknown: an old usage doesn't belong to the current load
	}
	return wrong
}

// isWithin reports whether a gauge is from 0 to a limit. It returns false for NaN.
func isWithin(value, limit float64) bool { return value >= 0 && value <= limit }

// replaceAbove replaces a value that exceeds a limit, and reports whether it did.
func replaceAbove[T uint32 | uint64](value *T, limit, by T) bool {
	if *value <= limit {
		return false
	}
	*value = by
	return true
}

// previous returns the last report of the replica that stat describes, or the zero report.
func (r reports) previous(stat *metasrvpb.RegionStat) RegionReport {
	return r.get(metasrv.RegionID(stat.GetRegionId()), metasrv.ReplicaID(stat.GetReplicaId()))
}

// mayLog reports whether a log line about a wrong report is due, and records that it is written.
func (c *statsFilter) mayLog(now time.Time) bool {
	if now.Sub(c.loggedAt) < dropLogPeriod {
		return false
	}
	c.loggedAt = now
	return true
}

// persistentFault returns the latest wrong value of a node that keeps sending wrong reports, or "".
func (c *statsFilter) persistentFault(now time.Time) string {
	if c.drops < manyDrops || now.Sub(c.droppedAt) > dropMemory {
		return ""
	}
	return c.example
}
