package catalog

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxReportedNumber keeps a corrupt report from exhausting versions or column ids.
const maxReportedNumber = 1 << 53

// CheckReportedSchema returns ErrInvalidArgument if table can't take the name and the schema from a
// definition that a datanode has reported.
func CheckReportedSchema(table *storagepb.TableRecord, definition *metasrvpb.Table) error {
	s := definition.GetSchema()
	if err := checkColumnIDs(s); err != nil {
		return err
	}
	if definition.GetId() != table.Id || s.GetMinVersion() > s.GetVersion() ||
		max(s.GetVersion(), s.GetMinRouteVersion(), s.GetLastColumnId()) > maxReportedNumber {
		return metasrv.InvalidArgument("schema", "is of another table, or has implausible versions")
	}
	return cmp.Or(NameOf(definition.TableName).Validate(), ValidateAlteredSchema("schema", s), checkPartitionColumns(table, s))
}

// checkColumnIDs returns ErrInvalidArgument unless each column of s has an id of its own.
func checkColumnIDs(s *metasrvpb.TableSchema) error {
	ids := map[uint64]bool{0: true}
	for _, c := range s.GetColumns() {
		if ids[c.GetId()] || c.GetId() > s.LastColumnId {
			return metasrv.InvalidArgument("schema.columns", "column %q has the invalid id %d", c.GetName(), c.GetId())
		}
		ids[c.Id] = true
	}
	return nil
}

// AdoptSchema gives a restored table the name and the schema of a checked definition. If the name
// is in use, it appends the id to the name, as Reinstate does.
func AdoptSchema(tx state.Tx, table *storagepb.TableRecord, definition *metasrvpb.Table) {
	table.Schema, table.SchemaVersion = definition.Schema, max(table.SchemaVersion+1, definition.Schema.Version)
	table.ReplicaSchema = nil
	if keepsNameReserved(table.State) {
		PutUnderName(tx, table, availableName(tx, table, definition.TableName.TableName))
		return
	}
	table.Name.TableName = definition.TableName.TableName
	putTable(tx, table)
}

// HasSubstituteName reports whether a table still has a name that availableName has made up.
func HasSubstituteName(table *storagepb.TableRecord) bool {
	return strings.HasSuffix(table.Name.TableName, fmt.Sprintf("_%d", table.Id))
}

// availableName returns wanted, with the table's id appended while another table has that name.
func availableName(v state.View, table *storagepb.TableRecord, wanted string) string {
	name := Name(table)
	for suffix := ""; ; suffix += fmt.Sprintf("_%d", table.Id) {
		name.Table = strings.ToValidUTF8(wanted[:min(len(wanted), max(0, metasrv.MaxNameLength-len(suffix)))], "") + suffix
		if id, _, taken := NamedTable(v, name); !taken || uint64(id) == table.Id {
			return name.Table
		}
	}
}
