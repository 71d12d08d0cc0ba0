package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ChangeTableMinVersion is the command version that introduced CHANGE_TABLE and versioned schemas.
const ChangeTableMinVersion = 4

// TableIdentityMinVersion is the command version from which renames invalidate routes, and drops
// and placement rules can name the id of a table.
const TableIdentityMinVersion = 5

const recordReplicaSchemaVersionField = 20

// ReplicaSchemaVersionIn returns the TableSchema.version of the encoded table record in value.
func ReplicaSchemaVersionIn(value []byte) uint64 {
	version, _ := state.Field(value, recordReplicaSchemaVersionField)
	return version
}

// MinVersionForSchema returns the command version that the schema in cmd requires, or 0.
func MinVersionForSchema[C interface{ GetSchema() *metasrvpb.TableSchema }](cmd C) uint32 {
	if hasVersionedFields(cmd.GetSchema()) {
		return ChangeTableMinVersion
	}
	return 0
}

func hasVersionedFields(s *metasrvpb.TableSchema) bool {
	return s.GetVersion()|s.GetMinVersion()|s.GetMinRouteVersion()|s.GetLastColumnId()|s.GetTtlMs() != 0 ||
		slices.ContainsFunc(s.GetColumns(), func(c *metasrvpb.Column) bool { return c.GetId() != 0 || c.GetOriginalName() != "" })
}

// unversioned returns s without the fields that only metasrv sets. It copies s if s has any.
func unversioned(s *metasrvpb.TableSchema) *metasrvpb.TableSchema {
	if !hasVersionedFields(s) {
		return s
	}
	s = proto.CloneOf(s)
	s.Version, s.MinVersion, s.MinRouteVersion, s.LastColumnId, s.TtlMs = 0, 0, 0, 0, 0
	for _, c := range s.Columns {
		c.Id, c.OriginalName = 0, ""
	}
	return s
}

// versioned returns a copy of s that has a version and column ids.
func versioned(s *metasrvpb.TableSchema) *metasrvpb.TableSchema {
	if s = proto.CloneOf(s); s.Version == 0 {
		s.Version, s.LastColumnId = 1, uint64(len(s.Columns))
		for i, c := range s.Columns {
			c.Id, c.OriginalName = uint64(i)+1, c.Name
		}
	}
	return s
}

// InitialSchema returns the schema of a table that is created with requested. If requested has a
// version, the result has column ids, and an invalid option ttl is ErrInvalidArgument.
func InitialSchema(requested *metasrvpb.TableSchema) (*metasrvpb.TableSchema, error) {
	if requested.GetVersion() == 0 {
		return unversioned(requested), nil
	}
	s := versioned(unversioned(requested))
	return s, applyTTLOption(s)
}

// applyTTLOption sets s.TtlMs from the options.
func applyTTLOption(s *metasrvpb.TableSchema) error {
	s.TtlMs = 0
	if text, ok := s.Options[schema.OptionTTL]; ok {
		if err := schema.SetTTL(s, text); err != nil {
			return err
		}
	}
	if s.TtlMs != 0 && findColumn(s, s.TimeIndex).GetType() != metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
		return metasrv.InvalidArgument(schema.OptionTTL, "needs a time index of the type TIMESTAMP")
	}
	return nil
}

// raiseVersion gives a table a schema version that its datanodes must store.
func raiseVersion(table *storagepb.TableRecord) {
	table.SchemaVersion = max(table.SchemaVersion, table.Schema.Version) + 1
	table.Schema.Version, ReplicaSchema(table).Version = table.SchemaVersion, table.SchemaVersion
}

// checkUnversioned refuses to replace a schema that datanodes follow.
func checkUnversioned(table *storagepb.TableRecord) error {
	if table.Schema.GetVersion() != 0 {
		return metasrv.InvalidArgument("schema", "of table %q has a version, so it can't be replaced: use ChangeTable", Name(table))
	}
	return nil
}
