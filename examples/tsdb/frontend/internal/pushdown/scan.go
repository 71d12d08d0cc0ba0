package pushdown

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"

	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// scan takes the place of a table in a rewritten plan. It is not a Table, so no second reduction
// applies to it.
type scan struct {
	sql.Table
	source     Table
	builder    *Builder
	conditions []cluster.Condition
	// reduction may be nil. Columns that it doesn't read are NULL. With aggregates, each row has
	// one more value than the schema: its []query.State.
	reduction *query.Query
	// shared is set if several scans use one result.
	shared *sharedRows
	// lookup may be set in a correlated subquery.
	lookup *lookup
}

// newScan returns the scan for the filters of r, and the filters that it doesn't apply.
func (p planner) newScan(r *relation) (*scan, []sql.Expression) {
	conditions, residual := p.splitFilters(r.filters)
	s := cmp.Or(r.shared, &scan{conditions: conditions}).as(r.table)
	s.builder, s.lookup = p.Builder, p.newLookup(r.filters)
	return s, residual
}

// as returns a copy of s with the schema of t.
func (s scan) as(t Table) *scan {
	s.Table, s.source = t, t
	return &s
}

// withReduction returns n with a table that runs q over the rows of r, grouped by keys or more
// finely. It returns nil if datanodes can't form such groups.
func (p planner) withReduction(n sql.Node, r *relation, keys []sql.Expression, q query.Query) (sql.Node, error) {
	s, residual := p.newScan(r)
	var ok bool
	if q.GroupBy, ok = p.groupTerms(keys, residual); !ok || r.shared != nil {
		return nil, nil
	}
	s.reduction = &q
	return withScan(n, s)
}

// withScan returns the chain of nodes n with s in place of its table.
func withScan(n sql.Node, s *scan) (sql.Node, error) {
	if t, ok := n.(*plan.ResolvedTable); ok {
		return t.ReplaceTable(s)
	}
	child, err := withScan(n.Children()[0], s)
	if err != nil {
		return nil, err
	}
	return n.WithChildren(child)
}

func columnNames(t sql.Table) []string {
	var names []string
	for _, c := range t.Schema() {
		names = append(names, c.Name)
	}
	return names
}

// PartitionRows implements sql.Table.
func (s *scan) PartitionRows(ctx *sql.Context, _ sql.Partition) (sql.RowIter, error) {
	if s.lookup != nil {
		return s.lookUp(ctx)
	}
	return s.read(ctx)
}

func (s *scan) read(ctx *sql.Context) (sql.RowIter, error) {
	if s.reduction == nil {
		return s.source.Scan(ctx, s.conditions)
	}
	iter := &reducedIter{scan: s}
	for _, c := range s.Schema() {
		iter.positions = append(iter.positions, slices.Index(s.reduction.Columns, c.Name))
	}
	var err error
	if s.shared != nil {
		iter.rows, err = s.shared.open(ctx, s)
	} else {
		iter.rows, err = s.reduce(ctx)
	}
	if err != nil {
		return nil, s.builder.ToSQLError(err)
	}
	return iter, nil
}

func (s *scan) reduce(ctx *sql.Context) (*query.Result, error) {
	return s.builder.Cluster.Reduce(ctx, s.source.Definition(), s.conditions, *s.reduction)
}

// reducedIter converts the result of a reduction to the rows of a table.
type reducedIter struct {
	scan *scan
	rows interface {
		Next() (query.Row, error)
		Close()
	}
	// positions has the index in query.Row.Values for each column of the schema, or -1.
	positions []int
}

// Next implements sql.RowIter.
func (i *reducedIter) Next(*sql.Context) (sql.Row, error) {
	reduced, err := i.rows.Next()
	if errors.Is(err, io.EOF) {
		return nil, io.EOF
	}
	if err != nil {
		return nil, i.scan.builder.ToSQLError(err)
	}
	row := make(sql.Row, len(i.positions), len(i.positions)+1)
	for j, c := range i.scan.Schema() {
		if at := i.positions[j]; at >= 0 {
			if row[j], err = decode(c.Type, reduced.Values[at]); err != nil {
				return nil, fmt.Errorf("column %s: %w", c.Name, err)
			}
		}
	}
	if len(reduced.States) > 0 {
		row = append(row, reduced.States)
	}
	return row, nil
}

// Close implements sql.RowIter.
func (i *reducedIter) Close(*sql.Context) error {
	i.rows.Close()
	return nil
}

// decode converts a stored value to the engine's value of type t.
func decode(t sql.Type, v partition.Value) (any, error) {
	if v.Type() == metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
		return column.Decode(t, column.Timestamp(v.Int64()))
	}
	return column.Decode(t, batch.FromTyped(v))
}

// sharedRows is the result of a reduction that is read once and used many times.
type sharedRows struct {
	once sync.Once
	rows []query.Row
	err  error
	// indexes belong to the subquery that reads the rows.
	indexes map[string]*index
}

func (r *sharedRows) open(ctx *sql.Context, s *scan) (*sliceRows, error) {
	r.once.Do(func() { r.err = r.load(ctx, s) })
	return &sliceRows{r.rows}, r.err
}

func (r *sharedRows) load(ctx *sql.Context, s *scan) error {
	result, err := s.reduce(ctx)
	if err != nil {
		return err
	}
	defer result.Close()
	for {
		row, err := result.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		r.rows = append(r.rows, row)
	}
}

type sliceRows struct{ rest []query.Row }

func (r *sliceRows) Next() (query.Row, error) {
	if len(r.rest) == 0 {
		return query.Row{}, io.EOF
	}
	row := r.rest[0]
	r.rest = r.rest[1:]
	return row, nil
}

func (*sliceRows) Close() {}
