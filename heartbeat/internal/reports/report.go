package reports

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/digest"
	"github.com/metasrv/metasrv/heartbeat/succession"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// RegionReport is a node's latest report about one replica. It omits the table name and attrs to
// stay small, because the metasrv leader may hold a million reports.
type RegionReport struct {
	Region      metasrv.RegionID
	Replica     metasrv.ReplicaID
	LeaderEpoch uint64
	ConfVersion uint64
	// SchemaVersion is the TableSchema.version that the replica has stored.
	SchemaVersion uint64
	// LogEpoch and LogSequence are the position of the last entry in the replica's log, or 0 if not
	// reported.
	LogEpoch, LogSequence uint64
	// Size is the approximate size in bytes. Rows is the approximate number of rows.
	Size, Rows uint64
	// RCUs, WCUs and CCUs count capacity units in the node's last report interval. Their maximum is
	// 2^32-1.
	RCUs, WCUs, CCUs uint32
	Role             metasrvpb.ReplicaRole
	// Queries is the number of queries in progress. Its maximum is 2^16-1.
	Queries uint16
	// Peers is a checksum of the region's other replicas, as reported by its leader. It is the sum
	// of their PeerHash values.
	Peers uint16
	// Demoted is true if the replica led its region and has been told to stop.
	Demoted bool
	// matchedState is true if this leader's report has matched the replicated state at least once
	// in its current epoch. It resets when the node restarts or the metasrv leader changes.
	matchedState bool
	// served accumulates the capacity units that the replica has served since the last
	// TakeRegionUnits call.
	served Units
	recent movingAverage
}

// Stat converts r to a RegionStat message.
func (r RegionReport) Stat() *metasrvpb.RegionStat {
	stat := &metasrvpb.RegionStat{}
	r.SetStat(stat)
	return stat
}

// SetStat is like Stat, but fills an existing message. It always overwrites the same fields, so
// stat can be reused.
func (r RegionReport) SetStat(stat *metasrvpb.RegionStat) {
	stat.RegionId = uint64(r.Region)
	stat.Rcus = uint64(r.RCUs)
	stat.Wcus = uint64(r.WCUs)
	stat.Ccus = uint64(r.CCUs)
	stat.Queries = uint32(r.Queries)
	stat.ApproximateSize = r.Size
	stat.ApproximateRows = r.Rows
	stat.ReplicaId = uint64(r.Replica)
	stat.Role = r.Role
	stat.LeaderEpoch = r.LeaderEpoch
	stat.ConfVersion = r.ConfVersion
	stat.SchemaVersion = r.SchemaVersion
	stat.Demoted = r.Demoted
}

// Leads reports whether the node considers the replica the region leader.
func (r RegionReport) Leads() bool {
	return r.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER && !r.Demoted
}

// Hash returns the replica's hash, which is its contribution to the node's digest.
func Hash(r RegionReport) uint64 {
	return digest.Replica{
		RegionID: uint64(r.Region), ReplicaID: uint64(r.Replica), LeaderEpoch: r.LeaderEpoch, ConfVersion: r.ConfVersion,
		Role: r.Role, Demoted: r.Demoted,
	}.Sum()
}

// sameLeaseFields reports whether two reports have the same epoch, configuration and role.
func (r RegionReport) sameLeaseFields(o RegionReport) bool {
	return r.LeaderEpoch == o.LeaderEpoch && r.ConfVersion == o.ConfVersion && r.Role == o.Role && r.Demoted == o.Demoted
}

func (r RegionReport) compare(o RegionReport) int {
	return cmp.Or(cmp.Compare(r.Region, o.Region), cmp.Compare(r.Replica, o.Replica))
}

// FromStat converts a RegionStat message to a report.
func FromStat(s *metasrvpb.RegionStat) RegionReport {
	return RegionReport{
		Region:      metasrv.RegionID(s.GetRegionId()),
		Replica:     metasrv.ReplicaID(s.GetReplicaId()),
		LeaderEpoch: s.GetLeaderEpoch(),
		ConfVersion: s.GetConfVersion(),
		LogEpoch:    s.GetLogEpoch(),
		LogSequence: s.GetLogSequence(),
		Size:        s.GetApproximateSize(),
		Rows:        s.GetApproximateRows(),
		RCUs:        uint32(min(s.GetRcus(), math.MaxUint32)),
		WCUs:        uint32(min(s.GetWcus(), math.MaxUint32)),
		CCUs:        uint32(min(s.GetCcus(), math.MaxUint32)),
		Role:        s.GetRole(),
		Queries:     uint16(min(s.GetQueries(), math.MaxUint16)),
		Demoted:     s.GetDemoted(),
		Peers:       peersChecksum(s),

		SchemaVersion: s.GetSchemaVersion(),
	}
}

