package reports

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
	// loadTick is the unit of a LoadTime, which wraps after 13 years.
	loadTick = 100 * time.Millisecond
)

// LoadTime is a reading of Load.clock in four bytes, because there may be millions of replicas.
type LoadTime uint32

// Now returns the end of the last report, on the clock of the moving averages.
func (l *Load) Now() LoadTime { return LoadTime(l.clock / loadTick) }

func (t LoadTime) sub(earlier LoadTime) time.Duration { return time.Duration(t-earlier) * loadTick }

func decayAfter(d time.Duration) float64 { return math.Exp(-float64(d) / float64(recentTimeConstant)) }

// movingAverage is the exponentially weighted moving average of a replica's load. It decays when it
// is read or raised, so idle replicas cost no time.
type movingAverage struct {
	// reads and writes are capacity units per second, as of updatedAt.
	reads, writes float32
	// since is the beginning of the first report. updatedAt is 0 before that report.
	since, updatedAt LoadTime
}

// at returns the rates at a time that is not before a.updatedAt.
func (a movingAverage) at(now LoadTime) (reads, writes float64) {
	idle := now.sub(a.updatedAt)
	if a.reads+a.writes == 0 || idle > recentHorizon {
		return 0, 0
	}
	decay := decayAfter(idle)
	return float64(a.reads) * decay, float64(a.writes) * decay
}

// add adds rates that are already weighted.
func (a *movingAverage) add(now LoadTime, reads, writes float64) {
	oldReads, oldWrites := a.at(now)
	a.reads, a.writes, a.updatedAt = float32(oldReads+reads), float32(oldWrites+writes), now
}

// recordRecentLoad adds the stats of req to the moving averages. n.Replicas must have these stats.
// elapsed is the time since the previous report, or 0.
func (n *Node) recordRecentLoad(req *metasrvpb.HeartbeatRequest, full bool, elapsed, period time.Duration) {
	began := n.Load.Now()
	n.Load.clock += cmp.Or(elapsed, period)
	now, weight := n.Load.Now(), (1-decayAfter(period))/period.Seconds()
	record := func(r *RegionReport) {
		if r.recent.updatedAt == 0 {
			r.recent.since, r.recent.updatedAt = began, now
		}
		if r.RCUs|r.WCUs|r.CCUs != 0 {
			reads := n.Load.computeWeight.readLoad(uint64(r.RCUs), uint64(r.CCUs))
			r.recent.add(now, weight*float64(reads), weight*float64(r.WCUs))
		}
	}
	if full {
		for i := range n.Replicas {
			record(&n.Replicas[i])
		}
	} else {
		for _, s := range req.GetRegionStats() {
			if i, ok := n.Replicas.Search(metasrv.RegionID(s.GetRegionId()), metasrv.ReplicaID(s.GetReplicaId())); ok {
				record(&n.Replicas[i])
			}
		}
	}
	n.Replicas.inheritRecentLoad(req.GetFills(), now)
}

// inheritRecentLoad gives the targets of a split or a merge equal shares of their sources' load.
func (r List) inheritRecentLoad(fills []*metasrvpb.FillReport, now LoadTime) {
	targets := map[uint64]float64{}
	for _, f := range fills {
		for _, s := range f.GetSources() {
			targets[s.GetRegionId()]++
		}
	}
	for _, f := range fills {
		target, ok := r.Search(metasrv.RegionID(f.GetRegionId()), metasrv.ReplicaID(f.GetReplicaId()))
		if !ok {
			continue
		}
		sum := movingAverage{since: now, updatedAt: now}
		for _, s := range f.GetSources() {
			id := metasrv.RegionID(s.GetRegionId())
			if i, _ := r.Search(id, 0); i < len(r) && r[i].Region == id {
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

// RecentLoadAt returns the load of a replica, up to the given reading of its node's clock.
func RecentLoadAt(r *RegionReport, now LoadTime) RecentLoad {
	now = max(now, r.recent.updatedAt) // r may be newer
	l := RecentLoad{Age: now.sub(r.recent.since)}
	if reads, writes := r.recent.at(now); reads+writes > 0 {
		covered := 1 - decayAfter(max(l.Age, time.Second))
		l.Reads, l.Writes = reads/covered, writes/covered
	}
	return l
}
