package engine

import (
	"io"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
)

// optionComment is the schema option that stores the table's COMMENT.
const optionComment = "comment"

// table adapts a cluster.Table to sql.Table. It carries one query's projection.
type table struct {
	store Store
	t     *cluster.Table
	// columns and schema both describe the projected columns, in metasrv's and go-mysql-server's
	// types respectively.
	columns   []*metasrvpb.Column
	schema    sql.Schema
	projected bool
}

var (
	_ sql.ProjectedTable   = (*table)(nil)
	_ sql.PrimaryKeyTable  = (*table)(nil)
	_ sql.InsertableTable  = (*table)(nil)
	_ sql.ReplaceableTable = (*table)(nil)
	_ sql.CommentedTable   = (*table)(nil)
	_ sql.Databaseable     = (*table)(nil)
)

func newTable(store Store, t *cluster.Table) *table {
	columns := t.Schema.GetColumns()
	return &table{store: store, t: t, columns: columns, schema: sqlSchema(t, columns)}
}

func sqlSchema(t *cluster.Table, columns []*metasrvpb.Column) sql.Schema {
	schema := make(sql.Schema, len(columns))
	for i, c := range columns {
		schema[i] = &sql.Column{
			Name:           c.GetName(),
			Type:           column.ToSQL(c),
			Nullable:       c.GetNullable(),
			Source:         t.Name.Table,
			DatabaseSource: t.Name.Schema,
			PrimaryKey:     slices.Contains(t.Schema.GetPrimaryKey(), c.GetName()),
			Comment:        c.GetComment(),
		}
		if schema[i].PrimaryKey && c.GetId() != 0 && c.GetOriginalName() == "" { // older INSERTs lack an added tag
			schema[i].Default = sql.NewUnresolvedColumnDefaultValue("''")
		}
	}
	return schema
}

// Name implements sql.Table.
func (t *table) Name() string { return t.t.Name.Table }

// String implements sql.Table.
func (t *table) String() string { return t.Name() }

// Database implements sql.Databaseable.
func (t *table) Database() string { return t.t.Name.Schema }

// Schema implements sql.Table.
func (t *table) Schema() sql.Schema { return t.schema }

// Collation implements sql.Table.
func (t *table) Collation() sql.CollationID { return column.Collation }

// Comment implements sql.CommentedTable.
func (t *table) Comment() string { return currentComment(t.t) }

// PrimaryKeySchema implements sql.PrimaryKeyTable.
func (t *table) PrimaryKeySchema() sql.PrimaryKeySchema {
	all := sqlSchema(t.t, t.t.Schema.GetColumns())
	var ordinals []int
	for _, k := range t.t.Schema.GetPrimaryKey() {
		if _, i := t.t.Column(k); i >= 0 {
			ordinals = append(ordinals, i)
		}
	}
	return sql.NewPrimaryKeySchema(all, ordinals...)
}

// WithProjections implements sql.ProjectedTable.
func (t *table) WithProjections(names []string) sql.Table {
	p := *t
	p.projected = true
	p.columns = make([]*metasrvpb.Column, 0, len(names))
	for _, n := range names {
		if c, i := t.t.Column(n); i >= 0 {
			p.columns = append(p.columns, c)
		}
	}
	p.schema = sqlSchema(t.t, p.columns)
	for _, c := range p.schema {
		if i := t.schema.IndexOfColName(c.Name); i >= 0 {
			c.Type = t.schema[i].Type // may come from withDumpTypes
		}
	}
	return &p
}

// Projections implements sql.ProjectedTable.
func (t *table) Projections() []string {
	if !t.projected {
		return nil
	}
	names := make([]string, len(t.columns))
	for i, c := range t.columns {
		names[i] = c.GetName()
	}
	return names
}

// singlePartition presents the whole table as one sql.Partition, because Store.Scan already reads
// the regions in parallel.
type singlePartition struct{}

// Key implements sql.Partition.
func (singlePartition) Key() []byte { return []byte("whole") }

// Partitions implements sql.Table.
func (t *table) Partitions(*sql.Context) (sql.PartitionIter, error) {
	return sql.PartitionsToPartitionIter(singlePartition{}), nil
}

// PartitionRows implements sql.Table.
func (t *table) PartitionRows(ctx *sql.Context, _ sql.Partition) (sql.RowIter, error) {
	return t.Scan(ctx, nil)
}

// Definition implements pushdown.Table.
func (t *table) Definition() *cluster.Table { return t.t }

// Scan implements pushdown.Table.
func (t *table) Scan(ctx *sql.Context, conditions []cluster.Condition) (sql.RowIter, error) {
	rows, err := t.store.Scan(withReadFrom(ctx), t.t, cluster.Query{Columns: t.columns, Conditions: conditions})
	if err != nil {
		return nil, toMySQLError(err)
	}
	return &rowIter{rows: rows, table: t}, nil
}

// rowIter adapts a cluster.RowIter to sql.RowIter, converting each value.
type rowIter struct {
	rows  cluster.RowIter
	table *table
}

// Next implements sql.RowIter.
func (i *rowIter) Next(ctx *sql.Context) (sql.Row, error) {
	stored, err := i.rows.Next()
	if err == io.EOF { //nolint:errorlint // io.EOF is never wrapped here
		return nil, io.EOF
	}
	if err != nil {
		return nil, toMySQLError(err)
	}
	i.table.noteTimes(ctx, stored)
	row := make(sql.Row, len(stored))
	for j, v := range stored {
		if row[j], err = column.Decode(i.table.schema[j].Type, v); err != nil {
			return nil, sqlError(erDataOutOfRange, "22003", "column %s: %s", i.table.schema[j].Name, err)
		}
	}
	return row, nil
}

// Close implements sql.RowIter.
func (i *rowIter) Close(*sql.Context) error {
	i.rows.Close()
	return nil
}
