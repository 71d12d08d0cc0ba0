package pushdown

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"

	"github.com/metasrv/metasrv/client/query"
)

// maxTopRows is the greatest limit, offset or rank that is pushed down.
const maxTopRows = 100_000

// pushLimit lets the table return only the rows that can be within a LIMIT.
func (p planner) pushLimit(n *plan.Limit) (sql.Node, error) {
	rows, ok := p.wholeNumber(n.Limit, maxTopRows)
	below := n.Child
	if offset, has := below.(*plan.Offset); has && ok {
		var skipped int64
		skipped, ok = p.wholeNumber(offset.Offset, maxTopRows)
		rows, below = rows+skipped, offset.Child
	}
	if !ok || n.CalcFoundRows {
		return nil, nil
	}
	order, below := sortBelow(below)
	r := trace(below)
	if !r.isPlain() {
		return nil, nil
	}
	q := query.Query{Columns: columnNames(r.table), RowsPerGroup: int(rows)}
	if q.OrderBy, ok = sortKeys(order.FromExpressions(r.resolveAll(order.ToExpressions())...), false); !ok {
		return nil, nil
	}
	if len(order) == 0 {
		if _, residual := p.splitFilters(r.filters); len(residual) > 0 {
			return nil, nil // a stream of rows ends at the limit, but a reduction reads all rows
		}
	}
	return p.withReduction(n, r, nil, q)
}

// sortBelow skips projections, and returns the order and the input of the sort below them. Without
// a sort, it returns the input of the projections.
func sortBelow(n sql.Node) (sql.SortFields, sql.Node) {
	switch n := n.(type) {
	case *plan.Project, *plan.PrependNode:
		return sortBelow(n.Children()[0])
	case *plan.Sort:
		return n.SortFields, n.Child
	case *plan.TopN:
		if !n.CalcFoundRows {
			return n.Fields, n.Child
		}
	}
	return nil, n
}

// sortKeys converts a resolved order, if it sorts by columns.
func sortKeys(order sql.SortFields, withTies bool) ([]query.SortKey, bool) {
	var keys []query.SortKey
	for i, f := range order {
		c, _ := f.Column.(*columnRef)
		if c == nil && i == len(order)-1 && !withTies {
			c = unixTimeOf(f.Column) // keeps the order, but makes ties before 1970
		}
		if c == nil || f.NullOrdering != sql.NullsFirst {
			return nil, false
		}
		keys = append(keys, query.SortKey{Term: c.term(), Descending: f.Order == sql.Descending})
	}
	return keys, true
}

// pushRank handles a filter that bounds ROW_NUMBER or RANK. The table returns the first rows of
// each partition of the window, and the engine numbers them.
func (p planner) pushRank(n *plan.Filter) (sql.Node, error) {
	r := trace(n)
	if r == nil || r.isPlain() || r.grouped {
		return nil, nil
	}
	var rank sql.WindowAdaptableExpression
	for _, e := range r.computed {
		if w, ok := e.(sql.WindowAdaptableExpression); ok && rank == nil {
			rank = w
		} else if !isPure(e) {
			return nil, nil // another window function needs all rows
		}
	}
	name, _ := asCall(rank)
	if name != "row_number" && name != "rank" || rank.Window() == nil {
		return nil, nil
	}
	rows, ok := p.upperBound(rank, r.filters)
	if !ok {
		return nil, nil
	}
	q := query.Query{Columns: columnNames(r.table), RowsPerGroup: int(rows), WithTies: name == "rank"}
	if q.OrderBy, ok = sortKeys(rank.Window().OrderBy, q.WithTies); !ok {
		return nil, nil
	}
	return p.withReduction(n, r.input, rank.Window().PartitionBy, q)
}

// upperBound returns a number that e doesn't exceed in the rows that pass filters.
func (p planner) upperBound(e sql.Expression, filters []sql.Expression) (int64, bool) {
	for _, f := range filters {
		if left, op, right, ok := asComparison(f); ok && left == e && op != gt && op != ge {
			return p.wholeNumber(right, maxTopRows)
		}
	}
	return 0, false
}
