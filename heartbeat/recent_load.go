package heartbeat

import (
	"cmp"
	"math"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// recentTimeConstant is the time in which the weight of a report falls to 1/e.
	recentTimeConstant = 2 * time.Minute
	// recentHorizon is the idle time after which the recent load of a replica is zero.
	recentHorizon = 3 * recentTimeConstant
	// loadTick is the unit of a loadTime, which wraps after 13 years.
	loadTick = 100 * time.Millisecond
)

// loadTime is a reading of nodeLoad.clock in four bytes, because there may be millions of replicas.
type loadTime uint32

func (l *nodeLoad) now() loadTime { return loadTime(l.clock / loadTick) }

func (t loadTime) sub(earlier loadTime) time.Duration { return time.Duration(t-earlier) * loadTick }

func decayAfter(d time.Duration) float64 { return math.Exp(-float64(d) / float64(recentTimeConstant)) }

// movingAverage is the exponentially weighted moving average of a replica's load. It decays when it
// is read or raised, so idle replicas cost no time.
type movingAverage struct {
	// reads and writes are capacity units per second, as of updatedAt.
	reads, writes float32
	// since is the beginning of the first report. updatedAt is 0 before that report.
	since, updatedAt loadTime
}

// at returns the rates at a time that is not before a.updatedAt.
func (a movingAverage) at(now loadTime) (reads, writes float64) {
	idle := now.sub(a.updatedAt)
	if a.reads+a.writes == 0 || idle > recentHorizon {
		return 0, 0
	}
	decay := decayAfter(idle)
	return float64(a.reads) * decay, float64(a.writes) * decay
}

// add adds rates that are already weighted.
func (a *movingAverage) add(now loadTime, reads, writes float64) {
	oldReads, oldWrites := a.at(now)
	a.reads, a.writes, a.updatedAt = float32(oldReads+reads), float32(oldWrites+writes), now
}

// recordRecentLoad adds the stats of req to the moving averages. ns.reports must have these stats.
// elapsed is the time since the previous report, or 0.
func (ns *nodeState) recordRecentLoad(req *metasrvpb.HeartbeatRequest, full bool, elapsed, period time.Duration) {
	began := ns.load.now()
	ns.load.clock += cmp.Or(elapsed, period)
	now, weight := ns.load.now(), (1-decayAfter(period))/period.Seconds()
	record := func(r *RegionReport) {
		if r.recent.updatedAt == 0 {
			r.recent.since, r.recent.updatedAt = began, now
		}
		if r.RCUs|r.WCUs|r.CCUs != 0 {
			reads := ns.load.computeWeight.readLoad(uint64(r.RCUs), uint64(r.CCUs))
			r.recent.add(now, weight*float64(reads), weight*float64(r.WCUs))
		}
	}
	if full {
		for i := range ns.reports {
			record(&ns.reports[i])
		}
	} else {
		for _, s := range req.GetRegionStats() {
			if i, ok := ns.reports.search(metasrv.RegionID(s.GetRegionId()), metasrv.ReplicaID(s.GetReplicaId())); ok {
				record(&ns.reports[i])
			}
		}
	}
	ns.reports.inheritRecentLoad(req.GetFills(), now)
}

// inheritRecentLoad gives the targets of a split or a merge equal shares of their sources' load.
func (r regionReports) inheritRecentLoad(fills []*metasrvpb.FillReport, now loadTime) {
	targets := map[uint64]float64{}
	for _, f := range fills {
		for _, s := range f.GetSources() {
			targets[s.GetRegionId()]++
		}
	}
	for _, f := range fills {
		target, ok := r.search(metasrv.RegionID(f.GetRegionId()), metasrv.ReplicaID(f.GetReplicaId()))
		if !ok {
			continue
		}
		sum := movingAverage{since: now, updatedAt: now}
		for _, s := range f.GetSources() {
			id := metasrv.RegionID(s.GetRegionId())
			if i, _ := r.search(id, 0); i < len(r) && r[i].Region == id {
				reads, writes := r[i].recent.at(now)
				sum.add(now, reads/targets[s.GetRegionId()], writes/targets[s.GetRegionId()])
				sum.since = min(sum.since, r[i].recent.since)
			}
		}
		r[target].recent = sum
	}
}

// RecentLoad is the load of a replica in the last minutes. It is for display.
type RecentLoad struct {
	// Reads and Writes are moving averages in capacity units per second. Reads include CPU time.
	Reads, Writes float64
	// Age is the time that the reports cover. They begin anew with each metasrv leader and role.
	Age time.Duration
}

// MissingWeight returns the weight that the time before the first report has in a moving average.
func (l RecentLoad) MissingWeight() float64 {
	if l.Age > recentHorizon {
		return 0
	}
	return decayAfter(l.Age)
}

// RecentLoad returns the load of one of the node's replicas, up to the node's last report.
func (s *NodeStatus) RecentLoad(r *RegionReport) RecentLoad {
	now := max(s.loadTime, r.recent.updatedAt) // r may be newer than s
	l := RecentLoad{Age: now.sub(r.recent.since)}
	if reads, writes := r.recent.at(now); reads+writes > 0 {
		covered := 1 - decayAfter(max(l.Age, time.Second))
		l.Reads, l.Writes = reads/covered, writes/covered
	}
	return l
}
