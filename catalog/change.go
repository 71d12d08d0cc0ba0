package catalog

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// MaxSchemaBytes limits the growth of a schema by changes, because heartbeats carry it.
const MaxSchemaBytes = 1 << 20

// Change is the checked outcome of a ChangeTable command, before it is stored.
type Change struct {
	// Table is the record as it is stored.
	Table *storagepb.TableRecord
	// Schema is the table's next schema.
	Schema *metasrvpb.TableSchema
	// Empty is true if the table already has the name and the schema that the command wants.
	Empty bool
	// MinInSync is the requested minimum of in-sync replicas, which the route holds, or nil.
	MinInSync *uint32

	name metasrv.TableName
	// idFloor is above the column ids that were given out before the last restore.
	idFloor uint64
	// retiresNames is true if a column was dropped or renamed.
	retiresNames bool
}

// PlanChange checks cmd against the state, and returns its outcome.
func PlanChange(v state.View, cmd *storagepb.ChangeTable) (*Change, error) {
	table, err := tableToChange(v, cmd)
	if err != nil {
		return nil, err
	}
	before := versioned(ReplicaSchema(table))
	c := &Change{Table: table, Schema: proto.CloneOf(before), name: Name(table), idFloor: state.VersionRate.MinAfterRestore(v)}
	if len(cmd.Changes) == 1 && schema.IsMinInSync(cmd.Changes[0]) { // it must work whatever the schema is
		c.Empty = true
		return c, c.apply(cmd.Changes[0])
	}
	if cmd.Replacement != nil || table.ReplicaSchema != nil {
		if err := c.follow(cmp.Or(cmd.Replacement, table.Schema)); err != nil {
			return nil, err
		}
	}
	for _, step := range cmd.Changes {
		if err := c.apply(step); err != nil {
			return nil, err
		}
	}
	c.Empty = cmd.Replacement == nil && table.ReplicaSchema == nil && c.name == Name(table) && proto.Equal(before, c.Schema)
	return c, c.check(v, before)
}

func tableToChange(v state.View, cmd *storagepb.ChangeTable) (table *storagepb.TableRecord, err error) {
	if cmd.Name != nil {
		table, err = FindTable(v, NameOf(cmd.Name))
	} else {
		table, err = GetPublicTable(v, metasrv.TableID(cmd.TableId))
	}
	switch expected := cmd.ExpectedSchemaVersion; {
	case err != nil:
		return nil, err
	case CheckID(table, cmd.TableId) != nil:
		return nil, CheckID(table, cmd.TableId)
	case (expected != 0 || cmd.Replacement != nil) && expected != table.SchemaVersion:
		return nil, metasrv.ErrSchemaVersionChanged.With("the schema of table %q has version %d, not %d", Name(table), table.SchemaVersion, expected)
	case table.Schema == nil:
		return nil, metasrv.InvalidArgument("table_name", "table %q was created without columns that metasrv knows", Name(table))
	}
	return table, nil
}

// CheckID returns ErrTableNotFound if a table that was found by its name has another id than the
// caller means. The id 0 matches any table.
func CheckID(table *storagepb.TableRecord, id uint64) error {
	if id != 0 && id != table.Id {
		return metasrv.ErrTableNotFound.With("table %q has id %d, not %d", Name(table), table.Id, id)
	}
	return nil
}

func (c *Change) check(v state.View, before *metasrvpb.TableSchema) error {
	if n := len(c.Schema.Columns); n == 0 || n > MaxColumns {
		return metasrv.InvalidArgument("schema.columns", "would have %d columns, 1 to %d are allowed", n, MaxColumns)
	}
	if err := validateOptions("schema.options", c.Schema.Options); err != nil {
		return err
	}
	if _, err := parseThroughput("schema.options", c.Schema.Options, before.Options); err != nil {
		return err
	}
	if size := proto.Size(c.Schema); size > max(MaxSchemaBytes, proto.Size(before)) {
		return metasrv.InvalidArgument("schema", "would have %d bytes, at most %d are allowed", size, MaxSchemaBytes)
	}
	if c.name != Name(c.Table) {
		return checkNameFree(v, c.name)
	}
	return nil
}

// NewNames reports whether the change gives any column a name that it didn't have. taken is such a
// name that another column has before the change, or "". Call it before Store.
func (c *Change) NewNames() (has bool, taken string) {
	owners := map[string]uint64{}
	for _, column := range versioned(ReplicaSchema(c.Table)).Columns {
		owners[column.Name] = column.Id
	}
	for _, column := range c.Schema.Columns {
		owner, used := owners[column.Name]
		if used && owner != column.Id {
			return true, column.Name
		}
		has = has || !used
	}
	return has, ""
}

// Store updates c.Table and stores it. routeVersion is the first route version with the change.
func (c *Change) Store(tx state.Tx, routeVersion uint64) {
	c.Table.Schema, c.Table.ReplicaSchema = c.Schema, nil
	raiseVersion(c.Table)
	if c.retiresNames {
		c.Schema.MinVersion, c.Schema.MinRouteVersion = c.Schema.Version, routeVersion
	}
	PutUnderName(tx, c.Table, c.name.Table)
}

// PutUnderName stores a PUBLIC table under its own name, or under a free name in its schema.
func PutUnderName(tx state.Tx, table *storagepb.TableRecord, name string) {
	if name != table.Name.TableName {
		tx.Delete(nameKey(Name(table)))
		table.Name.TableName = name
		raiseSharedVersion(table)
		tx.Put(nameKey(Name(table)), encodeID(metasrv.TableID(table.Id)))
	}
	putTable(tx, table)
}

// RefuseOlderRoutes makes datanodes refuse requests from before the schema version that the same
// command has given to table. routeVersion is the first route version with that schema.
func RefuseOlderRoutes(tx state.Tx, table *storagepb.TableRecord, routeVersion uint64) {
	for _, s := range []*metasrvpb.TableSchema{table.Schema, ReplicaSchema(table)} {
		s.MinVersion, s.MinRouteVersion = s.Version, routeVersion
	}
	putTable(tx, table)
}
