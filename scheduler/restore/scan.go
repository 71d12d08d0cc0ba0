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

// scan is a snapshot of the inventories of all datanodes. It is not safe for concurrent use.
type scan struct {
	view    state.View
	tracker *heartbeat.Tracker
	// reportsDue is true if all running datanodes have had time to report. Nothing changes before
	// that.
	reportsDue bool
	// confirmed is true if the quarantine has ended.
	confirmed bool
	nodes     map[metasrv.NodeID]datanode
	// silent has the datanodes with region leases whose reports can't be used yet.
	silent []metasrv.NodeID
	// waitingGroups has the groups whose nodes can't be compared yet.
	waitingGroups map[string]bool
	// awaitsInventory is true if a running datanode with region leases has not listed its replicas
	// yet.
	awaitsInventory bool
	// holders has the tables to inspect, with the datanodes that report them.
	holders map[metasrv.TableID][]metasrv.NodeID
}

// datanode is a registered datanode.
type datanode struct {
	incarnation metasrv.Incarnation
	storage     uint64
	// listed is true if the process has listed its replicas. final is heartbeat.Inventory.Final.
	listed, final bool
	// neverLeased is true if the node runs without leases, as it did at the time of the backup.
	neverLeased bool
	// opened is true if the node has had time to open its replicas.
	opened bool
	// empty is true if the node lists no replicas. leased is true if it keeps region leases.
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

// silentStorage returns the storage generation of a registered datanode that has not reported.
func (s *scan) silentStorage(id metasrv.NodeID) (uint64, bool) {
	n, registered := s.nodes[id]
	return n.storage, registered && !n.final
}

// reports has what the datanodes have said about one table.
type reports struct {
	// regions has the replicas whose reports are final. provisional has all other replicas,
	// including replicas without an id.
	regions     map[metasrv.RegionID][]replica
	provisional []replica
	// definition is the latest definition that a datanode has, or nil.
	definition *metasrvpb.Table
	// undescribed has the live nodes that can describe the table, but have not done so.
	undescribed []metasrv.NodeID
	// changed is true if a node has restarted since the scan began.
	changed bool
}

// all returns the replicas of all nodes.
func (r *reports) all() []replica {
	return slices.Concat(r.provisional, slices.Concat(slices.Collect(maps.Values(r.regions))...))
}

// reportsOf returns the replicas of a table for which counts returns true.
func (s *scan) reportsOf(table metasrv.TableID, counts func(heartbeat.RegionReport) bool) *reports {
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
		reported.Replicas = slices.DeleteFunc(reported.Replicas, func(r heartbeat.RegionReport) bool { return !counts(r) })
		for _, report := range reported.Replicas {
			r := replica{RegionReport: report, node: id, storage: node.storage, described: described[uint64(report.Replica)]}
			// Without an epoch, the process has not read the replica yet.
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
