// Package hot ranks tables and regions by their load in the last minutes, for display. The
// scheduler decides by the load history instead.
package hot

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/load"
)

// candidateFactor is how many of the busiest replicas are examined for each ranked region. Summing
// the replicas of all regions would need a map with millions of entries.
const candidateFactor = 10

// Entry is the load of a table or a region, in capacity units per second.
type Entry struct {
	Table metasrv.TableID
	// Region is 0 for a table.
	Region metasrv.RegionID
	load.Load
}

// Ranking lists the tables and regions that have load, the busiest first.
type Ranking struct {
	Tables, Regions []Entry
	// Bytes is the reported size of all examined replicas.
	Bytes uint64
	// Total is the load of all tables. Only OfCluster sets it.
	Total load.Load
}

// Source computes rankings on the metasrv leader.
type Source struct {
	View    state.View
	Tracker *heartbeat.Tracker
	Now     time.Time
	// Value reduces a load to the number by which it is ranked.
	Value func(load.Load) float32
	// History, if set, has the load from before the first reports of a region leader.
	History *history.Store
}

// OfNode ranks the replicas on a datanode. The writes of followers count too.
func (s Source) OfNode(id metasrv.NodeID) (Ranking, error) {
	node, err := s.Tracker.Node(s.View, id, s.Now)
	if err != nil {
		return Ranking{}, err
	}
	var r Ranking
	tables := map[metasrv.TableID]load.Load{}
	routed := routedRegions{}
	for _, report := range s.Tracker.AppendRegions(nil, id) {
		r.Bytes += report.Size
		e := Entry{report.Region.Table(), report.Region, rateOf(recentLoad(&node, &report))}
		if e.Load != (load.Load{}) && routed.has(s.View, e.Region) {
			r.Regions, tables[e.Table] = append(r.Regions, e), sum(tables[e.Table], e.Load)
		}
	}
	r.Tables, r.Regions = s.topTables(tables, len(tables)), s.sorted(r.Regions)
	return r, nil
}

// OfTable ranks the regions of a table.
func (s Source) OfTable(name metasrv.TableName) (Ranking, error) {
	record, err := router.Find(s.View, name)
	if err != nil {
		return Ranking{}, err
	}
	nodes, err := s.Tracker.Nodes(s.View, s.Now)
	if err != nil {
		return Ranking{}, err
	}
	var r Ranking
	table := Entry{Table: metasrv.TableID(record.Table.GetId())}
	for _, region := range record.Route.GetRegions() {
		e, bytes := s.sumReplicas(nodes, region)
		r.Bytes, r.Regions, table.Load = r.Bytes+bytes, append(r.Regions, e), sum(table.Load, e.Load)
	}
	r.Tables, r.Regions = s.sorted([]Entry{table}), s.sorted(r.Regions)
	return r, nil
}

// OfCluster returns at least the count busiest tables and regions. It calls yield between steps.
func (s Source) OfCluster(count int, yield func()) (Ranking, error) {
	nodes, err := s.Tracker.Nodes(s.View, s.Now)
	if err != nil {
		return Ranking{}, err
	}
	var r Ranking
	tables, replicas := map[metasrv.TableID]load.Load{}, topEntries{source: s, limit: candidateFactor * count}
	r.Bytes = s.scan(nodes, yield, func(e Entry) {
		tables[e.Table] = sum(tables[e.Table], e.Load)
		replicas.add(e)
	})
	for _, l := range tables {
		r.Total = sum(r.Total, l)
	}
	candidates := replicas.result()
	slices.SortFunc(candidates, func(a, b Entry) int { return cmp.Compare(a.Region, b.Region) })
	var record router.Record
	for _, c := range slices.CompactFunc(candidates, func(a, b Entry) bool { return a.Region == b.Region }) {
		yield()
		if metasrv.TableID(record.Table.GetId()) != c.Table {
			record, _ = router.GetWithoutColumns(s.View, c.Table) // the table may be dropped
		}
		if region := router.FindRegion(record.Route, c.Region); region != nil {
			e, _ := s.sumReplicas(nodes, region)
			r.Regions = append(r.Regions, e)
		}
	}
	r.Tables, r.Regions = s.topTables(tables, replicas.limit), s.sorted(r.Regions)
	return r, nil
}

