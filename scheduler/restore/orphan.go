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

// maxTableIDGap is how far the id of an orphaned table may be above the next table id. So a wrong
// report can't use up all ids.
const maxTableIDGap = 1 << 24

// reasonUnfinished says why the empty replicas of a table are not adopted.
const reasonUnfinished = "its creation was not finished"

func (s *scan) isPlausible(id metasrv.TableID) bool {
	return id < catalog.NextTableID(s.view)+maxTableIDGap
}

// inspectOrphans decides about the replicas of a table that the state lacks. taken is true if
// another table has its id. It returns nil if there are no such replicas.
func (s *scan) inspectOrphans(id metasrv.TableID, taken bool) (*finding, error) {
	outcome, err := router.Restored(s.view, id)
	if err != nil {
		return nil, err
	}
	isOrphan, err := router.Orphans(s.view, id)
	if err != nil {
		return nil, err
	}
	r := s.reportsOf(id, func(r heartbeat.RegionReport) bool { return isOrphan(r.Replica) })
	all := r.all()
	if len(all) == 0 {
		return nil, nil
	}
	f := &finding{id: id, name: r.definition.GetTableName(), state: waiting, waitsFor: "its adoption", unknown: true}
	adopt := f.action(storagepb.RestoreAction_RESTORE_ACTION_ADOPT)
	why := ""
	switch {
	case outcome.DroppedTable.GetState() == metasrvpb.TableState_TABLE_STATE_CREATING && !anyServed(all, outcome.DroppedRoute):
		f.name, why = outcome.DroppedTable.Name, reasonUnfinished
	case outcome.DroppedTable != nil:
		f.name, f.change = outcome.DroppedTable.Name, adopt
	case taken || !s.isPlausible(id):
		why = "its id can't be used"
	case r.changed, r.definition == nil && len(r.undescribed) > 0:
		f.waitsFor, f.nodesToAsk = "its definition", r.undescribed
	case r.definition == nil:
		why = "no datanode has its definition"
	default:
		if why = fillAdoption(adopt, r.definition, all); why == "" {
			f.change = adopt
		}
	}
	if why != "" {
		f.state, f.waitsFor, f.forced = orphaned, "a person, because "+why, f.action(storagepb.RestoreAction_RESTORE_ACTION_DISCARD)
		f.wouldLose = describeRows(all)
	}
	return f, nil
}

// fillAdoption adds the definition and the regions of a table to the command that adopts it. It
// returns why the table can't be adopted, or "".
func fillAdoption(adopt *storagepb.RestoreTable, definition *metasrvpb.Table, replicas []replica) string {
	count, err := router.RegionsIn(definition)
	// Datanodes don't report the partition of a region. It is known only if the table still has the
	// regions of its creation.
	index := router.SequentialIndex(count)
	unexpected := func(r replica) bool {
		_, ok := index.Position(r.Region.Number())
		return !ok || r.Replica == 0
	}
	switch {
	case err != nil:
		return fmt.Sprintf("its definition is invalid: %v", err)
	case state.Known(definition) != nil:
		return "its definition is from a later release of metasrv"
	case definition.Id != adopt.TableId, slices.ContainsFunc(replicas, unexpected):
		return "its definition doesn't fit its replicas"
	}
	adopt.Definition = definition
	for _, number := range index.Numbers() {
		adopt.Regions = append(adopt.Regions, &storagepb.RegionRecord{RegionId: uint64(metasrv.NewRegionID(metasrv.TableID(adopt.TableId), number))})
	}
	byRegion := make([][]replica, count)
	for _, r := range replicas {
		i, _ := index.Position(r.Region.Number())
		byRegion[i] = append(byRegion[i], r)
		addReplica(adopt.Regions[i], &storagepb.ReplicaRecord{ReplicaId: r.id(), NodeId: uint64(r.node), StorageGeneration: r.storage})
	}
	incomplete := slices.ContainsFunc(byRegion, func(list []replica) bool { return len(list) == 0 })
	if incomplete && !slices.ContainsFunc(replicas, func(r replica) bool { return r.wasServed(version{1, 1}) }) {
		return reasonUnfinished
	}
	adopt.Replicas = wantedReplicas(byRegion)
	return ""
}

// wantedReplicas returns the number of replicas that the regions of a table should have. The
// definition lacks it, so it is the median of the regions. A move adds a replica to a few of them.
func wantedReplicas(byRegion [][]replica) uint32 {
	var counts []int
	for _, reported := range byRegion {
		n := len(reported)
		if c := compare(evidence{reported: reported}); c.configIsLatest {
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

// describeRows tells operators how much data some replicas hold.
func describeRows(replicas []replica) string {
	var nodes []metasrv.NodeID
	rows, total := map[metasrv.RegionID]uint64{}, uint64(0)
	for _, r := range replicas {
		nodes = append(nodes, r.node)
		rows[r.Region] = max(rows[r.Region], r.Rows)
	}
	for _, n := range rows {
		total += n
	}
	text := fmt.Sprintf("all rows of %s on %s", plural(len(rows), "region"), nodeList(nodes))
	if total > 0 {
		text += fmt.Sprintf(", about %d", total)
	}
	return text
}
