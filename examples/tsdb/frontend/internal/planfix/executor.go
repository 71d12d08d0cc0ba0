package planfix

import (
	"cmp"
	"io"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/rowexec"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// NewExecutor returns the engine's executor with the operators of this package.
func NewExecutor() sql.NodeExecBuilder {
	x := &executor{}
	x.all = rowexec.NewOverrideBuilder(&metering{operators: x})
	return storing{x.all}
}

type executor struct{ all sql.NodeExecBuilder }

// rows is a stream that stops at the first error, also of its consumer.
type rows func(consume func(sql.Row) error) error

// Build implements sql.NodeExecBuilder. It returns nil to leave a node to the engine.
func (x *executor) Build(ctx *sql.Context, n sql.Node, outer sql.Row) (sql.RowIter, error) {
	switch n := n.(type) {
	case *plan.GroupBy:
		return &blockingIter{compute: func(ctx *sql.Context) ([]sql.Row, error) { return groupRows(ctx, n, x.read(ctx, n.Child, outer)) }}, nil
	case *plan.Window:
		return &blockingIter{compute: func(ctx *sql.Context) ([]sql.Row, error) { return windowRows(ctx, n, x.read(ctx, n.Child, outer)) }}, nil
	case *Join, *plan.Filter:
		if joinAt(n) != nil {
			return x.join(ctx, n, outer)
		}
	case *plan.Project:
		if anyHas(n.Projections, runsForEachRow) {
			input, err := x.all.Build(ctx, n.Child, outer)
			return &lookaheadProjection{RowIter: input, items: n.Projections}, err
		}
	case *plan.JSONTable:
		return &blockingIter{compute: func(ctx *sql.Context) ([]sql.Row, error) { return expr.JSONTableRows(ctx, n, outer) }}, nil
	case *plan.Limit:
		if top := withTopN(n.Child, n.Limit); top != nil && !n.CalcFoundRows {
			return x.all.Build(ctx, plan.NewLimit(n.Limit, top), outer)
		}
	case *plan.Distinct:
		input, err := x.all.Build(ctx, n.Child, outer)
		return distinct(input, n.Schema()), err
	case *plan.SetOp:
		if n.SetOpType != plan.UnionType {
			return x.intersectOrExcept(ctx, n, outer)
		}
		if n.Distinct {
			return x.Build(ctx, plan.NewDistinct(n.WithDistinct(false)), outer)
		}
	}
	return nil, nil
}

// withTopN returns n with a sort that keeps only the first rows, or nil. The engine's rule for that
// doesn't look below a projection.
func withTopN(n sql.Node, count sql.Expression) sql.Node {
	switch n := n.(type) {
	case *plan.Sort:
		return plan.NewTopN(n.SortFields, count, n.Child)
	case *plan.Offset:
		if top := withTopN(n.Child, expression.NewPlus(count, n.Offset)); top != nil {
			return plan.NewOffset(n.Offset, top)
		}
	case *plan.Project:
		if top := withTopN(n.Child, count); top != nil {
			return plan.NewProject(n.Projections, top)
		}
	}
	return nil
}

func (x *executor) read(ctx *sql.Context, n sql.Node, outer sql.Row) rows {
	return func(consume func(sql.Row) error) error {
		iter, err := x.all.Build(ctx, n, outer)
		if err != nil {
			return err
		}
		for err == nil {
			var row sql.Row
			if row, err = iter.Next(ctx); err == nil {
				err = consume(row)
			}
		}
		if errClose := iter.Close(ctx); isEnd(err) {
			return errClose
		}
		return err
	}
}

// blockingIter computes all rows before it returns the first.
type blockingIter struct {
	compute func(*sql.Context) ([]sql.Row, error)
	rest    []sql.Row
	err     error
}

// Next implements sql.RowIter.
func (i *blockingIter) Next(ctx *sql.Context) (sql.Row, error) {
	if i.compute != nil {
		i.rest, i.err = i.compute(ctx)
		i.compute = nil
	}
	if len(i.rest) == 0 || i.err != nil {
		return nil, cmp.Or(i.err, io.EOF)
	}
	row := i.rest[0]
	i.rest = i.rest[1:]
	return row, nil
}

// Close implements sql.RowIter.
func (*blockingIter) Close(*sql.Context) error { return nil }

func windowRows(ctx *sql.Context, n *plan.Window, input rows) ([]sql.Row, error) {
	var all, results []sql.Row
	err := input(func(row sql.Row) (err error) {
		result := make(sql.Row, len(n.SelectExprs))
		for i, e := range n.SelectExprs {
			if err == nil && !isWindowFunction(e) {
				result[i], err = e.Eval(ctx, row)
			}
		}
		all, results = append(all, row), append(results, result)
		return cmp.Or(err, budget.Use(ctx, budget.RowSize(result)))
	})
	for i, e := range n.SelectExprs {
		if err == nil && isWindowFunction(e) {
			var values []expr.Value
			values, err = e.(*expr.Aggregate).EvalWindow(ctx, all)
			for j, v := range values {
				results[j][i] = v
			}
		}
	}
	return results, err
}
