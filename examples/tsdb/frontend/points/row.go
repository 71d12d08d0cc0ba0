package points

import (
	"context"
	"fmt"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// rowBuilder converts points to rows of one table.
type rowBuilder struct {
	table      *cluster.Table
	rows       *sparse.Rows
	timeColumn int
	// required has the columns that each point must have. A missing tag is empty, as in InfluxDB.
	required []int
	// indexByName caches indexOf.
	indexByName map[string]int
	types       typeCache
	buffer      sparse.Row
}

// typeCache caches column.ToSQL.
type typeCache map[columnType]sql.Type

type columnType struct {
	stored metasrvpb.DataType
	native string
}

func (types typeCache) of(c *metasrvpb.Column) sql.Type {
	key := columnType{c.GetType(), c.GetNativeType()}
	t, known := types[key]
	if !known {
		t = column.ToSQL(c)
		types[key] = t
	}
	return t
}

func newRowBuilder(t *cluster.Table) (*rowBuilder, error) {
	at, err := findTimeColumn(t)
	if err != nil {
		return nil, err
	}
	r := &rowBuilder{table: t, rows: sparse.New(t.Schema), timeColumn: at, indexByName: map[string]int{}, types: typeCache{}}
	for i, c := range t.Schema.GetColumns() {
		if (r.rows.IsKey(i) || !c.GetNullable()) && r.rows.Value(nil, i).IsNull() {
			r.required = append(r.required, i)
		}
	}
	return r, nil
}

func (r *rowBuilder) column(i int) *metasrvpb.Column { return r.table.Schema.GetColumns()[i] }

// indexOf returns the index of the named column, or -1.
func (r *rowBuilder) indexOf(name string) int {
	i, known := r.indexByName[name]
	if !known {
		if _, i = r.table.Column(name); len(r.indexByName) < 2*cluster.MaxColumns {
			r.indexByName[name] = i
		}
	}
	return i
}

// convert returns the row of p, which is valid until the next call, and the values of p for which
// the table has no column.
func (r *rowBuilder) convert(ctx context.Context, p Point) (row sparse.Row, unknown []Value, err error) {
	row = r.buffer[:0]
	row = append(row, sparse.Cell{Column: r.timeColumn})
	for _, v := range p.Values {
		i := r.indexOf(v.Name)
		switch {
		case i < 0:
			unknown = append(unknown, v)
			continue
		case i == r.timeColumn:
			return nil, nil, fmt.Errorf("%q is the column for the time of points", v.Name)
		}
		stored, err := convertValue(ctx, v, r.column(i), r.types.of(r.column(i)))
		if err != nil {
			return nil, nil, fmt.Errorf("%q: %w", v.Name, err)
		}
		row = append(row, sparse.Cell{Column: i, Value: column.ToPartitionValue(stored)})
	}
	ts, err := encodeTimestamp(ctx, p.Time, r.types.of(r.column(r.timeColumn)))
	if err != nil {
		return nil, nil, err
	}
	row[0].Value, r.buffer = column.ToPartitionValue(ts), row
	slices.SortFunc(row, func(a, b sparse.Cell) int { return a.Column - b.Column })
	for i, c := range row[1:] {
		if c.Column == row[i].Column {
			return nil, nil, fmt.Errorf("%q is given twice", r.column(c.Column).GetName())
		}
	}
	for _, i := range r.required {
		if r.rows.Value(row, i).IsNull() {
			return nil, nil, fmt.Errorf("%q is missing, and can't be NULL", r.column(i).GetName())
		}
	}
	return row, unknown, nil
}
