package pushdown

import (
	"cmp"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function/aggregation"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/sqltypes"

	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/planfix"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// relation describes the rows of a plan node by the columns of the one table below it. Its
// expressions are resolved: they refer to columns by columnRef, and have no aliases.
type relation struct {
	table Table
	// shared is set if planLatest has chosen the rows of the table.
	shared *scan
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

// tableOf returns the Table of n or nil, and the scan that planLatest has put in its place.
func tableOf(n *plan.ResolvedTable) (Table, *scan) {
	if s, ok := n.UnderlyingTable().(*scan); ok && s.shared != nil {
		return s.source, s
	}
	t, _ := n.UnderlyingTable().(Table)
	return t, nil
}

func traceTable(n *plan.ResolvedTable) *relation {
	t, shared := tableOf(n)
	if t == nil {
		return nil
	}
	r := &relation{table: t, shared: shared}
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
			if isLarge(r.fields[e.Index()]) {
				break
			}
			if !ok {
				return r.fields[e.Index()], transform.NewTree, nil
			}
			// A literal yields to the collation of a column, and an outer column doesn't.
			if t, ok := e.Type().(sql.StringType); !ok || t.Collation() == column.Collation {
				return outerValue{expression.NewLiteral(outer.Value(), e.Type()), outer.position}, transform.NewTree, nil
			}
		}
		return e, transform.SameTree, nil
	})
	if err != nil {
		return e
	}
	return resolved
}

// maxFieldNodes bounds the expression that replaces a field. Each derived table could double it.
const maxFieldNodes = 200

func isLarge(e sql.Expression) bool {
	nodes := 0
	return transform.InspectExpr(e, func(sql.Expression) bool {
		nodes++
		return nodes > maxFieldNodes
	})
}

func (r *relation) resolveAll(list []sql.Expression) []sql.Expression {
	resolved := make([]sql.Expression, len(list))
	for i, e := range list {
		resolved[i] = r.resolve(e)
	}
	return resolved
}

// outerValue is a value of the outer row, which the engine puts before each row of a subquery. It
// gets its type when a field is resolved to it.
type outerValue struct {
	*expression.Literal
	position int
}

func outerFields(row sql.Row) []sql.Expression {
	fields := make([]sql.Expression, len(row))
	for i, v := range row {
		var symbolic bool
		if fields[i], symbolic = v.(sql.Expression); !symbolic {
			fields[i] = outerValue{expression.NewLiteral(v, types.Null), i}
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
	inner := cmp.Or(trace(n), traceFirstValue(n))
	if inner != nil {
		inner.fields = inner.fields[len(inner.fields)-len(s.Query.Schema()):]
	}
	return inner
}

// traceFirstValue describes "SELECT c … ORDER BY c LIMIT 1" as MIN(c) or MAX(c), or returns nil.
func traceFirstValue(n sql.Node) *relation {
	limit, ok := n.(*plan.Limit)
	if !ok || limit.Limit.String() != "1" || len(n.Schema()) != 1 {
		return nil
	}
	order, input := sortBelow(limit.Child)
	r := trace(input)
	if len(order) != 1 || !r.isPlain() {
		return nil
	}
	key := r.resolve(order[0].Column)
	if c, ok := key.(*columnRef); !ok || r.selected(limit.Child) != c {
		return nil
	}
	extreme := []sql.Expression{aggregation.NewMin(key)}
	if order[0].Order == sql.Descending {
		extreme[0] = aggregation.NewMax(key)
	}
	return &relation{table: r.table, fields: extreme, input: r, computed: extreme, grouped: true}
}

// selected returns the first item of a subquery's select list n, if n reads the sorted rows of r.
func (r *relation) selected(n sql.Node) sql.Expression {
	if items, ok := n.Children()[0].(*plan.Project); ok {
		switch items.Child.(type) {
		case *plan.Sort, *plan.TopN:
			return r.resolve(items.Projections[0])
		}
	}
	return nil
}

// joinInputs describes a chain of inner and left joins, or a single table. Its filters are the
// conditions of the joins.
type joinInputs struct {
	relation
	// nodes are the inputs that trace can describe, and traced has their relations.
	nodes  []sql.Node
	traced []*relation
}

// traceJoin describes the rows that the condition of the filter or join top sees. Left joins below
// top add no filters, and the fields of their right sides are impure.
func traceJoin(top sql.Node) *joinInputs {
	var conditions, outer []sql.Expression
	j, n := &joinInputs{}, top
	if f, ok := top.(*plan.Filter); ok && trace(f) == nil {
		n = f.Child
	}
	for n != nil {
		input, isOptional := n, false
		n = nil
		if join, ok := input.(*planfix.Join); ok && !join.Op.IsFullOuter() {
			if n, input, isOptional = join.Left(), join.Right(), join.Op.IsLeftOuter() && join != top; !isOptional {
				conditions = append(conditions, expression.SplitConjunction(join.Filter)...)
			}
		}
		var fields []sql.Expression
		for _, c := range input.Schema() {
			fields = append(fields, expression.NewGetField(-1, c.Type, c.Name, true))
		}
		if r := trace(input); r != nil && !isOptional {
			outer, fields = r.fields[:len(r.fields)-len(fields)], r.fields[len(r.fields)-len(fields):]
			j.nodes, j.traced = append(j.nodes, input), append(j.traced, r)
		}
		j.fields = slices.Concat(fields, j.fields)
	}
	if j.fields = slices.Concat(outer, j.fields); len(j.traced) > 0 {
		j.filters = j.resolveAll(conditions)
	}
	return j
}

// withScan returns n with s in place of the table of the input with the index i.
func (j *joinInputs) withScan(n sql.Node, i int, s *scan) (sql.Node, error) {
	if n == j.nodes[i] {
		return withScan(n, s.as(j.traced[i].table))
	}
	children := slices.Clone(n.Children())
	at := max(slices.Index(children, j.nodes[i]), 0)
	var err error
	if children[at], err = j.withScan(children[at], i, s); err != nil {
		return nil, err
	}
	return n.WithChildren(children...)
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
