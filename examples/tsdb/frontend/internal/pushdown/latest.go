package pushdown

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"

	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/planfix"
)

// pushLatestJoin handles the join of a table with its own "SELECT series, MAX(ts) GROUP BY series".
func (p planner) pushLatestJoin(n *planfix.Join) (sql.Node, error) {
	j := traceJoin(n)
	for r, rows := range j.traced {
		for g, groups := range j.traced {
			if n.Op.IsLeftOuter() && (j.nodes[r] != n.Right() || len(rows.filters) > 0) {
				continue // the shared scan would drop rows of the left side
			}
			if shared := p.planLatest(rows, groups, j.filters); shared != nil {
				rewritten, err := j.withScan(n, r, shared)
				if err == nil {
					rewritten, err = j.withScan(rewritten, g, shared)
				}
				if err != nil {
					return nil, err
				}
				return p.rewrite(rewritten)
			}
		}
	}
	return p.pushLatestSubquery(n, n.Filter)
}

// pushLatestSubquery handles "(series, ts) IN (SELECT series, MAX(ts) …)", and a comparison of ts
// with the MAX(ts) of a subquery, which may be correlated by the series. n is a filter or a join.
func (p planner) pushLatestSubquery(n sql.Node, condition sql.Expression) (sql.Node, error) {
	for _, f := range expression.SplitConjunction(condition) {
		left, subquery := asSubqueryMatch(f)
		if subquery == nil {
			continue
		}
		j := traceJoin(n)
		groups := j.traceSubquery(subquery)
		if groups == nil {
			continue
		}
		j.filters = append(j.filters, expression.NewEquals(j.resolve(left), expression.NewTuple(groups.fields...)))
		for r, rows := range j.traced {
			if join, ok := n.(*planfix.Join); ok && join.Op.IsLeftOuter() && j.nodes[r] != join.Right() {
				continue
			}
			if shared := p.planLatest(rows, groups, j.filters); shared != nil {
				rewritten, err := j.withScan(n, r, shared)
				if err == nil {
					rewritten, err = withSubqueryScan(rewritten, subquery, shared.as(groups.table))
				}
				if err != nil {
					return nil, err
				}
				return p.rewrite(rewritten)
			}
		}
	}
	return nil, nil
}

// asSubqueryMatch returns the sides of "left = (SELECT …)" or "left IN (SELECT …)", or nil.
func asSubqueryMatch(e sql.Expression) (left sql.Expression, subquery *plan.Subquery) {
	in, isAny := e.(*expr.InSubquery)
	if name, _ := asCall(e); isAny && in.IsEquality() || name == "=" {
		for i, side := range slices.Backward(e.Children()) {
			if subquery, ok := side.(*plan.Subquery); ok {
				return e.Children()[1-i], subquery
			}
		}
	}
	return nil, nil
}

// withSubqueryScan returns n with s in place of the table of subquery.
func withSubqueryScan(n sql.Node, subquery *plan.Subquery, s *scan) (sql.Node, error) {
	n, _, err := transform.OneNodeExpressions(n, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
		if e != subquery {
			return e, transform.SameTree, nil
		}
		n, err := withScan(subquery.Query, s)
		return subquery.WithQuery(n), transform.NewTree, err
	})
	return n, err
}

// planLatest returns a scan of the rows with the extreme value of each series, if only such rows
// pass the conditions in match. One read serves both rows and groups. With two reads, a write
// between them would make its series vanish from the result.
func (p planner) planLatest(rows, groups *relation, match []sql.Expression) *scan {
	if !rows.isPlain() || !groups.grouped || cmp.Or(rows.shared, groups.input.shared) != nil || rows.table.Definition().ID != groups.table.Definition().ID {
		return nil
	}
	series, filters, ok := matchedSeries(rows, groups, match)
	if !ok {
		return nil
	}
	order, ok := matchedExtreme(rows, groups, match, series)
	if !ok {
		return nil
	}
	conditions, ok := p.sharedConditions(rows.filters, filters, series, order.Column)
	if !ok {
		return nil
	}
	columns := slices.Concat(columnNames(rows.table), columnNames(groups.table))
	slices.Sort(columns)
	q := &query.Query{Columns: slices.Compact(columns), GroupBy: series, OrderBy: []query.SortKey{order}, WithTies: true}
	return &scan{builder: p.Builder, conditions: conditions, reduction: q, shared: &sharedRows{indexes: map[string]*index{}}}
}

