package restore

import (
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// maxTableIDGap is how far a reported table id may exceed the next unallocated id. It keeps a
// corrupt report from exhausting the id space.
const maxTableIDGap = 1 << 24

// reasonCreationUnfinished is the reason shown for not adopting a table whose creation was never
// committed.
const reasonCreationUnfinished = "its creation was not finished"

func (s *inventoryScan) isPlausibleTableID(id metasrv.TableID) bool {
	return id < catalog.NextTableID(s.view)+maxTableIDGap
}

// inspectOrphanedTable decides whether to adopt a table that datanodes report but the state lacks.
// idInUse is true if another table has the same id. It returns nil if no orphaned replica is
// reported.
func (s *inventoryScan) inspectOrphanedTable(id metasrv.TableID, idInUse bool) (*tableInspection, error) {
	outcome, err := router.Restored(s.view, id)
	if err != nil {
		return nil, err
	}
	isOrphan, err := router.OrphanPredicate(s.view, id)
	if err != nil {
		return nil, err
	}
	r := s.reportsOf(id, func(r heartbeat.RegionReport) bool { return isOrphan(r.Replica) })
	all := r.allReplicas()
	if len(all) == 0 {
		return nil, nil
	}
	f := &tableInspection{id: id, name: r.definition.GetTableName(), state: stateWaiting, waitsFor: "its adoption", missingFromState: true}
	adopt := f.newChange(storagepb.RestoreAction_RESTORE_ACTION_ADOPT)
	why := ""
	switch {
	case outcome.DroppedTable.GetState() == metasrvpb.TableState_TABLE_STATE_CREATING && !anyReplicaUsed(all, outcome.DroppedRoute):
		f.name, why = outcome.DroppedTable.Name, reasonCreationUnfinished
	case outcome.DroppedTable != nil:
		f.name, f.change = outcome.DroppedTable.Name, adopt
	case idInUse || !s.isPlausibleTableID(id):
		why = "its id can't be used"
	case r.nodeRestarted, r.definition == nil && len(r.nodesToAsk) > 0:
		f.waitsFor, f.nodesToAsk = "its definition", r.nodesToAsk
	case r.definition == nil:
		why = "no datanode has its definition"
	default:
		if why = fillAdoptCommand(adopt, r.definition, all); why == "" {
			f.change = adopt
		}
	}
	if why != "" {
		f.state, f.waitsFor, f.forcedChange = stateOrphaned, "a person, because "+why, f.newChange(storagepb.RestoreAction_RESTORE_ACTION_DISCARD)
		f.wouldLose = describeRowsAtRisk(all)
	}
	return f, nil
}

// fillAdoptCommand fills in the table definition and regions of the command adopt. It returns the
// reason why the table can't be adopted, or "".
func fillAdoptCommand(adopt *storagepb.RestoreTable, definition *metasrvpb.Table, replicas []reportedReplica) string {
	count, err := router.CountRegions(definition)
	// Datanodes don't report partition bounds, so they must be derived from the table definition.
	// That works only for the table's original regions, so reject any other region number.
	index := router.SequentialIndex(count)
	unexpected := func(r reportedReplica) bool {
		_, ok := index.Position(r.Region.Number())
		return !ok || r.Replica == 0
	}
	switch {
	case err != nil:
		return fmt.Sprintf("its definition is invalid: %v", err)
	case state.CheckNoUnknownFields(definition) != nil:
		return "its definition is from a later release of metasrv"
	case definition.Id != adopt.TableId, slices.ContainsFunc(replicas, unexpected):
		return "its definition doesn't fit its replicas"
	}
	adopt.Definition = definition
	for _, number := range index.Numbers() {
		adopt.Regions = append(adopt.Regions, &storagepb.RegionRecord{RegionId: uint64(metasrv.NewRegionID(metasrv.TableID(adopt.TableId), number))})
	}
	byRegion := make([][]reportedReplica, count)
	for _, r := range replicas {
		i, _ := index.Position(r.Region.Number())
		byRegion[i] = append(byRegion[i], r)
		addReplica(adopt.Regions[i], &storagepb.ReplicaRecord{ReplicaId: r.id(), NodeId: uint64(r.node), StorageGeneration: r.storageGeneration})
	}
	incomplete := slices.ContainsFunc(byRegion, func(list []reportedReplica) bool { return len(list) == 0 })
	if incomplete && !slices.ContainsFunc(replicas, func(r reportedReplica) bool { return r.hasBeenUsed(configVersion{1, 1}) }) {
		return reasonCreationUnfinished
	}
	adopt.Replicas = inferReplicationFactor(byRegion)
	return ""
}

// inferReplicationFactor infers a table's replication factor, which its definition omits. It uses
// the median replica count, because regions that are being moved have an extra replica.
func inferReplicationFactor(byRegion [][]reportedReplica) uint32 {
	var counts []int
	for _, reported := range byRegion {
		n := len(reported)
		if c := compareReplicas(regionEvidence{reported: reported}); c.configIsLatest {
			n = len(slices.DeleteFunc(slices.Clone(c.config.Replicas), (*metasrvpb.ReplicaConfig).GetLearner))
		}
		if n > 0 {
			counts = append(counts, n)
		}
	}
	if len(counts) == 0 {
		return 1
	}
	slices.Sort(counts)
	return uint32(min(counts[len(counts)/2], router.MaxReplicas))
}

// describeRowsAtRisk formats the region count, nodes and approximate row count of replicas, for
// operators.
func describeRowsAtRisk(replicas []reportedReplica) string {
	var nodes []metasrv.NodeID
	rows, total := map[metasrv.RegionID]uint64{}, uint64(0)
	for _, r := range replicas {
		nodes = append(nodes, r.node)
		rows[r.Region] = max(rows[r.Region], r.Rows)
	}
	for _, n := range rows {
		total += n
	}
	text := fmt.Sprintf("all rows of %s on %s", plural(len(rows), "region"), formatNodes(nodes))
	if total > 0 {
		text += fmt.Sprintf(", about %d", total)
	}
	return text
}