// List has the latest reports of one node, sorted by region and replica.
type List []RegionReport

// reportDelta accumulates the changes that one heartbeat makes to a node's replica reports.
type reportDelta struct {
	// computeWeight converts the node's compute units to read units.
	computeWeight computeWeight
	// digest is the amount to add to the node's replica digest.
	digest uint64
	// tables lists the tables in which a replica was added, was removed, or changed its role, epoch
	// or conf version. It may contain duplicates.
	tables []metasrv.TableID
}

func (d *reportDelta) recordAdd(r RegionReport) {
	d.digest += Hash(r)
	d.markTableChanged(r.Region)
}

func (d *reportDelta) recordRemove(r RegionReport) {
	d.digest -= Hash(r)
	d.markTableChanged(r.Region)
}

// recordUpdate records the update of an existing replica's report. It returns the new report, with
// the served, recent and matchedState fields carried over.
func (d *reportDelta) recordUpdate(prev, now RegionReport) RegionReport {
	if !prev.sameLeaseFields(now) || prev.SchemaVersion != now.SchemaVersion {
		d.recordRemove(prev)
		d.recordAdd(now)
	}
	reads := d.computeWeight.readLoad(uint64(now.RCUs), uint64(now.CCUs))
	now.served = prev.served.plus(Units{RCUs: uint32(reads), WCUs: now.WCUs})
	// Reads move with the leadership, so a new role restarts the average. A learner keeps its
	// average, which it may have inherited in a split.
	if prev.Role == now.Role || prev.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER {
		now.recent = prev.recent
	}
	now.matchedState = prev.matchedState && prev.Leads() && now.Leads() && prev.LeaderEpoch == now.LeaderEpoch
	return now
}

func (d *reportDelta) markTableChanged(region metasrv.RegionID) {
	table := region.Table()
	if n := len(d.tables); n == 0 || d.tables[n-1] != table {
		d.tables = append(d.tables, table)
	}
}

// reportsPool holds scratch slices for sorting full reports.
var reportsPool = sync.Pool{New: func() any { return new(List) }}

// applyFull replaces the contents of r with stats, the node's complete replica list. It reuses r's
// memory, because many heartbeats with a thousand replicas each may arrive per second.
func (r List) applyFull(stats []*metasrvpb.RegionStat, w computeWeight) (List, reportDelta) {
	list := reportsPool.Get().(*List)
	defer reportsPool.Put(list)
	next := (*list)[:0]
	for _, s := range stats {
		next = append(next, FromStat(s))
	}
	next = next.sorted()
	*list = next
	d := reportDelta{computeWeight: w}
	i := 0
	for j := range next {
		for i < len(r) && r[i].compare(next[j]) < 0 {
			d.recordRemove(r[i])
			i++
		}
		if i < len(r) && r[i].compare(next[j]) == 0 {
			next[j] = d.recordUpdate(r[i], next[j])
			i++
			continue
		}
		d.recordAdd(next[j])
	}
	for ; i < len(r); i++ {
		d.recordRemove(r[i])
	}
	if cap(r) > 64 && cap(r) > 4*len(next) {
		r = make(List, 0, len(next))
	}
	return append(r[:0], next...), d
}

// applyIncremental applies an incremental report: stats holds new and changed replicas, and removed
// holds deleted ones.
func (r List) applyIncremental(stats []*metasrvpb.RegionStat, removed []*metasrvpb.ReplicaRef, w computeWeight) (List, reportDelta) {
	d := reportDelta{computeWeight: w}
	known := len(r)
	for _, s := range stats {
		report := FromStat(s)
		if i, ok := r[:known].Search(report.Region, report.Replica); ok {
			r[i] = d.recordUpdate(r[i], report)
			continue
		}
		r = append(r, report)
	}
	if len(r) > known {
		r = r.mergeAppended(known, &d)
	}
	for _, ref := range removed {
		if i, ok := r.Search(metasrv.RegionID(ref.GetRegionId()), metasrv.ReplicaID(ref.GetReplicaId())); ok {
			d.recordRemove(r[i])
			r = slices.Delete(r, i, i+1)
		}
	}
	return r, d
}

