package planfix

import (
	"cmp"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// Join is an inner, left or full join. Its type hides it from the engine's rules.
type Join struct{ *plan.JoinNode }

// WithChildren implements sql.Node.
func (j *Join) WithChildren(children ...sql.Node) (sql.Node, error) {
	return &Join{plan.NewJoin(children[0], children[1], j.Op, j.Filter)}, nil
}

// WithExpressions implements sql.Expressioner.
func (j *Join) WithExpressions(list ...sql.Expression) (sql.Node, error) {
	return &Join{plan.NewJoin(j.Left(), j.Right(), j.Op, list[0])}, nil
}

// planJoins takes the place of the engine's join planner, which loses conditions when it changes
// the order of tables. The plan keeps the written order. joinGraph chooses the order of execution.
func planJoins(
	_ *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, _ *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	n, placed, err := transform.Node(n, placeFilters)
	if err != nil {
		return nil, placed, err
	}
	n, replaced, err := transform.Node(n, func(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
		if j, ok := n.(*plan.JoinNode); ok {
			return &Join{plan.NewJoin(j.Left(), j.Right(), j.Op, cmp.Or(j.Filter, alwaysTrue()))}, transform.NewTree, nil
		}
		return n, transform.SameTree, nil
	})
	return n, placed && replaced, err
}

func alwaysTrue() sql.Expression { return expression.NewLiteral(true, types.Boolean) }

// join returns n as an inner, left or full join. A LATERAL table becomes a subquery in the
// condition, because the engine's lateral join mixes up the positions of columns.
func (r *rewriter) join(n *plan.JoinNode) sql.Node {
	left, right, op := r.node(n.Left()), r.node(n.Right()), plan.JoinTypeInner
	if n.Op.IsLeftOuter() || n.Op == plan.JoinTypeLateralLeft {
		op = plan.JoinTypeLeftOuter
	} else if n.Op.IsFullOuter() {
		op = plan.JoinTypeFullOuter
	}
	var conditions []sql.Expression
	if t, ok := right.(*plan.SubqueryAlias); ok && n.Right().(*plan.SubqueryAlias).IsLateral && !t.Correlated.SubsetOf(r.outer) {
		if op == plan.JoinTypeFullOuter {
			r.ok(expr.Refuse("FULL JOIN of a LATERAL table that reads the other side", "use LEFT JOIN"))
		}
		conditions = append(conditions, lateral{expression.Tuple{plan.NewSubquery(t.Child, t.TextDefinition).WithCorrelated(t.Correlated)}})
		right = plan.NewEmptyTableWithSchema(t.Schema()).(plan.TableIdNode).WithId(t.Id()).WithColumns(t.Columns())
	}
	if n.Filter != nil {
		conditions = append(conditions, r.condition(r.expr(n.Filter)))
	}
	return plan.NewJoin(left, right, op, expression.JoinAnd(conditions...))
}

// lateral is a part of a join's condition. Its one subquery returns the right rows for a left row.
// The right side of the join is an empty table that only declares the columns.
type lateral struct{ expression.Tuple }

// WithChildren implements sql.Expression.
func (lateral) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	return lateral{children}, nil
}

// Type implements sql.Expression.
func (lateral) Type() sql.Type { return types.Boolean }

// String implements sql.Expression.
func (l lateral) String() string { return "LATERAL " + l.Tuple[0].String() }

func (l lateral) rows(ctx *sql.Context, left sql.Row) ([]*joinRow, error) {
	results, err := l.Tuple[0].(*plan.Subquery).EvalMultiple(ctx, left)
	all := make([]*joinRow, len(results))
	for i, result := range results {
		values, isTuple := result.([]expr.Value)
		if !isTuple {
			values = []expr.Value{result}
		}
		all[i] = &joinRow{values: values}
	}
	return all, err
}
