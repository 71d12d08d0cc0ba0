package pushdown

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/planfix"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// maxLookups is the number of outer rows for which a correlated subquery asks the datanodes.
	// Then it reads the rows for all outer rows into an index.
	maxLookups = 100
	// maxIndexBytes bounds the rows of an index. Beyond it, the lookups go on.
	maxIndexBytes = 32 << 20
	// maxFilteredRows is the number of rows that take as long to filter as a request takes.
	maxFilteredRows = 300
	// maxExpectedValues and maxExpectedBytes bound a list of outer values that narrows an index.
	maxExpectedValues = 500
	maxExpectedBytes  = 64 << 10
)

// lookup describes the scan of a correlated subquery as a part of a scan for all outer rows.
type lookup struct {
	// conditions don't depend on the outer row.
	conditions []cluster.Condition
	// columns must equal values, which sources compute from the outer row.
	columns []*columnRef
	sources []sql.Expression
	values  sql.Row
	// isPartial is true if the outer row has a part in other filters too. hasRange is true if the
	// datanodes can apply one of those.
	isPartial, hasRange bool
}

// index has the rows of a scan for all outer rows, by lookupKey. rows is nil until they are read.
type index struct {
	lookups    int
	rows       map[string][]sql.Row
	isTooLarge bool
	// expected has, for each column, the values to which the scan is narrowed, by lookupKey.
	// A nil map stands for all values.
	expected []map[string]sql.Expression
}

// expectedValues returns the current and the coming values for column i, or nil if they are many.
func (l *lookup) expectedValues(i int, outerRows []sql.Row) map[string]sql.Expression {
	values, size := map[string]sql.Expression{lookupKey(l.values[i : i+1]): l.sources[i]}, 0
	source, isOuter := l.sources[i].(outerValue)
	for _, row := range outerRows {
		if !isOuter || source.position >= len(row) || reflect.TypeOf(row[source.position]) != reflect.TypeOf(l.values[i]) {
			continue
		}
		if key := lookupKey(sql.Row{row[source.position]}); values[key] == nil {
			values[key], size = expression.NewLiteral(row[source.position], source.Type()), size+len(key)
		}
		if len(values) > maxExpectedValues || size > maxExpectedBytes {
			return nil
		}
	}
	return values
}

// count records a lookup, and drops the rows if they don't cover it.
func (x *index) count(ctx *sql.Context, l *lookup) {
	x.lookups++
	for i, v := range l.values {
		if x.lookups == 1 {
			x.expected = append(x.expected, l.expectedValues(i, planfix.OuterRows(ctx)))
		} else if x.expected[i] != nil && x.expected[i][lookupKey(sql.Row{v})] == nil {
			x.expected[i], x.rows = nil, nil
		}
	}
}

// withIndexes lets the correlated subqueries of n keep indexes from one outer row to the next.
func (b Builder) withIndexes(n sql.Node) (sql.Node, error) {
	if b.indexes == nil {
		b.indexes = map[string]*index{}
	}
	if insert, ok := n.(*plan.InsertInto); ok && readsTable(insert.Source) {
		source, err := b.withIndexes(insert.Source)
		return insert.WithSource(source), err
	}
	n, _, err := transform.NodeExprsWithOpaque(n, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
		if s, ok := e.(*plan.Subquery); ok && !s.CanCacheResults() {
			return s.WithExecBuilder(&b), transform.NewTree, nil
		}
		return e, transform.SameTree, nil
	})
	return n, err
}

func isCorrelated(e sql.Expression) bool {
	return transform.InspectExpr(e, func(e sql.Expression) bool {
		_, ok := e.(outerValue)
		return ok
	})
}

// newLookup returns nil outside of correlated subqueries.
func (p planner) newLookup(filters []sql.Expression) *lookup {
	if p.indexes == nil {
		return nil
	}
	l := &lookup{}
	for _, f := range filters {
		left, op, right, _ := asComparison(f)
		c, isColumn := left.(*columnRef)
		switch _, isOuter := right.(outerValue); {
		case !isCorrelated(f):
		case op == eq && isColumn && haveSameKeys(c.Type(), right.Type()) && (isOuter || p.convert(f) != nil):
			l.columns, l.sources, l.values = append(l.columns, c), append(l.sources, right), append(l.values, p.constant(right))
		default:
			l.isPartial, l.hasRange = true, l.hasRange || p.convert(f) != nil
		}
	}
	var residual []sql.Expression
	l.conditions, residual = p.splitFilters(slices.DeleteFunc(slices.Clone(filters), isCorrelated))
	// A reduction may rely on a filter that exceeds the limits of a request here.
	l.isPartial = l.isPartial || slices.ContainsFunc(residual, func(f sql.Expression) bool { return p.convert(f) != nil })
	return l
}

