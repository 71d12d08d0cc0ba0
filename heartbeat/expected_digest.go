package heartbeat

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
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
	// RecoveredEpoch is RegionRecord.recovered_epoch.
	RecoveredEpoch uint64
}

// expectedDigest is the replica digest that a node should report, computed from the replicated
// state. If the node's digest matches, the per-table comparison is skipped. This lets a new metasrv
// leader check a million replicas in one pass.
type expectedDigest struct {
	// usesLeases and storageGeneration are from the node's record.
	usesLeases        bool
	storageGeneration uint64
	// sum and count are the digest and the number of the node's replicas.
	sum   uint64
	count int
	// tables has the share of each table in sum, sorted by table.
	tables []tableDigest
	// inexactTables lists the tables that a digest can't verify.
	inexactTables []metasrv.TableID
}

type tableDigest struct {
	id                 metasrv.TableID
	sum, schemaVersion uint64
}

// add includes p in the expected digest. Tables must be added in id order.
func (e *expectedDigest) add(p *Placement, exact bool) {
	if n := len(e.tables); n == 0 || e.tables[n-1].id != p.Table {
		e.tables = append(e.tables, tableDigest{id: p.Table, schemaVersion: p.Report.SchemaVersion})
	}
	hash := p.Report.hash()
	e.tables[len(e.tables)-1].sum += hash
	e.sum += hash
	e.count++
	if n := len(e.inexactTables); !exact && (n == 0 || e.inexactTables[n-1] != p.Table) {
		e.inexactTables = append(e.inexactTables, p.Table)
	}
}

// digestWithout returns the expected digest, excluding the dirty tables.
func (e *expectedDigest) digestWithout(dirty map[metasrv.TableID]struct{}) uint64 {
	sum := e.sum
	for table := range dirty {
		if i, ok := slices.BinarySearchFunc(e.tables, table, func(t tableDigest, id metasrv.TableID) int { return cmp.Compare(t.id, id) }); ok {
			sum -= e.tables[i].sum
		}
	}
	return sum
}

// computeExpectedDigests computes the expected digest of each node that has replicas assigned in
// view.
func (d *Dispatcher) computeExpectedDigests(view state.View) (map[metasrv.NodeID]*expectedDigest, error) {
	records, err := d.records.all(view)
	if err != nil {
		return nil, err
	}
	all := make(map[metasrv.NodeID]*expectedDigest, len(records))
	err = d.rules.Placements(view, func(p Placement) {
		e := all[p.Node]
		if e == nil {
			e = &expectedDigest{}
			all[p.Node] = e
			if i, ok := slices.BinarySearchFunc(records, p.Node, func(r *storagepb.NodeRecord, id metasrv.NodeID) int {
				return cmp.Compare(r.GetPeer().GetId(), uint64(id))
			}); ok {
				e.usesLeases, e.storageGeneration = usesRegionLeases(records[i]), records[i].GetStorageGeneration()
			}
		}
		// Nodes without leases only receive DropRegion, so their other tables need no comparison.
		if e.usesLeases || !p.Exact {
			e.add(&p, p.Exact && p.StorageGeneration == e.storageGeneration)
		}
	})
	return all, err
}

// compareByDigest reports whether the digest of the node's reports equals the expected digest,
// ignoring dirty tables. On a match, it records all other tables as up to date. ns.mu is held.
func (ns *nodeState) compareByDigest(reporter Reporter, out *reconcileResult) bool {
	if ns.expected == nil || !reporter.KeepsLeases || len(ns.watermarks) > 0 {
		return false
	}
	got := ns.digest
	for table := range ns.dirty {
		for _, r := range ns.reports.forTable(table) {
			got -= r.hash()
		}
	}
	if got != ns.expected.digestWithout(ns.dirty) {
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
// no dirty tables, withheld leases or watermarks to compare. ns.mu is held.
func (ns *nodeState) matchesDigest(reporter Reporter, b heartbeatSummary) bool {
	return b.digestOnly && reporter.KeepsLeases && ns.compareAll && ns.expected != nil && len(ns.reports) == 0 &&
		len(ns.dirty) == 0 && len(ns.withheld) == 0 && len(ns.watermarks) == 0 && ns.expected.sum == b.nodeDigest
}

// fullReportRate limits the full reports that the metasrv leader requests, in replicas per second.
// The rate falls in proportion while heartbeats are slowed down.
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
