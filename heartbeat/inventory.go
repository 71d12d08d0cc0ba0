package heartbeat

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// inventoryCollector collects the tables that datanodes store, to rebuild routes after a restore.
type inventoryCollector struct {
	nodes    *nodeTable
	liveness *failureDetector
}

// maxDescribeRequests is the maximum number of DescribeTable requests per heartbeat response.
const maxDescribeRequests = 256

// inventory holds the table descriptions from a node's current process, which are used to rebuild
// routes after a restore. The node's mutex guards it.
type inventory struct {
	// inheritedLeaseEnd is the latest expiry of any lease that the node may hold from a previous
	// metasrv leader.
	inheritedLeaseEnd time.Time
	// firstLeaseEnd is the expiry of the first lease that the current process has acknowledged to
	// this metasrv leader, or zero. That lease has replaced all earlier leases on its data folder.
	firstLeaseEnd time.Time
	// mayWriteLeaseFree is true if the node's logs may have grown since its last report, although
	// its leases have ended. See LEASE_FREE.md.
	mayWriteLeaseFree bool
	// listedAt is the arrival time of the node's first complete replica list. It is zero until that
	// list has been compared.
	listedAt         time.Time
	supportsDescribe bool
	// requested holds the tables with a pending DescribeTable request. The value is true if the
	// table definition is needed too.
	requested    map[metasrv.TableID]bool
	descriptions map[metasrv.TableID]tableDescription
}

// folderLeaseEnd returns when the inherited leases on the node's current data folder expire. A
// process on another folder may hold a longer lease, but only for replicas that the report lacks.
func (s *inventory) folderLeaseEnd() time.Time {
	if !s.firstLeaseEnd.IsZero() && s.firstLeaseEnd.Before(s.inheritedLeaseEnd) {
		return s.firstLeaseEnd
	}
	return s.inheritedLeaseEnd
}

// tableDescription is a TableDescription received from a node. replicas is the fingerprint of the
// table's replicas at that time, and schema their newest schema version. Both detect a stale
// description.
type tableDescription struct {
	table            *metasrvpb.TableDescription
	replicas, schema uint64
}

// configFingerprint changes when a replica is opened or dropped, or stores another configuration.
func configFingerprint(replicas regionReports) (sum uint64) {
	const odd = 0x9e3779b97f4a7c15
	for _, line := range replicas {
		if line.LeaderEpoch != 0 {
			sum += uint64(line.Replica)*odd + line.ConfVersion + 1
		}
	}
	return sum
}

// descriptionOf returns the node's description of table, or nil if there is none or the
// replicas have changed. ns.mu is held.
func (ns *nodeState) descriptionOf(table metasrv.TableID) *metasrvpb.TableDescription {
	replicas := ns.reports.forTable(table)
	if d, ok := ns.inventory.descriptions[table]; ok && d.replicas == configFingerprint(replicas) && d.schema == replicas.newestSchema() {
		return d.table
	}
	return nil
}

// recordDescriptions stores the table descriptions in req, and ignores any that weren't requested.
// replicas must already be updated from req.
func (s *inventory) recordDescriptions(req *metasrvpb.HeartbeatRequest, replicas regionReports) {
	s.supportsDescribe = s.supportsDescribe || req.GetDescribes()
	for _, d := range req.GetDescriptions() {
		table := metasrv.TableID(d.GetTableId())
		if _, asked := s.requested[table]; !asked {
			continue
		}
		if s.descriptions == nil {
			s.descriptions = map[metasrv.TableID]tableDescription{}
		}
		s.descriptions[table] = tableDescription{d, configFingerprint(replicas.forTable(table)), replicas.forTable(table).newestSchema()}
		delete(s.requested, table)
	}
}

// describeRequests returns the pending DescribeTable requests for the stream's node, up to
// maxDescribeRequests.
func (s *stream) describeRequests() (list []*metasrvpb.DescribeTable) {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	for table, definition := range s.node.inventory.requested {
		definition = definition || s.node.reports.forTable(table).newestSchema() != 0
		if list = append(list, &metasrvpb.DescribeTable{TableId: uint64(table), Definition: definition}); len(list) == maxDescribeRequests {
			break
		}
	}
	return list
}

