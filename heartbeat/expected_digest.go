package heartbeat

import (
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Placement is the assignment of a replica to a node in the replicated state.
type Placement struct {
	Table metasrv.TableID
	Node  metasrv.NodeID
	// Exact is true if a digest match is enough to verify the replica. If false, the replica's
	// table needs a detailed comparison.
	Exact  bool
	Report RegionReport
	// StorageGeneration identifies the data folder in which the replica was created. The replica
	// counts as lost while the node runs on a different folder.
	StorageGeneration uint64
	// OutOfSync is true if the replica is not in the committed in-sync set.
	OutOfSync bool
}

// expectedDigest is the replica digest that a node should report, computed from the replicated
// state. If the node's digest matches, the per-table comparison is skipped. This lets a new metasrv
// leader check a million replicas in one pass.
type expectedDigest struct {
	base *expiringView
	// sum and count are the digest and the number of the node's replicas, excluding the tables
	// listed in inexactTables.
	sum           uint64
	count         int
	tables        []metasrv.TableID // ascending
	inexactTables []metasrv.TableID // ascending
	// table is the table whose replicas are currently being added. tableSum, tableCount and
	// tableInexact are its running totals.
	table        metasrv.TableID
	tableSum     uint64
	tableCount   int
	tableInexact bool
}

// expiringView holds the state view from which expected digests were computed. The view is released
// after a deadline, because it pins old values in memory.
type expiringView struct {
	mu        sync.Mutex
	view      state.View
	expiresAt time.Time
}

func (b *expiringView) get() state.View {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.view
}

// expire releases the view if its deadline has passed, and reports whether the view is released.
func (b *expiringView) expire(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.After(b.expiresAt) {
		b.view = nil
	}
	return b.view == nil
}

// add includes p in the expected digest. All replicas of a table must be added consecutively.
func (e *expectedDigest) add(p Placement, exact bool) {
	if p.Table != e.table {
		e.finishTable()
		e.table = p.Table
		e.tables = append(e.tables, p.Table)
	}
	e.tableSum += p.Report.hash()
	e.tableCount++
	e.tableInexact = e.tableInexact || !exact
}

// finishTable adds the current table's totals to the expected digest, and resets them. A table that
// a digest can't verify goes into inexactTables instead.
func (e *expectedDigest) finishTable() {
	switch {
	case e.tableInexact:
		e.inexactTables = append(e.inexactTables, e.table)
	default:
		e.sum += e.tableSum
		e.count += e.tableCount
	}
	e.table, e.tableSum, e.tableCount, e.tableInexact = 0, 0, 0, false
}

// digestWithout returns the expected digest, excluding the dirty tables. It returns false if the
// base view was released or can't be read.
func (e *expectedDigest) digestWithout(rules Rules, node metasrv.NodeID, dirty map[metasrv.TableID]struct{}) (uint64, bool) {
	sum := e.sum
	for table := range dirty {
		if _, inexact := slices.BinarySearch(e.inexactTables, table); inexact {
			continue
		}
		view := e.base.get()
		if view == nil {
			return 0, false
		}
		err := rules.PlacementsOf(view, table, func(p Placement) {
			if p.Node == node {
				sum -= p.Report.hash()
			}
		})
		if err != nil {
			return 0, false
		}
	}
	return sum, true
}

// computeExpectedDigests computes the expected digest of each node that has replicas assigned in
// view.
func (d *Dispatcher) computeExpectedDigests(rules Rules, view state.View) (map[metasrv.NodeID]*expectedDigest, *expiringView, error) {
	records, err := d.records.all(view)
	if err != nil {
		return nil, nil, err
	}
	// Skip nodes that don't use leases: their digests aren't compared, and they only receive
	// DropRegion.
	generations := make(map[metasrv.NodeID]uint64, len(records))
	for _, r := range records {
		if usesRegionLeases(r) {
			generations[metasrv.NodeID(r.GetPeer().GetId())] = r.GetStorageGeneration()
		}
	}
	b := &expiringView{view: view, expiresAt: time.Now().Add(d.cfg.initial.Grace)}
	all := make(map[metasrv.NodeID]*expectedDigest, len(records))
	err = rules.Placements(view, func(p Placement) {
		e := all[p.Node]
		if e == nil {
			e = &expectedDigest{base: b}
			all[p.Node] = e
		}
		generation, keeps := generations[p.Node]
		if !keeps && p.Exact {
			return // nodes without leases get no instructions to open replicas
		}
		e.add(p, p.Exact && keeps && p.StorageGeneration == generation)
	})
	for _, e := range all {
		e.finishTable()
	}
	return all, b, err
}

// compareByDigest reports whether the digest of the node's reports equals the expected digest,
// ignoring dirty tables. On a match, it records all other tables as up to date. ns.mu is held.
func (ns *nodeState) compareByDigest(rules Rules, reporter Reporter, out *reconcileResult) bool {
	if ns.expected == nil || !reporter.KeepsLeases || len(ns.watermarks) > 0 {
		return false
	}
	want, known := ns.expected.digestWithout(rules, reporter.Node, ns.dirty)
	got := ns.digest
	for table := range ns.dirty {
		for _, r := range ns.reports.forTable(table) {
			got -= r.hash()
		}
	}
	if !known || got != want {
		return false
	}
	for i := range ns.reports {
		if _, dirty := ns.dirty[ns.reports[i].Region.Table()]; !dirty && ns.reports[i].Leads() {
			ns.reports[i].matchedState = true
		}
	}
	for table := range ns.differences {
		if _, dirty := ns.dirty[table]; !dirty {
			delete(ns.differences, table)
			out.changed = true
		}
	}
	return true
}

// matchesDigest reports whether b is a digest-only heartbeat that matches the expected digest, with
// no dirty tables or withheld leases. ns.mu is held.
func (ns *nodeState) matchesDigest(reporter Reporter, b heartbeatSummary) bool {
	return b.digestOnly && reporter.KeepsLeases && ns.compareAll && ns.expected != nil && len(ns.reports) == 0 &&
		len(ns.dirty) == 0 && len(ns.withheld) == 0 && ns.expected.sum == b.nodeDigest
}

// fullReportRate limits the full reports that the metasrv leader requests, in replicas per second.
const fullReportRate = 250_000

// fullReportLimiter limits the rate at which nodes are asked for full reports.
type fullReportLimiter struct {
	mu   sync.Mutex
	next time.Time // the earliest time for the next request
}

// allow reports whether a node with the given number of replicas may be asked for a full report
// now. The limit keeps simultaneous full reports from overloading a new metasrv leader.
func (l *fullReportLimiter) allow(now time.Time, replicas int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Before(l.next) {
		return false
	}
	l.next = now.Add(time.Duration(replicas) * time.Second / fullReportRate)
	return true
}