// haveSameKeys reports whether equal values of the two types have the same lookupKey.
func haveSameKeys(a, b sql.Type) bool {
	return types.IsTextOnly(a) && types.IsTextOnly(b) || types.IsInteger(a) && types.IsInteger(b) || types.IsTime(a) && types.IsTime(b)
}

func lookupKey(values sql.Row) string {
	var key []byte
	for _, v := range values {
		if t, ok := v.(time.Time); ok {
			v = t.UnixMicro()
		} else if d, ok := asDecimal(v); ok {
			v = d
		}
		key = strconv.AppendQuote(key, fmt.Sprint(v))
	}
	return string(key)
}

// lookUp returns the rows of s from an index, or else from the datanodes.
func (s *scan) lookUp(ctx *sql.Context) (sql.RowIter, error) {
	l := s.lookup
	if slices.Contains(l.values, nil) {
		return sql.RowsToRowIter(), nil
	}
	if l.isPartial && s.reduction != nil && s.shared == nil {
		return s.read(ctx)
	}
	all, after := s.forAllOuterRows(ctx)
	name, indexes := fmt.Sprintf("%p %v %#v %#v", s.source, l.columns, all.conditions, all.reduction), s.builder.indexes
	if s.shared != nil {
		indexes = s.shared.indexes
	}
	x := cmp.Or(indexes[name], &index{})
	indexes[name] = x
	if x.count(ctx, l); x.rows == nil && x.lookups > after && !x.isTooLarge {
		for i := 0; i < len(l.columns) && s.shared == nil; i++ {
			all.conditions = append(planner{ctx: ctx}.convertIn(l.columns[i], slices.Collect(maps.Values(x.expected[i]))), all.conditions...)
		}
		if err := x.load(ctx, all); err != nil {
			return nil, err
		}
	}
	rows := x.rows[lookupKey(l.values)]
	if x.rows == nil || l.hasRange && len(rows) > maxFilteredRows && s.shared == nil {
		return s.read(ctx)
	}
	return sql.RowsToRowIter(rows...), nil
}

// forAllOuterRows returns the scan for an index, and the number of lookups that precede it.
func (s scan) forAllOuterRows(ctx *sql.Context) (all *scan, after int) {
	if s.shared != nil {
		return &s, 0
	}
	if len(s.lookup.columns) == 0 && !s.lookup.isPartial { // each lookup reads the same rows
		return &s, 1
	}
	if s.conditions = s.lookup.conditions; s.reduction == nil {
		return &s, maxLookups
	}
	q := *s.reduction
	for _, c := range s.lookup.columns {
		q.GroupBy = append(slices.Clip(q.GroupBy), c.term())
	}
	isComputed := func(e sql.Expression) bool { return len(e.Children()) > 0 }
	isExpected := planfix.OuterRows(ctx) != nil && !slices.ContainsFunc(s.lookup.sources, isComputed)
	if s.reduction = &q; isExpected && takesSeeks(q, s.source.Definition().Schema) {
		return &s, 0
	}
	return &s, maxLookups
}

// takesSeeks reports whether q needs only the rows at one end of each series.
func takesSeeks(q query.Query, s *metasrvpb.TableSchema) bool {
	key, at := s.GetPrimaryKey(), s.GetTimeIndex() // added tags follow the time in the key
	if len(key) == 0 {
		return false
	}
	if !slices.Contains(key, at) {
		at = key[len(key)-1]
	}
	return (len(q.OrderBy) == 0 || q.OrderBy[0].Column == at) &&
		!slices.ContainsFunc(q.GroupBy, func(t query.Term) bool { return t.Column == at || !slices.Contains(key, t.Column) }) &&
		!slices.ContainsFunc(q.Aggregates, func(a query.Aggregate) bool { return a.Column != at || a.Func != query.Min && a.Func != query.Max })
}

func (x *index) load(ctx *sql.Context, all *scan) (err error) {
	iter, err := all.read(ctx)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, iter.Close(ctx)) }()
	rows, values := map[string][]sql.Row{}, make(sql.Row, len(all.lookup.columns))
	for size := int64(0); size <= maxIndexBytes || all.shared != nil; {
		row, err := iter.Next(ctx)
		if errors.Is(err, io.EOF) {
			x.rows = rows
			return nil
		}
		if err = cmp.Or(err, budget.Use(ctx, budget.RowSize(row))); err != nil {
			return err
		}
		for i, c := range all.lookup.columns {
			values[i] = row[c.Index()]
		}
		key := lookupKey(values)
		rows[key], size = append(rows[key], row), size+budget.RowSize(row)
	}
	x.isTooLarge = true
	return nil
}
