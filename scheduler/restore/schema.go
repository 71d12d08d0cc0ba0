package restore

import (
	"cmp"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// reportedSchema is the newest schema of a table on any datanode.
type reportedSchema struct {
	version uint64
	// nodes have that version. nodesToAsk are those that can still send its definition.
	nodes, nodesToAsk []metasrv.NodeID
	definition        *metasrvpb.Table
}

// newestSchema counts all reports, because a datanode only stores schemas that were committed.
func (s *inventoryScan) newestSchema(table metasrv.TableID) (newest reportedSchema) {
	for _, id := range s.nodesByTable[table] {
		reported, _ := s.tracker.Table(id, s.nodes[id].incarnation, table)
		version := uint64(0)
		for _, r := range reported.Replicas {
			version = max(version, r.SchemaVersion)
		}
		if version < newest.version {
			continue
		}
		if version > newest.version {
			newest = reportedSchema{version: version}
		}
		newest.nodes = append(newest.nodes, id)
		if d := reported.Description.GetDefinition(); d.GetSchema().GetVersion() >= version {
			newest.definition = d
		} else if reported.Describes && reported.Description == nil && (s.nodes[id].final || !s.reportDeadlinePassed) {
			newest.nodesToAsk = append(newest.nodesToAsk, id)
		}
	}
	return newest
}

// inspectSchema puts the adoption of a newer schema before the change in f, which may be nil. No
// region is elected earlier, because it could serve a dropped column, and the table could be
// changed from its old schema.
func (s *inventoryScan) inspectSchema(id metasrv.TableID, f *tableInspection) (*tableInspection, error) {
	value, newest := catalog.TableValue(s.view, id), s.newestSchema(id)
	if !catalog.IsMaintained(catalog.StateIn(value)) || newest.version <= catalog.ReplicaSchemaVersionIn(value) {
		return f, nil
	}
	table, err := catalog.GetTable(s.view, id)
	if err != nil {
		return nil, err
	}
	f = cmp.Or(f, &tableInspection{id: id, name: table.Name})
	f.state, f.blockers, f.awaitsSchema = stateWaiting, nil, true
	f.waitsFor = "its newest schema, from " + formatNodes(newest.nodes)
	f.change, f.forcedChange = nil, cmp.Or(f.forcedChange, f.change)
	if newest.definition == nil {
		f.nodesToAsk = append(f.nodesToAsk, newest.nodesToAsk...)
	} else if err := cmp.Or(state.CheckNoUnknownFields(newest.definition), catalog.CheckReportedSchema(table, newest.definition)); err != nil {
		f.waitsFor = fmt.Sprintf("a person, because its schema on %s can't be used: %v", formatNodes(newest.nodes), err)
	} else {
		f.name, f.change, f.forcedChange = newest.definition.TableName, f.newChange(storagepb.RestoreAction_RESTORE_ACTION_ADOPT_SCHEMA), nil
		f.change.Definition = &metasrvpb.Table{Id: table.Id, TableName: f.name, Schema: newest.definition.Schema}
	}
	if f.forcedChange != nil {
		if f.wouldLose != "" {
			f.wouldLose += ", and "
		}
		f.wouldLose += "the columns that were added after the backup"
	}
	return f, nil
}

// isWholeDefinition is false for nil, and for a table that a replica knows only from a SetSchema.
// Such a table has no state, and lacks its partition rule.
func isWholeDefinition(d *metasrvpb.Table) bool {
	return d != nil && (d.Schema.GetVersion() == 0 || d.State != metasrvpb.TableState_TABLE_STATE_UNSPECIFIED)
}
