package store

import (
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxColumns keeps a row within SQLite's limits.
const maxColumns = 1000

// table maps one version of a table's schema to SQLite. It is immutable. Columns have generated
// names, which keeps user-supplied names out of SQL, and makes a rename free.
type table struct {
	// definition describes the replica, with the current name and schema of its table.
	definition *tsdbpb.CreateRegionRequest
	// schema is the current schema, and base is the schema that the file was created with.
	schema, base *metasrvpb.TableSchema
	// These maps lead to indexes of schema's columns.
	index, byOriginalName map[string]int
	byID                  map[uint64]int
	// names has the SQLite name of each column of schema.
	names []string
	// addedKey has the indexes of the key columns that base lacks.
	addedKey []int
	// fillers has a value for each NOT NULL column of the file. A log record lacks such a column if
	// the column was dropped, or is newer than the record.
	fillers map[string]any
	// chunked is true if the file has the layout of chunk.go.
	chunked bool
}

// newTable validates the schemas in d and returns their SQLite mapping, or INVALID_ARGUMENT.
// d.Schema is the base schema, and d.Table may have a newer one.
func newTable(d *tsdbpb.CreateRegionRequest, chunked bool) (*table, error) {
	t := &table{chunked: chunked, definition: d, schema: d.GetSchema(), base: d.GetSchema(), index: map[string]int{}}
	if newer := d.GetTable().GetSchema(); newer.GetVersion() > t.base.GetVersion() {
		t.definition, t.schema = proto.CloneOf(d), newer
		t.definition.Schema, t.definition.TableName = newer, d.GetTable().GetTableName()
	}
	schema := t.schema
	if n := len(schema.GetColumns()); n == 0 || n > maxColumns {
		return nil, metasrv.InvalidArgument("schema", "has %d columns, 1 to %d are allowed", n, maxColumns)
	}
	for i, c := range schema.GetColumns() {
		name := c.GetName()
		if name == "" {
			return nil, metasrv.InvalidArgument("schema", "column %d has no name", i)
		}
		if _, twice := t.index[name]; twice {
			return nil, metasrv.InvalidArgument("schema", "column %q is given twice", name)
		}
		if _, ok := sqlTypes[c.GetType()]; !ok {
			return nil, metasrv.InvalidArgument("schema", "column %q has the unknown type %s", name, c.GetType())
		}
		t.index[name] = i
	}
	key := schema.GetPrimaryKey()
	for i, name := range key {
		if _, ok := t.index[name]; !ok || slices.Contains(key[:i], name) {
			return nil, metasrv.InvalidArgument("schema", "primary key column %q is unknown or given twice", name)
		}
	}
	if _, ok := t.index[schema.GetTimeIndex()]; !ok && schema.GetTimeIndex() != "" {
		return nil, metasrv.InvalidArgument("schema", "time index column %q is unknown", schema.GetTimeIndex())
	}
	return t, t.mapColumns()
}

// storedDefinition returns a copy of the definition with the base schema, as newTable takes it.
func (t *table) storedDefinition() *tsdbpb.CreateRegionRequest {
	d := proto.CloneOf(t.definition)
	d.Schema = t.base
	return d
}

// format returns the lowest file format that can hold t.
func (t *table) format() int {
	if t.chunked {
		return chunkedFileFormat
	}
	if t.schema.GetVersion() > 0 {
		return changedFileFormat
	}
	return fileFormat
}

// hasPrimaryKey reports whether the table has a primary key, in which case writes are upserts.
func (t *table) hasPrimaryKey() bool { return len(t.schema.GetPrimaryKey()) > 0 }

// hasUndo reports whether log records can overwrite or delete rows, which needs undo tables.
func (t *table) hasUndo() bool { return t.hasPrimaryKey() || t.format() == changedFileFormat }

var sqlTypes = map[metasrvpb.DataType]string{
	metasrvpb.DataType_DATA_TYPE_BOOL:      "INTEGER",
	metasrvpb.DataType_DATA_TYPE_INT64:     "INTEGER",
	metasrvpb.DataType_DATA_TYPE_UINT64:    "INTEGER",
	metasrvpb.DataType_DATA_TYPE_FLOAT64:   "REAL",
	metasrvpb.DataType_DATA_TYPE_STRING:    "TEXT",
	metasrvpb.DataType_DATA_TYPE_BYTES:     "BLOB",
	metasrvpb.DataType_DATA_TYPE_TIMESTAMP: "INTEGER",
}

func baseColumnName(position int) string { return fmt.Sprintf("c%d", position) }

// createClusteredSQL takes the name, the columns and the key of an SQLite table.
const createClusteredSQL = "CREATE TABLE IF NOT EXISTS %s (%s, PRIMARY KEY (%s)) STRICT, WITHOUT ROWID"

// createSQL returns the statements that create a segment with the base columns, unless it exists.
// Rows are clustered by the primary key. The time column gets an index, unless it leads that key.
func (t *table) createSQL(g segment) []string {
	if t.chunked {
		return t.createChunksSQL()
	}
	var columns []string
	for i, c := range t.base.GetColumns() {
		definition := baseColumnName(i) + " " + sqlTypes[c.GetType()]
		if batch.IsRequiredColumn(t.base, c) {
			definition += " NOT NULL"
		}
		columns = append(columns, definition)
	}
	if g.extended {
		columns = append(columns, addedKeyColumn+" BLOB NOT NULL")
	}
	key := t.key(g)
	statements := []string{fmt.Sprintf(createClusteredSQL, g.data, commaList(columns), commaList(key))}
	if !t.hasPrimaryKey() {
		statements[0] = fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (%s) STRICT", g.data, commaList(columns))
		columns = append(columns, "rowid INTEGER")
	}
	if t.hasUndo() {
		statements = append(statements, fmt.Sprintf(createClusteredSQL, g.undo, "seq INTEGER NOT NULL, "+commaList(columns), "seq, "+commaList(key)))
	}
	if column := t.timeColumn(); column != "" && column != key[0] {
		statements = append(statements, fmt.Sprintf("CREATE INDEX IF NOT EXISTS %[1]s_time ON %[1]s (%s)", g.data, column))
	}
	return statements
}

// toSQL converts v to its SQLite representation. A uint64 is offset into the int64 range, which
// preserves the sort order.
func toSQL(v any) any {
	switch x := v.(type) {
	case bool:
		if x {
			return int64(1)
		}
		return int64(0)
	case uint64:
		return int64(x ^ 1<<63)
	case []byte:
		if x == nil {
			return []byte{}
		}
	}
	return v
}

// fromSQL converts a value read from SQLite back to the column type t. It is the inverse of toSQL.
func fromSQL(v any, t metasrvpb.DataType) (any, error) {
	if v == nil {
		return nil, nil
	}
	switch t {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		if x, ok := v.(int64); ok {
			return x != 0, nil
		}
	case metasrvpb.DataType_DATA_TYPE_UINT64:
		if x, ok := v.(int64); ok {
			return uint64(x) ^ 1<<63, nil
		}
	case metasrvpb.DataType_DATA_TYPE_BYTES:
		if x, ok := v.([]byte); ok && x == nil {
			return []byte{}, nil
		}
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		if x, ok := v.(float64); ok && math.IsNaN(x) {
			return nil, fmt.Errorf("%w: NaN is stored", ErrDamaged)
		}
	}
	return v, nil
}
