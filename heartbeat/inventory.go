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

// maxQuestions is the highest number of tables that one answer asks a node to describe.
const maxQuestions = 256

// inventory is what the present process of a node has said about its data, for the comparison after
// a restore. The node's mutex guards it.
type inventory struct {
	// inherited is the end of the last lease of an earlier metasrv leader that the node may hold.
	inherited time.Time
	// listed is the arrival of the first full list of the node's replicas that was compared with
	// the state, or zero.
	listed    time.Time
	describes bool
	// asked has the tables that the node should describe, and whether their definitions are needed.
	asked     map[metasrv.TableID]bool
	described map[metasrv.TableID]description
}

// description is what a node has said about a table, while it had read that many of its replicas.
type description struct {
	said     *metasrvpb.TableDescription
	replicas int
}

// countOpened returns the number of replicas that their node has read. Only they have an epoch.
func countOpened(lines reports) (n int) {
	for _, line := range lines {
		if line.LeaderEpoch != 0 {
			n++
		}
	}
	return n
}

// descriptionOf returns the description of a table, or nil if the node has opened or dropped
// replicas since. h.mu is held.
func (h *heard) descriptionOf(table metasrv.TableID) *metasrvpb.TableDescription {
	if d, ok := h.inventory.described[table]; ok && d.replicas == countOpened(h.reports.table(table)) {
		return d.said
	}
	return nil
}

// take records the descriptions in a request, which has brought the node's reports up to date. It
// ignores those that nobody has asked for.
func (s *inventory) take(req *metasrvpb.HeartbeatRequest, lines reports) {
	s.describes = s.describes || req.GetDescribes()
	for _, d := range req.GetDescriptions() {
		table := metasrv.TableID(d.GetTableId())
		if _, asked := s.asked[table]; !asked {
			continue
		}
		if s.described == nil {
			s.described = map[metasrv.TableID]description{}
		}
		s.described[table] = description{d, countOpened(lines.table(table))}
		delete(s.asked, table)
	}
}

// questions returns the tables that the node of a stream should describe next.
func (s *stream) questions() (list []*metasrvpb.DescribeTable) {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	for table, definition := range s.node.inventory.asked {
		if list = append(list, &metasrvpb.DescribeTable{TableId: uint64(table), Definition: definition}); len(list) == maxQuestions {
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
	// Final says that the node is live, and that no earlier lease lets it change its replicas.
	Final bool
	// Tables has the tables of which the node reports replicas. Kept has those among them with
	// replicas that the state may lack only because of a restore.
	Tables, Kept []metasrv.TableID
}

// Inventory implements [Tracker.Inventory].
func (c *inventoryCollector) Inventory(node metasrv.NodeID, now time.Time) (Inventory, bool) {
	h := c.nodes.get(node)
	if h == nil {
		return Inventory{}, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	found := Inventory{Incarnation: h.incarnation, Since: h.inventory.listed, Final: c.liveness.isFinal(h, now), Kept: h.kept()}
	for _, r := range h.reports {
		if n := len(found.Tables); n == 0 || found.Tables[n-1] != r.Region.Table() {
			found.Tables = append(found.Tables, r.Region.Table())
		}
	}
	return found, !h.inventory.listed.IsZero()
}

// kept returns the tables whose last comparison has set Agreement.Kept. h.mu is held.
func (h *heard) kept() (tables []metasrv.TableID) {
	for table, d := range h.differences {
		if d.kept {
			tables = append(tables, table)
		}
	}
	return tables
}

// Listing sums up the list of a node's replicas.
type Listing struct {
	// Empty says that the list has no replicas. Kept says that Inventory.Kept has a table.
	Empty, Kept bool
}

// Listings implements [Tracker.Listings].
func (c *inventoryCollector) Listings() map[metasrv.NodeID]Listing {
	listed := make(map[metasrv.NodeID]Listing, c.nodes.len())
	for id, h := range c.nodes.all {
		h.mu.Lock()
		if !h.inventory.listed.IsZero() && h.load.stat.GetUnlistedReplicas() == 0 {
			listed[id] = Listing{Empty: len(h.reports) == 0, Kept: len(h.kept()) > 0}
		}
		h.mu.Unlock()
	}
	return listed
}

// TableReport is what a node has said about one table.
type TableReport struct {
	Replicas []RegionReport
	// Description is shared and must not be modified. It is nil until the node has answered
	// AskDescription. Describes says that the node will answer.
	Description *metasrvpb.TableDescription
	Describes   bool
}

// Table implements [Tracker.Table].
func (c *inventoryCollector) Table(node metasrv.NodeID, process metasrv.Incarnation, table metasrv.TableID) (TableReport, bool) {
	h := c.nodes.getOrAdd(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	return TableReport{
		Replicas: slices.Clone(h.reports.table(table)), Description: h.descriptionOf(table), Describes: h.inventory.describes,
	}, h.incarnation == process
}

// AskDescription implements [Tracker.AskDescription].
func (c *inventoryCollector) AskDescription(node metasrv.NodeID, table metasrv.TableID, definition bool) {
	c.nodes.touch(node, func(h *heard) {
		if h.descriptionOf(table) != nil {
			return
		}
		if h.inventory.asked == nil {
			h.inventory.asked = map[metasrv.TableID]bool{}
		}
		h.inventory.asked[table] = definition
	})
}

// KeepDescriptions implements [Tracker.KeepDescriptions].
func (c *inventoryCollector) KeepDescriptions(needed func(metasrv.TableID) bool) {
	for _, h := range c.nodes.all {
		h.mu.Lock()
		maps.DeleteFunc(h.inventory.asked, func(table metasrv.TableID, _ bool) bool { return !needed(table) })
		maps.DeleteFunc(h.inventory.described, func(table metasrv.TableID, _ description) bool { return !needed(table) })
		h.mu.Unlock()
	}
}
