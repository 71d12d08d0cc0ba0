package heartbeat

import (
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Placement is a replica that the state places on a node.
type Placement struct {
	Table metasrv.TableID
	Node  metasrv.NodeID
	// Exact is true if a report of the replica with this Sum agrees with the state in every way. If
	// it is false, the table must be compared individually. Sum is defined by package digest.
	Exact  bool
	Report RegionReport
	// StorageGeneration is the storage generation on which the replica was created. The replica is
	// lost while the node has another one.
	StorageGeneration uint64
	// OutOfSync is true if the replica is not in the committed in-sync set.
	OutOfSync bool
}

// expectation is the report that the state expects from a node, as a digest. If the node's digest
// is the same, its tables needn't be compared one by one. So a new metasrv leader can check a
// million replicas in one pass over the state.
type expectation struct {
	base *baseView
	// sum is the digest over all replicas except those in inexact tables. count is the number of
	// these replicas.
	sum     uint64
	count   int
	tables  []metasrv.TableID // ascending
	inexact []metasrv.TableID // ascending
	// table is the table that is being added. The next three fields are its digest, its number of
	// replicas, and whether it is inexact.
	table        metasrv.TableID
	tableSum     uint64
	tableCount   int
	tableInexact bool
}

// baseView is the state from which expectations were computed. It is released after a while,
// because it keeps old values in memory.
type baseView struct {
	mu    sync.Mutex
	view  state.View
	until time.Time
}

func (b *baseView) get() state.View {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.view
}

// expire releases the state if it is old enough, and reports whether it is released.
func (b *baseView) expire(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.After(b.until) {
		b.view = nil
	}
	return b.view == nil
}

// add adds a replica. The replicas of one table must be added one after the other.
func (e *expectation) add(p Placement, exact bool) {
	if p.Table != e.table {
		e.finishTable()
		e.table = p.Table
		e.tables = append(e.tables, p.Table)
	}
	e.tableSum += p.Report.sum()
	e.tableCount++
	e.tableInexact = e.tableInexact || !exact
}

// finishTable finishes the table that is being added.
func (e *expectation) finishTable() {
	switch {
	case e.tableInexact:
		e.inexact = append(e.inexact, e.table)
	default:
		e.sum += e.tableSum
		e.count += e.tableCount
	}
	e.table, e.tableSum, e.tableCount, e.tableInexact = 0, 0, 0, false
}

// digestWithout returns the expected digest without some tables, which may have changed since. It
// returns false if the state from which it was computed is released.
func (e *expectation) digestWithout(rules Rules, node metasrv.NodeID, dirty map[metasrv.TableID]struct{}) (uint64, bool) {
	sum := e.sum
	for table := range dirty {
		if _, inexact := slices.BinarySearch(e.inexact, table); inexact {
			continue
		}
		view := e.base.get()
		if view == nil {
			return 0, false
		}
		err := rules.PlacementsOf(view, table, func(p Placement) {
			if p.Node == node {
				sum -= p.Report.sum()
			}
		})
		if err != nil {
			return 0, false
		}
	}
	return sum, true
}

// expectations returns the expectation for each node on which the state places replicas.
func (d *Dispatcher) expectations(rules Rules, view state.View) (map[metasrv.NodeID]*expectation, *baseView, error) {
	records, err := d.records.all(view)
	if err != nil {
		return nil, nil, err
	}
	// Nodes without leases get only DropRegion, and their digests aren't compared.
	generations := make(map[metasrv.NodeID]uint64, len(records))
	for _, r := range records {
		if keepsLeases(r) {
			generations[metasrv.NodeID(r.GetPeer().GetId())] = r.GetStorageGeneration()
		}
	}
	b := &baseView{view: view, until: time.Now().Add(d.cfg.initial.Grace)}
	all := make(map[metasrv.NodeID]*expectation, len(records))
	err = rules.Placements(view, func(p Placement) {
		e := all[p.Node]
		if e == nil {
			e = &expectation{base: b}
			all[p.Node] = e
		}
		generation, keeps := generations[p.Node]
		if !keeps && p.Exact {
			return // nodes without leases aren't told what they should have
		}
		e.add(p, p.Exact && keeps && p.StorageGeneration == generation)
	})
	for _, e := range all {
		e.finishTable()
	}
	return all, b, err
}

// matchExpectation compares the node's whole report with the expectation, except for the dirty
// tables. It reports whether they agree. ns.mu is held.
func (ns *nodeState) matchExpectation(rules Rules, by Reporter, out *decision) bool {
	if ns.expected == nil || !by.KeepsLeases || len(ns.watermarks) > 0 {
		return false
	}
	want, known := ns.expected.digestWithout(rules, by.Node, ns.dirty)
	got := ns.digest
	for table := range ns.dirty {
		for _, r := range ns.reports.table(table) {
			got -= r.sum()
		}
	}
	if !known || got != want {
		return false
	}
	for i := range ns.reports {
		if _, dirty := ns.dirty[ns.reports[i].Region.Table()]; !dirty && ns.reports[i].Leads() {
			ns.reports[i].agreed = true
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

// matchesDigest reports whether a node that has sent only its digest has exactly the replicas that
// the state expects. ns.mu is held.
func (ns *nodeState) matchesDigest(by Reporter, b beat) bool {
	return b.digestOnly && by.KeepsLeases && ns.compareAll && ns.expected != nil && len(ns.reports) == 0 &&
		len(ns.dirty) == 0 && len(ns.withheld) == 0 && ns.expected.sum == b.nodeDigest
}

// fullReportRate limits the full reports that the metasrv leader requests, in replicas per second.
const fullReportRate = 250_000

// fullReportLimiter limits the rate at which nodes are asked for full reports.
type fullReportLimiter struct {
	mu   sync.Mutex
	next time.Time // the earliest time for the next request
}

// allow reports whether a node with this number of replicas may be asked for a full report now.
// Full reports of all nodes at once would keep a new metasrv leader from responding.
func (l *fullReportLimiter) allow(now time.Time, replicas int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Before(l.next) {
		return false
	}
	l.next = now.Add(time.Duration(replicas) * time.Second / fullReportRate)
	return true
}
