package planfix

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/planbuilder"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// setOperation gives all operands of UNION, INTERSECT or EXCEPT the same types.
func (r *rewriter) setOperation(n *plan.SetOp) sql.Node {
	schema, build := r.operand(n)
	if n.Limit != nil {
		return plan.NewLimit(n.Limit, build(schema))
	}
	return build(schema)
}

// operand returns the types that hold the values of n, and a function that builds n with the final
// types. Each value is converted once, so 5 doesn't become '5.0' on its way to text.
func (r *rewriter) operand(n sql.Node) (sql.Schema, func(sql.Schema) sql.Node) {
	op, ok := n.(*plan.SetOp)
	if !ok {
		n = r.node(n)
		return n.Schema().Copy(), func(final sql.Schema) sql.Node { return r.converted(n, final) }
	}
	schema, left := r.operand(withoutConversion(op.Left()))
	other, right := r.operand(withoutConversion(op.Right()))
	for i, c := range other {
		schema[i].Type = expr.Unify(schema[i].Type, c.Type)
	}
	return schema, func(final sql.Schema) sql.Node {
		first, ids := left(final), sql.ColSet{}
		for _, e := range selectList(first) {
			ids.Add(e.(sql.IdExpression).Id())
		}
		return plan.NewSetOp(op.SetOpType, first, right(final), op.Distinct, nil, nil, nil).WithId(op.Id()).WithColumns(ids)
	}
}

// recursion gives a recursive common table expression the types of its first SELECT.
func (r *rewriter) recursion(n *plan.RecursiveCte) sql.Node {
	defer func() { r.working = nil }()
	first, schema := r.node(n.Left()), n.Schema()
	if len(n.Right().Schema()) != len(schema) {
		r.ok(planbuilder.ErrUnionSchemasDifferentLength.New(len(schema), len(n.Right().Schema())))
		return n
	}
	for i, c := range first.Schema() {
		schema[i].Type, schema[i].Nullable = expr.Unify(c.Type, types.Null), true // shared with the working table
	}
	return r.withChildren(n, r.converted(first, schema), r.converted(r.node(n.Right()), schema))
}

// workingTable returns the table that a recursion reads, if n is that table or an alias of it.
func workingTable(n sql.Node) *plan.RecursiveTable {
	if alias, ok := n.(*plan.TableAlias); ok {
		n = alias.Child
	}
	t, _ := n.(*plan.RecursiveTable)
	return t
}

// withoutConversion removes the engine's conversion of a side. Only its aliases of columns have
// no id.
func withoutConversion(side sql.Node) sql.Node {
	p, ok := side.(*plan.Project)
	if ok && slices.ContainsFunc(p.Projections, func(e sql.Expression) bool {
		return is[*expression.Alias](e) && e.(sql.IdExpression).Id() == 0 && transform.InspectExpr(e, is[*expression.GetField])
	}) {
		return p.Child
	}
	return side
}

func (r *rewriter) converted(side sql.Node, schema sql.Schema) *plan.Project {
	var columns []sql.Expression
	for i, item := range selectList(side) {
		e := referenceTo(item)
		if converted, err := expr.ConvertTo(e, schema[i].Type); r.ok(err) {
			e = converted
		}
		columns = append(columns, r.named(schema[i].Name, e))
	}
	return plan.NewProject(columns, side)
}

func selectList(n sql.Node) []sql.Expression {
	if p, ok := n.(*plan.Project); ok {
		return p.Projections
	}
	return selectList(n.Children()[0])
}
