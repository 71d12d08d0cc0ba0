package reports

import (
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxDescribeRequests is the maximum number of DescribeTable requests per heartbeat response.
const maxDescribeRequests = 256

// inventory holds the table descriptions from a node's current process, which are used to rebuild
// routes after a restore. The node's mutex guards it.
type inventory struct {
	supportsDescribe bool
	// requested holds the tables with a pending DescribeTable request. The value is true if the
	// table definition is needed too.
	requested    map[metasrv.TableID]bool
	descriptions map[metasrv.TableID]tableDescription
}

// tableDescription is a TableDescription received from a node. replicas is the fingerprint of the
// table's replicas at that time, and schema their newest schema version. Both detect a stale
// description.
type tableDescription struct {
	table            *metasrvpb.TableDescription
	replicas, schema uint64
}

// configFingerprint changes when a replica is opened or dropped, or stores another configuration.
func configFingerprint(replicas List) (sum uint64) {
	const odd = 0x9e3779b97f4a7c15
	for _, line := range replicas {
		if line.LeaderEpoch != 0 {
			sum += uint64(line.Replica)*odd + line.ConfVersion + 1
		}
	}
	return sum
}

// descriptionOf returns the node's description of table, or nil if there is none or the
// replicas have changed.
func (n *Node) descriptionOf(table metasrv.TableID) *metasrvpb.TableDescription {
	replicas := n.Replicas.ForTable(table)
	if d, ok := n.inventory.descriptions[table]; ok && d.replicas == configFingerprint(replicas) && d.schema == replicas.NewestSchema() {
		return d.table
	}
	return nil
}

// recordDescriptions stores the table descriptions in req, and ignores any that weren't requested.
// replicas must already be updated from req.
func (s *inventory) recordDescriptions(req *metasrvpb.HeartbeatRequest, replicas List) {
	s.supportsDescribe = s.supportsDescribe || req.GetDescribes()
	for _, d := range req.GetDescriptions() {
		table := metasrv.TableID(d.GetTableId())
		if _, asked := s.requested[table]; !asked {
			continue
		}
		if s.descriptions == nil {
			s.descriptions = map[metasrv.TableID]tableDescription{}
		}
		s.descriptions[table] = tableDescription{d, configFingerprint(replicas.ForTable(table)), replicas.ForTable(table).NewestSchema()}
		delete(s.requested, table)
	}
}

// TableReport is what a node has reported about one table.
type TableReport struct {
	Replicas []RegionReport
	// Description is nil until the node has answered Tracker.RequestTableDescription. It is shared
	// and must not be modified. Describes is true if the node supports such requests.
	Description *metasrvpb.TableDescription
	Describes   bool
}

// DescribeRequests returns the pending DescribeTable requests, up to maxDescribeRequests.
func (n *Node) DescribeRequests() (list []*metasrvpb.DescribeTable) {
	for table, definition := range n.inventory.requested {
		definition = definition || n.Replicas.ForTable(table).NewestSchema() != 0
		if list = append(list, &metasrvpb.DescribeTable{TableId: uint64(table), Definition: definition}); len(list) == maxDescribeRequests {
			break
		}
	}
	return list
}

// Table returns what the node has reported about a table.
func (n *Node) Table(table metasrv.TableID) TableReport {
	return TableReport{
		Replicas: slices.Clone(n.Replicas.ForTable(table)), Description: n.descriptionOf(table), Describes: n.inventory.supportsDescribe,
	}
}

// RequestDescription queues a DescribeTable request, unless the description has arrived.
func (n *Node) RequestDescription(table metasrv.TableID, definition bool) {
	if n.descriptionOf(table) != nil {
		return
	}
	if n.inventory.requested == nil {
		n.inventory.requested = map[metasrv.TableID]bool{}
	}
	n.inventory.requested[table] = definition
}

// KeepDescriptions discards the requests and descriptions of the tables that are not needed.
func (n *Node) KeepDescriptions(needed func(metasrv.TableID) bool) {
	maps.DeleteFunc(n.inventory.requested, func(table metasrv.TableID, _ bool) bool { return !needed(table) })
	maps.DeleteFunc(n.inventory.descriptions, func(table metasrv.TableID, _ tableDescription) bool { return !needed(table) })
}
