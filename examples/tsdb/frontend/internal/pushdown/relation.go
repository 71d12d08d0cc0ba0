package pushdown

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/sqltypes"

	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// relation describes the rows of a plan node by the columns of the one table below it. Its
// expressions are resolved: they refer to columns by columnRef, and have no aliases.
type relation struct {
	table Table
	// fields has an expression for each position of a row.
	fields []sql.Expression
	// filters are the conditions that the rows have passed, apart from the filters of input.
	filters []sql.Expression
	// projected is true if a projection has changed the layout of the table's rows.
	projected bool

	// input is set for rows that a GROUP BY or a window has computed, and describes its input.
	input *relation
	// computed has the aggregates or window functions, and the columns that are selected with them.
	computed []sql.Expression
	grouped  bool
	groupBy  []sql.Expression
}

// isPlain reports whether each row of r comes from one row of the table. r may be nil.
func (r *relation) isPlain() bool { return r != nil && r.input == nil }

// trace returns the relation of n, or nil if n has an operator that a relation can't describe.
func trace(n sql.Node) *relation {
	if t, ok := n.(*plan.ResolvedTable); ok {
		return traceTable(t)
	}
	if n == nil || len(n.Children()) != 1 {
		return nil
	}
	r := trace(n.Children()[0])
	if r == nil {
		return nil
	}
	switch n := n.(type) {
	case *plan.TableAlias, *plan.SubqueryAlias:
	case *plan.PrependNode:
		r.fields = append(outerFields(n.Row), r.fields...)
	case *plan.Filter:
		r.filters = append(r.filters, expression.SplitConjunction(r.resolve(n.Expression))...)
	case *plan.Project:
		r.fields, r.projected = r.resolveAll(n.Projections), true
	case *plan.Window:
		return r.compute(n.SelectExprs)
	case *plan.GroupBy:
		groups := r.compute(n.SelectedExprs)
		if groups != nil {
			groups.grouped, groups.groupBy = true, r.resolveAll(n.GroupByExprs)
		}
		return groups
	default:
		return nil
	}
	return r
}

func traceTable(n *plan.ResolvedTable) *relation {
	t, ok := n.UnderlyingTable().(Table)
	if !ok {
		return nil
	}
	r := &relation{table: t}
	for i, c := range t.Schema() {
		stored, _ := t.Definition().Column(c.Name)
		field := expression.NewGetField(i, c.Type, stored.GetName(), c.Nullable)
		r.fields = append(r.fields, &columnRef{GetField: field, owner: r, storedType: stored.GetType()})
	}
	return r
}

func (r *relation) compute(selected []sql.Expression) *relation {
	if !r.isPlain() {
		return nil
	}
	computed := r.resolveAll(selected)
	return &relation{table: r.table, fields: computed, input: r, computed: computed}
}

// resolve rewrites an expression over the rows of r. Like the engine, it finds fields by position.
// A field that it can't resolve stays, and makes the expression impure.
func (r *relation) resolve(e sql.Expression) sql.Expression {
	resolved, _, err := transform.Expr(e, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
		switch e := e.(type) {
		case expr.Named:
			return e.Child, transform.NewTree, nil
		case *expr.Call:
			if e.FunctionName() == expr.JoinKey {
				return e.Children()[0], transform.NewTree, nil
			}
		case *expression.Equals:
			equals, err := expr.New("=", e.Children()...)
			return equals, transform.NewTree, err
		case *expression.GetField:
			if e.Index() < 0 || e.Index() >= len(r.fields) {
				break
			}
			outer, ok := r.fields[e.Index()].(outerValue)
			if !ok {
				return r.fields[e.Index()], transform.NewTree, nil
			}
			// A literal yields to the collation of a column, and an outer column doesn't.
			if t, ok := e.Type().(sql.StringType); !ok || t.Collation() == column.Collation {
				return expression.NewLiteral(outer.Value(), e.Type()), transform.NewTree, nil
			}
		}
		return e, transform.SameTree, nil
	})
	if err != nil {
		return e
	}
	return resolved
}

func (r *relation) resolveAll(list []sql.Expression) []sql.Expression {
	resolved := make([]sql.Expression, len(list))
	for i, e := range list {
		resolved[i] = r.resolve(e)
	}
	return resolved
}

// outerValue is a value of the outer row, which the engine puts before each row of a subquery.
type outerValue struct{ *expression.Literal }

func outerFields(row sql.Row) []sql.Expression {
	fields := make([]sql.Expression, len(row))
	for i, v := range row {
		var symbolic bool
		if fields[i], symbolic = v.(sql.Expression); !symbolic {
			fields[i] = outerValue{expression.NewLiteral(v, types.Null)}
		}
	}
	return fields
}

// traceSubquery returns the relation of a subquery over the rows of r, with only its own fields.
// Its expressions may refer to the columns of r.
func (r *relation) traceSubquery(s *plan.Subquery) *relation {
	outer := make(sql.Row, len(r.fields))
	for i, f := range r.fields {
		outer[i] = f
	}
	n, _, err := transform.Node(s.Query, plan.PrependRowInPlan(outer, false))
	if err != nil {
		return nil
	}
	inner := trace(n)
	if inner != nil {
		inner.fields = inner.fields[len(outer):]
	}
	return inner
}

// columnRef is a column of a table in a resolved expression. Its index is the position in the
// table's schema.
type columnRef struct {
	*expression.GetField
	// owner tells two uses of one table apart.
	owner      *relation
	storedType metasrvpb.DataType
}

func (c *columnRef) isTime() bool { return c.storedType == metasrvpb.DataType_DATA_TYPE_TIMESTAMP }

func (c *columnRef) isFloat() bool { return c.storedType == metasrvpb.DataType_DATA_TYPE_FLOAT64 }

// term returns the column as SQL sees it. Stored values may have more digits.
func (c *columnRef) term() query.Term {
	t := query.Term{Column: c.Name(), Float32: c.Type().Type() == sqltypes.Float32}
	if c.isTime() {
		t.Bucket = column.TimeResolution(c.Type())
	}
	return t
}

// columnsOf returns the distinct columns that resolved expressions name.
func columnsOf(list ...sql.Expression) []*columnRef {
	var columns []*columnRef
	for _, e := range list {
		sql.Inspect(e, func(e sql.Expression) bool {
			if c, ok := e.(*columnRef); ok && !slices.Contains(columns, c) {
				columns = append(columns, c)
			}
			return e != nil
		})
	}
	return columns
}