// scan calls visit for each region with a history, and for each replica of the other regions,
// unless they are idle. It returns the size of all replicas.
func (s Source) scan(nodes []heartbeat.NodeStatus, yield func(), visit func(Entry)) (bytes uint64) {
	var reports []heartbeat.RegionReport
	routed, busy := routedRegions{}, s.busyRegions()
	for n := range nodes {
		yield()
		reports = s.Tracker.AppendRegions(reports[:0], nodes[n].ID)
		for i := range reports {
			report := &reports[i]
			bytes += report.Size
			follows := report.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER || report.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
			measured, isBusy := busy[report.Region]
			measured.add(recentLoad(&nodes[n], report), !follows)
			switch {
			case !isBusy && measured.Load == (load.Load{}), hasSibling(reports, i) && !routed.has(s.View, report.Region):
			case isBusy:
				busy[report.Region] = measured
			default:
				visit(Entry{report.Region.Table(), report.Region, measured.Load})
			}
		}
	}
	for id, measured := range busy {
		if l := s.withHistory(id, measured); l != (load.Load{}) {
			visit(Entry{id.Table(), id, l})
		}
	}
	return bytes
}

// sumReplicas returns the reads of all replicas of a region, the writes of its leader, and the size
// of all replicas. nodes is sorted by id.
func (s Source) sumReplicas(nodes []heartbeat.NodeStatus, region *storagepb.RegionRecord) (e Entry, bytes uint64) {
	e.Region = metasrv.RegionID(region.GetRegionId())
	e.Table = e.Region.Table()
	var measured regionLoad
	for _, replica := range region.GetReplicas() {
		id := metasrv.NodeID(replica.GetNodeId())
		n, registered := sort.Find(len(nodes), func(i int) int { return cmp.Compare(id, nodes[i].ID) })
		report, reported := s.Tracker.Region(id, e.Region, metasrv.ReplicaID(replica.GetReplicaId()))
		if !registered || !reported {
			continue
		}
		measured.add(recentLoad(&nodes[n], &report), replica.GetReplicaId() == region.GetLeaderReplicaId())
		bytes += report.Size
	}
	e.Load = s.withHistory(e.Region, measured)
	return e, bytes
}

// routedRegions caches the regions of routes. During a split or a merge, nodes report both sources
// and targets with the same load, and only those in the route count.
type routedRegions map[metasrv.TableID]router.RegionIndex

func (c routedRegions) has(view state.View, id metasrv.RegionID) bool {
	index, cached := c[id.Table()]
	if !cached {
		index = router.Stored(view, id.Table()).Index()
		c[id.Table()] = index
	}
	_, routed := index.Position(id.Number())
	return routed
}

// hasSibling reports whether a node has another replica of the table of reports[i]. Otherwise it
// has no split in progress, which saves the lookup of a route for each of a million small tables.
func hasSibling(reports []heartbeat.RegionReport, i int) bool {
	table := reports[i].Region.Table()
	return i > 0 && reports[i-1].Region.Table() == table || i+1 < len(reports) && reports[i+1].Region.Table() == table
}

func sum(a, b load.Load) load.Load { return load.Load{Read: a.Read + b.Read, Write: a.Write + b.Write} }

func (s Source) topTables(tables map[metasrv.TableID]load.Load, limit int) []Entry {
	top := topEntries{source: s, limit: limit}
	for id, l := range tables {
		top.add(Entry{Table: id, Load: l})
	}
	return top.result()
}

func (s Source) compare(a, b Entry) int {
	return cmp.Or(cmp.Compare(s.Value(b.Load), s.Value(a.Load)), cmp.Compare(a.Table, b.Table), cmp.Compare(a.Region, b.Region))
}

// sorted removes the entries without load, and puts the busiest first.
func (s Source) sorted(entries []Entry) []Entry {
	entries = slices.DeleteFunc(entries, func(e Entry) bool { return s.Value(e.Load) == 0 })
	slices.SortFunc(entries, s.compare)
	return entries
}

// topEntries selects the busiest entries in bounded memory.
type topEntries struct {
	source  Source
	limit   int
	entries []Entry
	// threshold is the entry that a new one must beat.
	threshold Entry
}

func (t *topEntries) add(e Entry) {
	if t.source.compare(e, t.threshold) >= 0 {
		return
	}
	if t.entries = append(t.entries, e); len(t.entries) == 2*t.limit {
		t.entries = t.result()
		t.threshold = t.entries[t.limit-1]
	}
}

func (t *topEntries) result() []Entry {
	return t.source.sorted(t.entries)[:min(len(t.entries), t.limit)]
}
