package pushdown

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"

	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// aggregateFuncs has the partial aggregate for each SQL function that has one.
var aggregateFuncs = map[string]query.Func{
	"count": query.Count, "sum": query.Sum, "avg": query.Sum, "min": query.Min, "max": query.Max,
}

// pushGroupBy lets the table return one row for each partial group. The engine evaluates the
// filters and keys on that row, and merges the states that come with it.
func (p planner) pushGroupBy(n *plan.GroupBy) (sql.Node, error) {
	r := trace(n)
	if r == nil || r.input.projected { // a projection would drop the states
		return nil, nil
	}
	var q query.Query
	keys, selected := r.groupBy, slices.Clone(n.SelectedExprs)
	for i, e := range r.computed {
		original, isAggregate := selected[i].(*expr.Aggregate)
		if partial, ok := p.partialOf(e); ok && isAggregate && !original.Distinct {
			if !slices.Contains(q.Aggregates, partial) {
				q.Aggregates = append(q.Aggregates, partial)
			}
			selected[i] = &mergedAggregate{Aggregate: original, index: slices.Index(q.Aggregates, partial)}
		} else if isAggregate && original.Distinct { // it needs one row for each value
			keys = append(keys, e.Children()...)
		} else {
			keys = append(keys, e)
		}
	}
	for _, c := range columnsOf(slices.Concat(keys, r.computed, r.input.filters)...) {
		q.Columns = append(q.Columns, c.Name())
	}
	return p.withReduction(plan.NewGroupBy(selected, n.GroupByExprs, n.Child), r.input, keys, q)
}

// pushDistinct lets the table return one row for each distinct result.
func (p planner) pushDistinct(n *plan.Distinct) (sql.Node, error) {
	r := trace(n.Child)
	if !r.isPlain() {
		return nil, nil
	}
	keys := r.fields
	if items, ok := n.Child.(*plan.Project); ok {
		keys, r = nil, trace(items.Child)
		for _, item := range r.resolveAll(items.Projections) {
			if s, ok := item.(*plan.Subquery); ok && !r.projected {
				keys = append(keys, r.resolveAll(inputsOf(s))...)
			} else {
				keys = append(keys, item)
			}
		}
	}
	return p.withReduction(n, r, keys, query.Query{Columns: columnNames(r.table)})
}

// inputsOf returns the outer columns that determine the result of s, or else s itself.
func inputsOf(s *plan.Subquery) (inputs []sql.Expression) {
	var found sql.ColSet
	transform.InspectExpressions(s.Query, func(e sql.Expression) bool {
		if f, ok := e.(*expression.GetField); ok && s.Correlated().Contains(f.Id()) {
			inputs = append(inputs, f)
			found.Add(f.Id())
		}
		return true
	})
	if s.Volatile() || !found.Equals(s.Correlated()) {
		return []sql.Expression{s}
	}
	return inputs
}

// partialOf returns the partial aggregate for e, if e is a known aggregate of a column or COUNT(*).
func (p planner) partialOf(e sql.Expression) (query.Aggregate, bool) {
	name, args := asCall(e)
	f, ok := aggregateFuncs[name]
	if !ok || len(args) != 1 {
		return query.Aggregate{}, false
	}
	if c, ok := args[0].(*columnRef); ok {
		// The result is rounded when it is decoded, so only the terms of a sum need rounding.
		t := query.Term{Column: c.Name(), Float32: f == query.Sum && c.term().Float32}
		return query.Aggregate{Func: f, Term: t}, f != query.Sum || types.IsNumber(c.Type())
	}
	return query.Aggregate{Func: f}, f == query.Count && p.constant(args[0]) != nil
}

// mergedAggregate computes an aggregate from partial states, which are the last value of each row.
type mergedAggregate struct {
	*expr.Aggregate
	index int
}

// NewBuffer implements sql.Aggregation.
func (a *mergedAggregate) NewBuffer() (sql.AggregationBuffer, error) {
	return &mergeBuffer{of: a, function: aggregateFuncs[a.Name]}, nil
}

// WithChildren implements sql.Expression.
func (a *mergedAggregate) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	e, err := a.Aggregate.WithChildren(children...)
	if err != nil {
		return nil, err
	}
	return &mergedAggregate{Aggregate: e.(*expr.Aggregate), index: a.index}, nil
}

type mergeBuffer struct {
	function query.Func
	of       *mergedAggregate
	state    query.State
}

// Update implements sql.AggregationBuffer.
func (b *mergeBuffer) Update(_ *sql.Context, row sql.Row) error {
	b.state.Merge(b.function, row[len(row)-1].([]query.State)[b.of.index])
	return nil
}

// Eval implements sql.AggregationBuffer.
func (b *mergeBuffer) Eval(*sql.Context) (any, error) {
	switch {
	case b.function == query.Count:
		return b.state.Count, nil
	case b.state.Count == 0:
		return nil, nil
	case b.function != query.Sum:
		return decode(b.of.Children()[0].Type(), b.state.Value)
	case types.IsFloat(b.of.Type()):
		return b.of.FromSum(b.state.Count, decimal.Zero, b.state.Value.Float64())
	}
	return b.of.FromSum(b.state.Count, decimal.NewFromBigInt(b.state.IntegerSum(), 0), 0)
}

// Dispose implements sql.Disposable.
func (*mergeBuffer) Dispose() {}
