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

// maxDescribeRequests is the highest number of tables that one response asks a node to describe.
const maxDescribeRequests = 256

// inventory is what the current process of a node has reported about its tables, to rebuild routes
// after a restore. The node's mutex guards it.
type inventory struct {
	// inheritedLeaseEnd is the end of the last lease of an earlier metasrv leader that the node may
	// hold.
	inheritedLeaseEnd time.Time
	// listedAt is the arrival of the first full list of the node's replicas that was compared with
	// the state, or zero.
	listedAt  time.Time
	describes bool
	// asked has the tables that the node should describe, and whether their definitions are needed.
	asked     map[metasrv.TableID]bool
	described map[metasrv.TableID]description
}

// description is a node's description of a table, and the number of replicas that the node had
// opened when it sent the description.
type description struct {
	table    *metasrvpb.TableDescription
	replicas int
}

// countOpened returns the number of replicas that the node has opened. Only these have an epoch.
func countOpened(replicas reports) (n int) {
	for _, line := range replicas {
		if line.LeaderEpoch != 0 {
			n++
		}
	}
	return n
}

// descriptionOf returns the description of a table, or nil if the node has opened or dropped
// replicas since. ns.mu is held.
func (ns *nodeState) descriptionOf(table metasrv.TableID) *metasrvpb.TableDescription {
	if d, ok := ns.inventory.described[table]; ok && d.replicas == countOpened(ns.reports.table(table)) {
		return d.table
	}
	return nil
}

// record stores the requested descriptions in a heartbeat, and ignores all others. replicas must
// already include the heartbeat.
func (s *inventory) record(req *metasrvpb.HeartbeatRequest, replicas reports) {
	s.describes = s.describes || req.GetDescribes()
	for _, d := range req.GetDescriptions() {
		table := metasrv.TableID(d.GetTableId())
		if _, asked := s.asked[table]; !asked {
			continue
		}
		if s.described == nil {
			s.described = map[metasrv.TableID]description{}
		}
		s.described[table] = description{d, countOpened(replicas.table(table))}
		delete(s.asked, table)
	}
}

// describeRequests returns the tables that the node of a stream should describe next.
func (s *stream) describeRequests() (list []*metasrvpb.DescribeTable) {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	for table, definition := range s.node.inventory.asked {
		if list = append(list, &metasrvpb.DescribeTable{TableId: uint64(table), Definition: definition}); len(list) == maxDescribeRequests {
			break
		}
	}
	return list
}

// Inventory is the list of a node's tables.
type Inventory struct {
	// Incarnation is the process that has sent the list.
	Incarnation metasrv.Incarnation
	// Since is when the process has first listed its replicas to this metasrv leader.
	Since time.Time
	// Final is true if the node is live, and that no earlier lease lets it change its replicas.
	Final bool
	// Tables has the tables of which the node reports replicas. Kept has those among them with
	// replicas that the state may lack only because of a restore.
	Tables, Kept []metasrv.TableID
}

// Inventory implements [Tracker.Inventory].
func (c *inventoryCollector) Inventory(node metasrv.NodeID, now time.Time) (Inventory, bool) {
	ns := c.nodes.get(node)
	if ns == nil {
		return Inventory{}, false
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	found := Inventory{Incarnation: ns.incarnation, Since: ns.inventory.listedAt, Final: c.liveness.isFinal(ns, now), Kept: ns.keptTables()}
	for _, r := range ns.reports {
		if n := len(found.Tables); n == 0 || found.Tables[n-1] != r.Region.Table() {
			found.Tables = append(found.Tables, r.Region.Table())
		}
	}
	return found, !ns.inventory.listedAt.IsZero()
}

// keptTables returns the tables whose last comparison has set Agreement.Kept. ns.mu is held.
func (ns *nodeState) keptTables() (tables []metasrv.TableID) {
	for table, d := range ns.differences {
		if d.kept {
			tables = append(tables, table)
		}
	}
	return tables
}

// Listing summarizes the list of a node's replicas.
type Listing struct {
	// Empty is true if the list has no replicas. Kept is true if Inventory.Kept has a table.
	Empty, Kept bool
}

// Listings implements [Tracker.Listings].
func (c *inventoryCollector) Listings() map[metasrv.NodeID]Listing {
	listed := make(map[metasrv.NodeID]Listing, c.nodes.len())
	for id, ns := range c.nodes.all {
		ns.mu.Lock()
		if !ns.inventory.listedAt.IsZero() && ns.load.stat.GetUnlistedReplicas() == 0 {
			listed[id] = Listing{Empty: len(ns.reports) == 0, Kept: len(ns.keptTables()) > 0}
		}
		ns.mu.Unlock()
	}
	return listed
}

// TableReport is what a node has reported about one table.
type TableReport struct {
	Replicas []RegionReport
	// Description is shared and must not be modified. It is nil until the node has responded
	// AskDescription. Describes is true if the node will respond.
	Description *metasrvpb.TableDescription
	Describes   bool
}

// Table implements [Tracker.Table].
func (c *inventoryCollector) Table(node metasrv.NodeID, process metasrv.Incarnation, table metasrv.TableID) (TableReport, bool) {
	ns := c.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return TableReport{
		Replicas: slices.Clone(ns.reports.table(table)), Description: ns.descriptionOf(table), Describes: ns.inventory.describes,
	}, ns.incarnation == process
}

// AskDescription implements [Tracker.AskDescription].
func (c *inventoryCollector) AskDescription(node metasrv.NodeID, table metasrv.TableID, definition bool) {
	c.nodes.update(node, func(ns *nodeState) {
		if ns.descriptionOf(table) != nil {
			return
		}
		if ns.inventory.asked == nil {
			ns.inventory.asked = map[metasrv.TableID]bool{}
		}
		ns.inventory.asked[table] = definition
	})
}

// KeepDescriptions implements [Tracker.KeepDescriptions].
func (c *inventoryCollector) KeepDescriptions(needed func(metasrv.TableID) bool) {
	for _, ns := range c.nodes.all {
		ns.mu.Lock()
		maps.DeleteFunc(ns.inventory.asked, func(table metasrv.TableID, _ bool) bool { return !needed(table) })
		maps.DeleteFunc(ns.inventory.described, func(table metasrv.TableID, _ description) bool { return !needed(table) })
		ns.mu.Unlock()
	}
}
