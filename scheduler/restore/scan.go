package restore

import (
	"cmp"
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

// inventoryScan is a snapshot of the replica lists that all datanodes have reported. It is not safe
// for concurrent use.
type inventoryScan struct {
	view    state.View
	tracker tableReporter
	// reportDeadlinePassed is true once all running datanodes have had time to report. No table is
	// changed earlier.
	reportDeadlinePassed bool
	// quarantineEnded is true once an operator has confirmed the restored state, which ends the
	// quarantine.
	quarantineEnded bool
	nodes           map[metasrv.NodeID]datanode
	// silentNodes lists the datanodes that use region leases and have not sent a final report yet.
	silentNodes []metasrv.NodeID
	// waitingGroups is true for each datanode group that is not reconciled yet, or that contains a
	// node without a final report.
	waitingGroups map[string]bool
	// awaitsInventory is true if a running datanode with region leases has sent no final report
	// yet. awaitsLiveNode is true if such a node still sends heartbeats.
	awaitsInventory, awaitsLiveNode bool
	// nodesByTable maps each table that needs inspection to the datanodes that report it.
	nodesByTable map[metasrv.TableID][]metasrv.NodeID

	// sharedNodes have shared stores, and sharedTables wait in such stores. The fields above leave
	// both out.
	sharedNodes  []metasrv.NodeID
	sharedTables []metasrv.TableID
	// comparedNodes are the sharedNodes whose stores have no unknown tables. unlistedStores says
	// what each store without a listing waits for.
	comparedNodes  []uint64
	unlistedStores []string
}

// tableReporter is the part of heartbeat.Tracker that has the reports about a table.
type tableReporter interface {
	Table(metasrv.NodeID, metasrv.Incarnation, metasrv.TableID) (heartbeat.TableReport, bool)
}

// datanode is the reporting status of a registered datanode during a scan.
type datanode struct {
	incarnation       metasrv.Incarnation
	storageGeneration uint64
	// hasInventory is true if the node's current process has sent its replica list. final is true
	// if that list is final, as defined by heartbeat.Inventory.Final.
	hasInventory, final bool
	// neverLeased is true if the node uses no leases, and used none at the time of the backup.
	neverLeased bool
	// hadTimeToOpen is true if the node has had time to open its replicas.
	hadTimeToOpen bool
	// empty is true if the node reports no replicas. usesLeases is true if it uses region leases.
	empty, usesLeases bool
	group             string
}

func newInventoryScan(view state.View, t *heartbeat.Tracker, now time.Time) (*inventoryScan, error) {
	s := &inventoryScan{
		view: view, tracker: t, reportDeadlinePassed: now.After(t.FirstReportDeadline()),
		quarantineEnded: !control.Quarantined(view),
		nodes:           map[metasrv.NodeID]datanode{}, nodesByTable: map[metasrv.TableID][]metasrv.NodeID{}, waitingGroups: map[string]bool{},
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
		if router.Stored(view, table).SharedStore() != 0 {
			s.sharedTables = append(s.sharedTables, table)
		} else {
			s.nodesByTable[table] = nil
		}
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
		if status.Record.GetInfo().GetSharedStoreId() != 0 {
			s.sharedNodes = append(s.sharedNodes, status.ID)
			continue
		}
		inventory, listed := t.Inventory(status.ID, now)
		listed = listed && uint64(inventory.Incarnation) == status.Record.GetIncarnation()
		n := datanode{incarnation: inventory.Incarnation, storageGeneration: status.Record.GetStorageGeneration(), hasInventory: listed, final: listed && inventory.Final}
		n.hadTimeToOpen = listed && now.Sub(inventory.Since) > t.Config().DownAfter
		n.empty, n.group = len(inventory.Tables) == 0, status.Record.GetInfo().GetGroup()
		n.usesLeases = status.Record.GetInfo().GetKeepsLeases() && n.group == ""
		if !n.usesLeases && n.group == "" && status.Heard && uint64(inventory.Incarnation) == status.Record.GetIncarnation() {
			restored, err := router.RestoredNode(view, status.ID)
			if err != nil {
				return nil, err
			}
			n.neverLeased = restored.GetWithoutLeases()
		}
		s.nodes[status.ID] = n
		switch {
		case n.final:
		case n.usesLeases:
			s.silentNodes = append(s.silentNodes, status.ID)
			s.awaitsInventory = s.awaitsInventory || status.Heard
			s.awaitsLiveNode = s.awaitsLiveNode || status.State == metasrvpb.NodeState_NODE_STATE_LIVE
		case n.group != "":
			s.waitingGroups[n.group] = true
		}
		if listed {
			tables[status.ID] = inventory.Tables
			for _, table := range slices.Concat(inventory.Kept, inventory.NewerSchemas) {
				s.nodesByTable[table] = nil
			}
		}
	}
	for _, node := range slices.Sorted(maps.Keys(tables)) {
		for _, table := range tables[node] {
			if holders, wanted := s.nodesByTable[table]; wanted {
				s.nodesByTable[table] = append(holders, node)
			}
		}
	}
	return s, nil
}

// storageGenerationIfSilent returns the given datanode's storage generation, and whether the node
// is registered but has sent no final report.
func (s *inventoryScan) storageGenerationIfSilent(id metasrv.NodeID) (uint64, bool) {
	n, registered := s.nodes[id]
	return n.storageGeneration, registered && !n.final
}

// tableReports collects the datanodes' reports about one table.
type tableReports struct {
	// regions holds the replicas with final reports, by region. provisional holds all other
	// replicas, including replicas without an id.
	regions     map[metasrv.RegionID][]reportedReplica
	provisional []reportedReplica
	// definition is the reported table definition with the highest schema version, or nil.
	definition *metasrvpb.Table
	// nodesToAsk lists the live nodes that support sending a table description, but have not sent
	// it yet.
	nodesToAsk []metasrv.NodeID
	// nodeRestarted is true if a node has restarted since the scan began.
	nodeRestarted bool
}

// allReplicas returns all reported replicas, both final and provisional.
func (r *tableReports) allReplicas() []reportedReplica {
	return slices.Concat(r.provisional, slices.Concat(slices.Collect(maps.Values(r.regions))...))
}

// reportsOf collects the datanodes' reports about table, keeping only the replicas that pass
// filter.
func (s *inventoryScan) reportsOf(table metasrv.TableID, filter func(heartbeat.RegionReport) bool) *tableReports {
	found := &tableReports{regions: map[metasrv.RegionID][]reportedReplica{}}
	for _, id := range s.nodesByTable[table] {
		node := s.nodes[id]
		reported, same := s.tracker.Table(id, node.incarnation, table)
		if !same {
			found.nodeRestarted = true
			continue
		}
		described := map[uint64]*metasrvpb.ReplicaDescription{}
		for _, d := range reported.Description.GetReplicas() {
			described[d.GetReplicaId()] = d
		}
		reported.Replicas = slices.DeleteFunc(reported.Replicas, func(r heartbeat.RegionReport) bool { return !filter(r) })
		for _, report := range reported.Replicas {
			r := reportedReplica{RegionReport: report, node: id, storageGeneration: node.storageGeneration, description: described[uint64(report.Replica)]}.withoutFill()
			// Treat a report without a leader epoch as provisional, because the datanode has not
			// loaded that replica yet.
			if node.final && r.Replica != 0 && (r.LeaderEpoch != 0 || !node.usesLeases) {
				found.regions[r.Region] = append(found.regions[r.Region], r)
			} else {
				found.provisional = append(found.provisional, r)
			}
		}
		if len(reported.Replicas) == 0 {
			continue
		}
		if d := reported.Description.GetDefinition(); isWholeDefinition(d) && (found.definition == nil || isNewerDefinition(d, found.definition)) {
			found.definition = d
		}
		if reported.Describes && reported.Description == nil && (node.final || !s.reportDeadlinePassed) {
			found.nodesToAsk = append(found.nodesToAsk, id)
		}
	}
	return found
}

// isNewerDefinition reports whether a has later columns than b. The keys of a region may name them.
func isNewerDefinition(a, b *metasrvpb.Table) bool {
	return cmp.Or(cmp.Compare(a.Schema.GetVersion(), b.Schema.GetVersion()), cmp.Compare(a.SchemaVersion, b.SchemaVersion)) > 0
}
