package restore

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/plural"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// maxTableIDGap is how far a reported table id may exceed the next unallocated id. It keeps a
// corrupt report from exhausting the id space.
const maxTableIDGap = 1 << 24

// Reasons for not adopting a table.
const (
	reasonCreationUnfinished = "its creation was not finished"
	reasonDefinitionMismatch = "its definition doesn't fit its replicas"
)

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
	case isRetained(all) && len(r.nodesToAsk) > 0: // they may know of an undrop
		f.waitsFor, f.nodesToAsk = "the configurations of its regions", r.nodesToAsk
	default:
		r.definition = withReportedState(r.definition, all)
		if why = s.newTableLayout(&storagepb.RouteRecord{}, nil, r).fillAdoptCommand(adopt); why == "" {
			f.change = adopt
		} else if len(r.nodesToAsk) > 0 { // other replicas may have a lineage
			why, f.waitsFor, f.nodesToAsk = "", "the keys of its regions", r.nodesToAsk
		}
	}
	if why != "" {
		f.state, f.waitsFor, f.forcedChange = stateOrphaned, "a person, because "+why, f.newChange(storagepb.RestoreAction_RESTORE_ACTION_DISCARD)
		f.wouldLose = describeRowsAtRisk(all)
	}
	return f, nil
}

// isRetained reports whether the newest known configuration of each region says that its table was
// dropped.
func isRetained(replicas []reportedReplica) bool {
	newest := map[metasrv.RegionID]*metasrvpb.RegionConfig{}
	for _, r := range replicas {
		if config := r.description.GetConfig(); config.GetConfVersion() > newest[r.Region].GetConfVersion() {
			newest[r.Region] = config
		}
	}
	for _, r := range replicas { // regions outside of the route get no configurations
		lineage := r.description.GetConfig().GetLineage()
		for _, source := range lineage.GetSources() {
			if !lineage.Filling {
				delete(newest, metasrv.RegionID(source.GetRegionId()))
			}
		}
	}
	maps.DeleteFunc(newest, func(_ metasrv.RegionID, config *metasrvpb.RegionConfig) bool { return config.GetLineage().GetFilling() })
	for _, config := range newest {
		if !config.GetTableRetained() {
			return false
		}
	}
	return len(newest) > 0
}

// withReportedState returns a copy of definition that is RETAINED or PUBLIC, as replicas say. A
// stored definition has the state from the time when its replica was created.
func withReportedState(definition *metasrvpb.Table, replicas []reportedReplica) *metasrvpb.Table {
	definition = proto.CloneOf(definition)
	definition.State, definition.Retention = metasrvpb.TableState_TABLE_STATE_PUBLIC, nil
	if isRetained(replicas) {
		definition.State = metasrvpb.TableState_TABLE_STATE_RETAINED
	}
	return definition
}

// fillAdoptCommand fills in the table definition and regions of the command adopt. It returns the
// reason why the table can't be adopted, or "".
func fillAdoptCommand(adopt *storagepb.RestoreTable, definition *metasrvpb.Table, replicas []reportedReplica) string {
	count, why := checkDefinition(adopt.TableId, definition)
	if why != "" {
		return why
	}
	// Without a lineage, the keys of a region follow from the table definition. That works only for
	// the table's original regions, so reject any other region number.
	index := router.SequentialIndex(count)
	if slices.ContainsFunc(replicas, func(r reportedReplica) bool {
		_, ok := index.Position(r.Region.Number())
		return !ok || r.Replica == 0
	}) {
		return reasonDefinitionMismatch
	}
	adopt.Definition = definition
	for _, number := range index.Numbers() {
		adopt.Regions = append(adopt.Regions, &storagepb.RegionRecord{RegionId: uint64(metasrv.NewRegionID(metasrv.TableID(adopt.TableId), number))})
	}
	byRegion := make([][]reportedReplica, count)
	for _, r := range replicas {
		i, _ := index.Position(r.Region.Number())
		byRegion[i] = append(byRegion[i], r)
		addReplica(adopt.Regions[i], r.record())
	}
	incomplete := slices.ContainsFunc(byRegion, func(list []reportedReplica) bool { return len(list) == 0 })
	incomplete = incomplete || slices.ContainsFunc(replicas, reportedReplica.awaitsBackupRows)
	if incomplete && !slices.ContainsFunc(replicas, func(r reportedReplica) bool { return r.hasBeenUsed(configVersion{1, 1}) }) {
		return reasonCreationUnfinished
	}
	adopt.Replicas = inferReplicationFactor(byRegion)
	return ""
}

// checkDefinition returns the number of regions in the definition of a table, or the reason why
// the definition can't be adopted.
func checkDefinition(table uint64, definition *metasrvpb.Table) (count int, why string) {
	count, err := router.CountRegions(definition)
	switch {
	case err != nil:
		return 0, fmt.Sprintf("its definition is invalid: %v", err)
	case state.CheckNoUnknownFields(definition) != nil:
		return 0, "its definition is from a later release of metasrv"
	case definition.Id != table:
		return 0, reasonDefinitionMismatch
	}
	return count, ""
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
	text := fmt.Sprintf("all rows of %s on %s", plural.Count(len(rows), "region"), formatNodes(nodes))
	if total > 0 {
		text += fmt.Sprintf(", about %d", total)
	}
	return text
}