// Inventory lists the tables for which a node reports replicas.
type Inventory struct {
	// Incarnation identifies the node process that sent the replica list.
	Incarnation metasrv.Incarnation
	// Since is when this metasrv leader first received the process's complete replica list.
	Since time.Time
	// Final is true if the node is live, and has reported since the last lease from a previous
	// metasrv leader expired on its current data folder.
	Final bool
	// Tables lists the tables for which the node reports replicas. Kept is the subset with unknown
	// replicas that may be newer than the restored backup.
	Tables, Kept []metasrv.TableID
	// NewerSchemas lists the tables of which the node has a newer schema than the state.
	NewerSchemas []metasrv.TableID
}

// Inventory implements [Tracker.Inventory].
func (c *inventoryCollector) Inventory(node metasrv.NodeID, now time.Time) (Inventory, bool) {
	ns := c.nodes.get(node)
	if ns == nil {
		return Inventory{}, false
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	found := Inventory{Incarnation: ns.incarnation, Since: ns.inventory.listedAt, Kept: ns.tablesWithOrphans()}
	found.Final = c.liveness.hasReportedSinceExpiry(ns, ns.inventory.folderLeaseEnd(), now)
	found.NewerSchemas = ns.tablesWithNewerSchemas()
	for _, r := range ns.reports {
		if n := len(found.Tables); n == 0 || found.Tables[n-1] != r.Region.Table() {
			found.Tables = append(found.Tables, r.Region.Table())
		}
	}
	return found, !ns.inventory.listedAt.IsZero()
}

// tablesWithOrphans returns the tables for which the node reports orphans: replicas that the
// restored state doesn't list, but that must not be dropped. ns.mu is held.
func (ns *nodeState) tablesWithOrphans() (tables []metasrv.TableID) {
	for table, d := range ns.differences {
		if d.hasOrphans {
			tables = append(tables, table)
		}
	}
	return tables
}

// InventorySummary summarizes a node's reported replica list, for reconciliation after a restore.
type InventorySummary struct {
	// Empty is true if the node reports no replicas. Kept is true if it has unknown replicas that
	// may be newer than the restored backup.
	Empty, Kept bool
	// NewerSchema is true if the node has a newer schema of a table than the state.
	NewerSchema bool
}

// InventorySummaries implements [Tracker.InventorySummaries].
func (c *inventoryCollector) InventorySummaries() map[metasrv.NodeID]InventorySummary {
	listed := make(map[metasrv.NodeID]InventorySummary, c.nodes.len())
	for id, ns := range c.nodes.all {
		ns.mu.Lock()
		if !ns.inventory.listedAt.IsZero() && ns.load.stat.GetUnlistedReplicas() == 0 {
			listed[id] = InventorySummary{Empty: len(ns.reports) == 0, Kept: len(ns.tablesWithOrphans()) > 0, NewerSchema: len(ns.tablesWithNewerSchemas()) > 0}
		}
		ns.mu.Unlock()
	}
	return listed
}

// TableReport is what a node has reported about one table.
type TableReport struct {
	Replicas []RegionReport
	// Description is nil until the node has answered Tracker.RequestTableDescription. It is shared
	// and must not be modified. Describes is true if the node supports such requests.
	Description *metasrvpb.TableDescription
	Describes   bool
}

// Table implements [Tracker.Table].
func (c *inventoryCollector) Table(node metasrv.NodeID, process metasrv.Incarnation, table metasrv.TableID) (TableReport, bool) {
	ns := c.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return TableReport{
		Replicas: slices.Clone(ns.reports.forTable(table)), Description: ns.descriptionOf(table), Describes: ns.inventory.supportsDescribe,
	}, ns.incarnation == process
}

// RequestTableDescription implements [Tracker.RequestTableDescription].
func (c *inventoryCollector) RequestTableDescription(node metasrv.NodeID, table metasrv.TableID, definition bool) {
	c.nodes.update(node, func(ns *nodeState) {
		if ns.descriptionOf(table) != nil {
			return
		}
		if ns.inventory.requested == nil {
			ns.inventory.requested = map[metasrv.TableID]bool{}
		}
		ns.inventory.requested[table] = definition
	})
}

// KeepDescriptions implements [Tracker.KeepDescriptions].
func (c *inventoryCollector) KeepDescriptions(needed func(metasrv.TableID) bool) {
	for _, ns := range c.nodes.all {
		ns.mu.Lock()
		maps.DeleteFunc(ns.inventory.requested, func(table metasrv.TableID, _ bool) bool { return !needed(table) })
		maps.DeleteFunc(ns.inventory.descriptions, func(table metasrv.TableID, _ tableDescription) bool { return !needed(table) })
		ns.mu.Unlock()
	}
}
