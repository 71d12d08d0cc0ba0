package reconcile

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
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
	Report reports.RegionReport
	// StorageGeneration identifies the data folder in which the replica was created. The replica
	// counts as lost while the node runs on a different folder.
	StorageGeneration uint64
	// OutOfSync is true if the replica is not in the committed in-sync set.
	OutOfSync bool
	// RecoveredEpoch is RegionRecord.recovered_epoch.
	RecoveredEpoch uint64
}

// ExpectedDigest is the replica digest that a node should report, computed from the replicated
// state. If the node's digest matches, the per-table comparison is skipped. This lets a new metasrv
// leader check a million replicas in one pass.
type ExpectedDigest struct {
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
func (e *ExpectedDigest) add(p *Placement, exact bool) {
	if n := len(e.tables); n == 0 || e.tables[n-1].id != p.Table {
		e.tables = append(e.tables, tableDigest{id: p.Table, schemaVersion: p.Report.SchemaVersion})
	}
	hash := reports.Hash(p.Report)
	e.tables[len(e.tables)-1].sum += hash
	e.sum += hash
	e.count++
	if n := len(e.inexactTables); !exact && (n == 0 || e.inexactTables[n-1] != p.Table) {
		e.inexactTables = append(e.inexactTables, p.Table)
	}
}

// digestWithout returns the expected digest, excluding the dirty tables.
func (e *ExpectedDigest) digestWithout(dirty map[metasrv.TableID]struct{}) uint64 {
	sum := e.sum
	for table := range dirty {
		if i, ok := slices.BinarySearchFunc(e.tables, table, func(t tableDigest, id metasrv.TableID) int { return cmp.Compare(t.id, id) }); ok {
			sum -= e.tables[i].sum
		}
	}
	return sum
}

// ComputeExpectedDigests computes the expected digest of each node that has replicas assigned in
// view.
func ComputeExpectedDigests(rules Rules, cache *registry.RecordCache, view state.View) (map[metasrv.NodeID]*ExpectedDigest, error) {
	records, err := cache.All(view)
	if err != nil {
		return nil, err
	}
	all := make(map[metasrv.NodeID]*ExpectedDigest, len(records))
	err = rules.Placements(view, func(p Placement) {
		e := all[p.Node]
		if e == nil {
			e = &ExpectedDigest{}
			all[p.Node] = e
			if i, ok := slices.BinarySearchFunc(records, p.Node, func(r *storagepb.NodeRecord, id metasrv.NodeID) int {
				return cmp.Compare(r.GetPeer().GetId(), uint64(id))
			}); ok {
				e.usesLeases, e.storageGeneration = registry.UsesRegionLeases(records[i]), records[i].GetStorageGeneration()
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
// ignoring dirty tables. On a match, it records all other tables as up to date.
func (c *Node) compareByDigest(reporter Reporter, out *Result) bool {
	if c.expected == nil || !reporter.KeepsLeases || len(c.watermarks) > 0 {
		return false
	}
	got := c.reported.Digest
	for table := range c.dirty {
		for _, r := range c.reported.Replicas.ForTable(table) {
			got -= reports.Hash(r)
		}
	}
	if got != c.expected.digestWithout(c.dirty) {
		return false
	}
	for i := range c.reported.Replicas {
		if _, dirty := c.dirty[c.reported.Replicas[i].Region.Table()]; !dirty && c.reported.Replicas[i].Leads() {
			c.reported.Replicas.MarkMatched(i)
		}
	}
	for table := range c.differences {
		if _, dirty := c.dirty[table]; !dirty {
			delete(c.differences, table)
			out.Changed = true
		}
	}
	return true
}

// CheckDigest records and reports whether a heartbeat has only a digest, which matches the expected
// digest, with no dirty tables, withheld leases or watermarks to compare.
func (c *Node) CheckDigest(reporter Reporter, digestOnly bool, sum uint64) bool {
	c.digestOnly = digestOnly && reporter.KeepsLeases && c.compareAll && c.expected != nil && len(c.reported.Replicas) == 0 &&
		len(c.dirty) == 0 && c.leases.WithheldCount() == 0 && len(c.watermarks) == 0 && c.expected.sum == sum
	if c.digestOnly {
		c.resetAbsenceTimers() // the digest says that the node has all its replicas
	}
	return c.digestOnly
}

// ExpectedReplicas returns the number of replicas in the digest that CheckDigest has accepted.
func (c *Node) ExpectedReplicas() int { return c.expected.count }