// mergeAppended merges the appended reports r[known:] into the sorted prefix, and adds them to d.
func (r List) mergeAppended(known int, d *reportDelta) List {
	fresh := r[known:].sorted()
	for _, report := range fresh {
		d.recordAdd(report)
	}
	return r[:known+len(fresh)].sorted()
}

// sorted sorts r in place and removes duplicates, keeping the first report of each replica.
func (r List) sorted() List {
	if !slices.IsSortedFunc(r, RegionReport.compare) {
		slices.SortStableFunc(r, RegionReport.compare)
	}
	return slices.CompactFunc(r, func(a, b RegionReport) bool { return a.compare(b) == 0 })
}

// ForTable returns the reports of one table.
func (r List) ForTable(id metasrv.TableID) List {
	from, _ := r.Search(metasrv.NewRegionID(id, 0), 0)
	to, _ := r.Search(metasrv.NewRegionID(id+1, 0), 0)
	return r[from:max(from, to)] // id+1 may overflow
}

// Search returns the position at which a replica's report is or belongs, and whether it is there.
func (r List) Search(region metasrv.RegionID, replica metasrv.ReplicaID) (int, bool) {
	// slices.BinarySearchFunc would copy two reports in each step.
	i := sort.Search(len(r), func(i int) bool { return r[i].Region > region || r[i].Region == region && r[i].Replica >= replica })
	return i, i < len(r) && r[i].Region == region && r[i].Replica == replica
}

// ForRegion returns the reports of one region.
func (r List) ForRegion(id metasrv.RegionID) List {
	from, _ := r.Search(id, 0)
	to, _ := r.Search(id+1, 0)
	return r[from:to]
}

// find returns the index of the given replica's report, or -1. It falls back to replica id 0,
// because GreptimeDB-protocol nodes don't report replica ids.
func (r List) find(region metasrv.RegionID, replica metasrv.ReplicaID) int {
	for _, id := range []metasrv.ReplicaID{replica, 0} {
		if i, ok := r.Search(region, id); ok {
			return i
		}
	}
	return -1
}

// Get returns the report of a replica, or the zero report.
func (r List) Get(region metasrv.RegionID, replica metasrv.ReplicaID) RegionReport {
	if i := r.find(region, replica); i >= 0 {
		return r[i]
	}
	return RegionReport{}
}

// PeerHash returns the non-zero 16-bit hash of a replica id. RegionReport.Peers stores the sum of
// these hashes, because a list of ids would take too much memory.
func PeerHash(replica metasrv.ReplicaID) uint16 {
	const golden = 0x9e3779b97f4a7c15
	h := uint64(replica) * golden
	return uint16((h^h>>32)*golden>>48) | 1
}

func peersChecksum(s *metasrvpb.RegionStat) (sum uint16) {
	for _, peer := range s.GetReplicaStates() {
		sum += PeerHash(metasrv.ReplicaID(peer.GetReplicaId()))
	}
	return sum
}

// Log returns the position of the last entry in the replica's log.
func (r RegionReport) Log() succession.LogPosition {
	return succession.LogPosition{Epoch: r.LogEpoch, Sequence: r.LogSequence}
}

// NewestSchema returns the highest schema version in r.
func (r List) NewestSchema() (version uint64) {
	for i := range r {
		version = max(version, r[i].SchemaVersion)
	}
	return version
}

// Sorted sorts reports in place, and returns them.
func Sorted(reports List) List {
	slices.SortFunc(reports, func(a, b RegionReport) int {
		return cmp.Or(cmp.Compare(a.Region, b.Region), cmp.Compare(a.Replica, b.Replica))
	})
	return reports
}

// MarkMatched records that the leader r[i] has matched the replicated state in its epoch.
func (r List) MarkMatched(i int) { r[i].matchedState = true }

// HasMatched reports whether the leader r[i] has matched the replicated state in its epoch.
func (r List) HasMatched(i int) bool { return r[i].matchedState }