// matchedSeries returns the columns that define the groups, by GROUP BY or by correlation, and the
// other filters of the groups' input. It returns false unless rows are matched by all the columns.
func matchedSeries(rows, groups *relation, match []sql.Expression) (series []query.Term, filters []sql.Expression, ok bool) {
	match = slices.Concat(match, groups.input.filters)
	for _, key := range groups.groupBy {
		c, ok := key.(*columnRef)
		if !ok || c.owner != groups.input || !equates(match, rows, c.Name(), c) {
			return nil, nil, false
		}
		series = append(series, c.term())
	}
	for _, f := range groups.input.filters {
		columns := columnsOf(f)
		own := slices.IndexFunc(columns, func(c *columnRef) bool { return c.owner == groups.input })
		switch {
		case !slices.ContainsFunc(columns, func(c *columnRef) bool { return c.owner != groups.input }):
			filters = append(filters, f)
		case own < 0 || len(equalTo([]sql.Expression{f}, columns[own])) == 0 || !equates(match, rows, columns[own].Name(), columns[own]):
			return nil, nil, false
		case !hasColumn(series, columns[own].Name()):
			series = append(series, columns[own].term())
		}
	}
	return series, filters, true
}

// matchedExtreme returns the order whose first rows have the MAX or MIN that rows are matched with.
// It returns false if the groups compute anything else.
func matchedExtreme(rows, groups *relation, match []sql.Expression, series []query.Term) (order query.SortKey, found bool) {
	for _, e := range groups.computed {
		if dependsOnlyOn(e, series) {
			continue
		}
		name, args := asCall(e)
		if found || name != "max" && name != "min" {
			return order, false
		}
		c, ok := args[0].(*columnRef)
		// NULL sorts first, but MIN ignores it.
		if !ok || c.owner != groups.input || name == "min" && c.IsNullable() || !equates(match, rows, c.Name(), e) {
			return order, false
		}
		order, found = query.SortKey{Term: c.term(), Descending: name == "max"}, true
	}
	return order, found
}

// sharedConditions returns the conditions of a scan that serves two sides with these filters.
func (p planner) sharedConditions(ofRows, ofGroups []sql.Expression, series []query.Term, extreme string) ([]cluster.Condition, bool) {
	// A filter on the series drops whole groups, so it may come from either side, or be left out.
	splitsSeries := func(e sql.Expression) bool { return !dependsOnlyOn(e, series) }
	conditions, residual := p.splitFilters(slices.Concat(ofGroups, slices.DeleteFunc(slices.Clone(ofRows), splitsSeries)))
	if slices.ContainsFunc(residual, splitsSeries) {
		return nil, false
	}
	// A row that fails a condition on another column may still tie with the extreme.
	required, _ := p.splitFilters(ofRows)
	for _, c := range conditions {
		same := func(other cluster.Condition) bool { return reflect.DeepEqual(c, other) }
		if c.Column != extreme && !hasColumn(series, c.Column) && !slices.ContainsFunc(required, same) {
			return nil, false
		}
	}
	return conditions, true
}

// equates reports whether conditions require the named column of rows to equal e, directly or by
// way of a column of the same type.
func equates(conditions []sql.Expression, rows *relation, name string, e sql.Expression) bool {
	return slices.ContainsFunc(equalTo(conditions, e), func(via *columnRef) bool {
		return slices.ContainsFunc(append(equalTo(conditions, via), via), func(c *columnRef) bool {
			return c.owner == rows && c.Name() == name && c.storedType == via.storedType
		})
	})
}

// equalTo returns the columns that one of conditions equates with e.
func equalTo(conditions []sql.Expression, e sql.Expression) (columns []*columnRef) {
	for _, c := range conditions {
		_, ofTuples := c.(*expression.Equals)
		if name, _ := asCall(c); name != "=" && !ofTuples {
			continue
		}
		a, b := elements(c.Children()[0]), elements(c.Children()[1])
		for i := range min(len(a), len(b)) {
			if column, ok := a[i].(*columnRef); ok && b[i] == e {
				columns = append(columns, column)
			} else if column, ok := b[i].(*columnRef); ok && a[i] == e {
				columns = append(columns, column)
			}
		}
	}
	return columns
}

func elements(e sql.Expression) []sql.Expression {
	if tuple, ok := e.(expression.Tuple); ok {
		return tuple
	}
	return []sql.Expression{e}
}

func dependsOnlyOn(e sql.Expression, terms []query.Term) bool {
	return isPure(e) && !slices.ContainsFunc(columnsOf(e), func(c *columnRef) bool { return !hasColumn(terms, c.Name()) })
}

func hasColumn(terms []query.Term, name string) bool {
	return slices.ContainsFunc(terms, func(t query.Term) bool { return t.Column == name })
}
