package restore

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

// scan is a snapshot of the replica lists that all datanodes have reported. It is not safe for
// concurrent use.
type scan struct {
	view    state.View
	tracker *heartbeat.Tracker
	// reportsDue is true once all running datanodes have had time to report. No table is changed
	// earlier.
	reportsDue bool
	// confirmed is true once an operator has confirmed the restored state, which ends the
	// quarantine.
	confirmed bool
	nodes     map[metasrv.NodeID]datanode
	// silent lists the datanodes that use region leases and have not sent a final report yet.
	silent []metasrv.NodeID
	// waitingGroups marks the datanode groups that are not reconciled yet or lack a node's final
	// report.
	waitingGroups map[string]bool
	// awaitsInventory is true if a running datanode with region leases has not listed its replicas
	// yet.
	awaitsInventory bool
	// holders maps each table that needs inspection to the datanodes that report it.
	holders map[metasrv.TableID][]metasrv.NodeID
}

// datanode is the reporting status of a registered datanode during a scan.
type datanode struct {
	incarnation metasrv.Incarnation
	storage     uint64
	// listed is true if the node's current process has sent its replica list. final is true if that
	// list is final, as defined by heartbeat.Inventory.Final.
	listed, final bool
	// neverLeased is true if the node uses no leases, and used none at the time of the backup.
	neverLeased bool
	// opened is true if the node has had time to open its replicas.
	opened bool
	// empty is true if the node reports no replicas. leased is true if it uses region leases.
	empty, leased bool
	group         string
}

func newScan(view state.View, t *heartbeat.Tracker, now time.Time) (*scan, error) {
	s := &scan{
		view: view, tracker: t, reportsDue: now.After(t.ReportsDue()),
		confirmed: !control.Quarantined(view),
		nodes:     map[metasrv.NodeID]datanode{}, holders: map[metasrv.TableID][]metasrv.NodeID{}, waitingGroups: map[string]bool{},
	}
	for g, err := range heartbeat.Groups(view) {
		if err != nil {
			return nil, err
		}
		s.waitingGroups[g.Name] = g.Restored
	}
	for table, err := range router.PendingTables(view) {
		if err != nil {
			return nil, err
		}
		s.holders[table] = nil
	}
	statuses, err := t.Nodes(view, now)
	if err != nil {
		return nil, err
	}
	tables := map[metasrv.NodeID][]metasrv.TableID{}
	for _, status := range statuses {
		if status.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE {
			continue
		}
		inventory, listed := t.Inventory(status.ID, now)
		listed = listed && uint64(inventory.Incarnation) == status.Record.GetIncarnation()
		n := datanode{incarnation: inventory.Incarnation, storage: status.Record.GetStorageGeneration(), listed: listed, final: listed && inventory.Final}
		n.opened = listed && now.Sub(inventory.Since) > t.Config().DownAfter
		n.empty, n.group = len(inventory.Tables) == 0, status.Record.GetInfo().GetGroup()
		n.leased = status.Record.GetInfo().GetKeepsLeases() && n.group == ""
		if !n.leased && n.group == "" && status.Heard && uint64(inventory.Incarnation) == status.Record.GetIncarnation() {
			restored, err := router.RestoredNode(view, status.ID)
			if err != nil {
				return nil, err
			}
			n.neverLeased = restored.GetWithoutLeases()
		}
		s.nodes[status.ID] = n
		switch {
		case n.final:
		case n.leased:
			s.silent = append(s.silent, status.ID)
			s.awaitsInventory = s.awaitsInventory || status.Heard && !listed
		case n.group != "":
			s.waitingGroups[n.group] = true
		}
		if listed {
			tables[status.ID] = inventory.Tables
			for _, table := range inventory.Kept {
				s.holders[table] = nil
			}
		}
	}
	for _, node := range slices.Sorted(maps.Keys(tables)) {
		for _, table := range tables[node] {
			if holders, wanted := s.holders[table]; wanted {
				s.holders[table] = append(holders, node)
			}
		}
	}
	return s, nil
}

// silentStorage returns the given datanode's storage generation, and whether the node is registered
// but has sent no final report.
func (s *scan) silentStorage(id metasrv.NodeID) (uint64, bool) {
	n, registered := s.nodes[id]
	return n.storage, registered && !n.final
}

// reports collects the datanodes' reports about one table.
type reports struct {
	// regions holds the replicas with final reports, by region. provisional holds all other
	// replicas, including replicas without an id.
	regions     map[metasrv.RegionID][]replica
	provisional []replica
	// definition is the reported table definition with the highest schema version, or nil.
	definition *metasrvpb.Table
	// undescribed lists the live nodes that support sending a table description, but have not sent
	// it yet.
	undescribed []metasrv.NodeID
	// changed is true if a node has restarted since the scan began.
	changed bool
}

// all returns all reported replicas, both final and provisional.
func (r *reports) all() []replica {
	return slices.Concat(r.provisional, slices.Concat(slices.Collect(maps.Values(r.regions))...))
}

// reportsOf collects the datanodes' reports about table, keeping only the replicas that pass
// filter.
func (s *scan) reportsOf(table metasrv.TableID, filter func(heartbeat.RegionReport) bool) *reports {
	found := &reports{regions: map[metasrv.RegionID][]replica{}}
	for _, id := range s.holders[table] {
		node := s.nodes[id]
		reported, same := s.tracker.Table(id, node.incarnation, table)
		if !same {
			found.changed = true
			continue
		}
		described := map[uint64]*metasrvpb.ReplicaDescription{}
		for _, d := range reported.Description.GetReplicas() {
			described[d.GetReplicaId()] = d
		}
		reported.Replicas = slices.DeleteFunc(reported.Replicas, func(r heartbeat.RegionReport) bool { return !filter(r) })
		for _, report := range reported.Replicas {
			r := replica{RegionReport: report, node: id, storage: node.storage, described: described[uint64(report.Replica)]}
			// Treat a report without a leader epoch as provisional, because the datanode has not
			// loaded that replica yet.
			if node.final && r.Replica != 0 && (r.LeaderEpoch != 0 || !node.leased) {
				found.regions[r.Region] = append(found.regions[r.Region], r)
			} else {
				found.provisional = append(found.provisional, r)
			}
		}
		if len(reported.Replicas) == 0 {
			continue
		}
		if d := reported.Description.GetDefinition(); d != nil && (found.definition == nil || d.SchemaVersion > found.definition.SchemaVersion) {
			found.definition = d
		}
		if reported.Describes && reported.Description == nil && (node.final || !s.reportsDue) {
			found.undescribed = append(found.undescribed, id)
		}
	}
	return found
}
