package pushdown

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// A correlated subquery asks the datanodes for each outer row, up to these numbers of times. Then
// it reads the rows for all outer rows at once. That pays off early if it takes only key seeks.
const (
	maxSeekLookups = 2
	maxLookups     = 100
)

// maxIndexBytes bounds the rows of an index. Beyond it, the lookups go on.
const maxIndexBytes = 32 << 20

// lookup describes the scan of a correlated subquery as a part of a scan for all outer rows.
type lookup struct {
	// conditions don't depend on the outer row.
	conditions []cluster.Condition
	// columns must equal values, which come from the outer row. equalities say so to the datanodes.
	columns    []*columnRef
	values     sql.Row
	equalities [][]cluster.Condition
	// isPartial is true if the outer row has a part in other filters too.
	isPartial bool
}

// index has the rows of a scan for all outer rows, by lookupKey. rows is nil until they are read.
type index struct {
	lookups    int
	rows       map[string][]sql.Row
	isTooLarge bool
	// common has the equalities that all lookups had so far, such as the metric. They narrow the scan.
	common [][]cluster.Condition
}

// count records a lookup, and drops the rows if they don't cover it.
func (x *index) count(l *lookup) {
	x.lookups++
	for i, c := range x.common {
		if c != nil && !reflect.DeepEqual(c, l.equalities[i]) {
			x.common[i], x.rows = nil, nil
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

// newLookup returns nil unless one of filters equates a column with a value of the outer row.
func (p planner) newLookup(filters []sql.Expression) *lookup {
	l := &lookup{}
	for _, f := range filters {
		left, op, right, _ := asComparison(f)
		c, isColumn := left.(*columnRef)
		if v, isOuter := right.(outerValue); op == eq && isColumn && isOuter && haveSameKeys(c.Type(), v.Type()) {
			l.columns, l.values = append(l.columns, c), append(l.values, p.constant(v))
			l.equalities = append(l.equalities, p.convert(f))
		} else if isCorrelated(f) {
			l.isPartial = true
		}
	}
	if len(l.columns) == 0 || p.indexes == nil {
		return nil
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
	all, after := s.forAllOuterRows()
	name, indexes := fmt.Sprintf("%p %v %#v %#v", s.source, l.columns, all.conditions, all.reduction), s.builder.indexes
	if s.shared != nil {
		indexes = s.shared.indexes
	}
	x := cmp.Or(indexes[name], &index{common: slices.Clone(l.equalities)})
	indexes[name] = x
	if x.count(l); x.rows == nil && x.lookups > after && !x.isTooLarge {
		if s.shared == nil {
			all.conditions = append(slices.Concat(x.common...), all.conditions...)
		}
		if err := x.load(ctx, all); err != nil {
			return nil, err
		}
	}
	if x.rows == nil {
		return s.read(ctx)
	}
	return sql.RowsToRowIter(x.rows[lookupKey(l.values)]...), nil
}

// forAllOuterRows returns the scan for an index, and the number of lookups that precede it.
func (s scan) forAllOuterRows() (all *scan, after int) {
	if s.shared != nil {
		return &s, 0
	}
	if s.conditions = s.lookup.conditions; s.reduction == nil {
		return &s, maxLookups
	}
	q := *s.reduction
	for _, c := range s.lookup.columns {
		q.GroupBy = append(slices.Clip(q.GroupBy), c.term())
	}
	if s.reduction = &q; takesSeeks(q, s.source.Definition().Schema.GetPrimaryKey()) {
		return &s, maxSeekLookups
	}
	return &s, maxLookups
}

// takesSeeks reports whether q needs only the rows at one end of each series.
func takesSeeks(q query.Query, key []string) bool {
	last := len(key) - 1
	return last >= 0 && (len(q.OrderBy) == 0 || q.OrderBy[0].Column == key[last]) &&
		!slices.ContainsFunc(q.GroupBy, func(t query.Term) bool { return !slices.Contains(key[:last], t.Column) }) &&
		!slices.ContainsFunc(q.Aggregates, func(a query.Aggregate) bool {
			return a.Column != key[last] || a.Func != query.Min && a.Func != query.Max
		})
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
