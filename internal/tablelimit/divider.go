// Package tablelimit divides the throughput limits of tables among their datanodes, on the metasrv
// leader. It stores nothing, and enforces nothing: see client.TableLimiter.
//
// Shares are max-min fair. So a hot region can't starve the other regions of its table, and clients
// gain nothing by retrying more often. Each node gets its share with its own heartbeat, so the
// shares can exceed the limit for one interval after the demand has moved.
package tablelimit

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// warmUpIntervals is how long a new metasrv leader collects demand before it replaces shares.
	// Otherwise the first node to report would get the whole limit.
	warmUpIntervals = 2
	// demandIntervals is how long the demand of a silent node counts.
	demandIntervals = 3
)

// Divider holds the limited tables and their demand for one term. It is safe for concurrent use.
type Divider struct {
	hasFaultyDisk func(metasrv.NodeID) bool

	mu sync.Mutex
	// loaded is true once tables is complete.
	loaded bool
	tables map[metasrv.TableID]*table
	// byNode has the limited tables of which a node has replicas.
	byNode map[metasrv.NodeID]map[metasrv.TableID]*table
	// unable has the nodes of byNode whose last heartbeat had no DemandReport.
	unable      map[metasrv.NodeID]bool
	firstReport time.Time
}

type table struct {
	id   metasrv.TableID
	name metasrv.TableName
	// nodes is sorted.
	nodes         []metasrv.NodeID
	reads, writes budget
}

// NewDivider returns a Divider that hands out no shares before Run. hasFaultyDisk reports whether
// the disk of a node hangs or fails. It must not block.
func NewDivider(hasFaultyDisk func(metasrv.NodeID) bool) *Divider {
	return &Divider{
		hasFaultyDisk: hasFaultyDisk,

		tables: map[metasrv.TableID]*table{},
		byNode: map[metasrv.NodeID]map[metasrv.TableID]*table{},
		unable: map[metasrv.NodeID]bool{},
	}
}

// Exchange records the report in a heartbeat, which may be nil. It returns the node's next shares,
// or nil if the node should keep its shares. interval is the time between heartbeats.
func (d *Divider) Exchange(node metasrv.NodeID, report *metasrvpb.DemandReport, interval time.Duration, now time.Time) *metasrvpb.LimitShares {
	d.mu.Lock()
	defer d.mu.Unlock()
	tables := d.byNode[node]
	if report == nil && len(tables) > 0 {
		d.unable[node] = true
	} else {
		delete(d.unable, node)
	}
	if report == nil || !d.loaded {
		return nil
	}
	if d.firstReport.IsZero() {
		d.firstReport = now
	}
	reported := map[metasrv.TableID]*metasrvpb.TableDemand{}
	for _, t := range report.Tables {
		reported[metasrv.TableID(t.GetTableId())] = t
	}
	seconds, expiresAt := float64(report.IntervalMs)/1000, now.Add(demandIntervals*interval)
	for id, counts := range reported {
		if t := d.tables[id]; t != nil && tables[id] == nil {
			t.reads.recordRefusals(node, counts.GetReads(), seconds, expiresAt)
			t.writes.recordRefusals(node, counts.GetWrites(), seconds, expiresAt)
		}
	}
	shares := &metasrvpb.LimitShares{}
	for id, t := range tables {
		writes := reported[id].GetWrites()
		// A write is charged before it is stored, so a faulty disk would use a share for nothing. A
		// read is charged only once it is served.
		if d.hasFaultyDisk(node) {
			t.writes.recordRefusals(node, writes, seconds, expiresAt)
			writes = nil
		}
		t.reads.record(node, reported[id].GetReads(), seconds, expiresAt)
		t.writes.record(node, writes, seconds, expiresAt)
		shares.Tables = append(shares.Tables, &metasrvpb.TableShare{
			TableId: uint64(id), Reads: t.reads.shareOf(node, len(t.nodes), now), Writes: t.writes.shareOf(node, len(t.nodes), now),
		})
	}
	if hasShares := report.IntervalMs > 0; hasShares && now.Sub(d.firstReport) < warmUpIntervals*interval {
		return nil
	}
	return shares
}

// Status describes a table with limits.
type Status struct {
	ID            metasrv.TableID
	Name          metasrv.TableName
	Reads, Writes Usage
	// UnlimitedNodes have replicas of the table, but enforce no limits. They are sorted.
	UnlimitedNodes []uint64
}

// Usage describes the reads or the writes of a table. Stats is nil if they have no limit.
type Usage struct {
	Stats *metasrvpb.LimitStats
	Totals
}

// Totals counts what nodes have reported in this term.
type Totals struct{ ServedUnits, RefusedUnits, RefusedRequests uint64 }

// Table returns the status of a table, which is zero if the table has no limits.
func (d *Divider) Table(id metasrv.TableID, now time.Time) Status {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t := d.tables[id]; t != nil {
		return d.statusOf(t, now)
	}
	return Status{}
}

// Tables returns the status of all tables with limits, sorted by id.
func (d *Divider) Tables(now time.Time) []Status {
	d.mu.Lock()
	all := make([]Status, 0, len(d.tables))
	for _, t := range d.tables {
		all = append(all, d.statusOf(t, now))
	}
	d.mu.Unlock()
	slices.SortFunc(all, func(a, b Status) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

func (d *Divider) statusOf(t *table, now time.Time) Status {
	s := Status{ID: t.id, Name: t.name, Reads: t.reads.usage(now), Writes: t.writes.usage(now)}
	for _, node := range t.nodes {
		if d.unable[node] {
			s.UnlimitedNodes = append(s.UnlimitedNodes, uint64(node))
		}
	}
	return s
}
