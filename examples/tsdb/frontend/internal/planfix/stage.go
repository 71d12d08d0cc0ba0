package planfix

import (
	"fmt"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// stage collects the outputs of one plan node, for the expressions above it.
type stage struct {
	*rewriter
	// computes matches the functions that only this node can evaluate.
	computes func(sql.Expression) bool
	keys     []sql.Expression
	outputs  []sql.Expression
	// pending has the aliases that are computed above this node.
	pending sql.ColSet
	// isSorting is true while the sort keys of a GROUP BY are lifted.
	isSorting bool
}

// lift moves the parts of e that need the input of the stage to its outputs.
func (s *stage) lift(e sql.Expression) sql.Expression {
	parts := []sql.Expression{e}
	switch {
	case s.computes(e):
		s.rejectAggregates(e.Children()...)
		if isGroupFunction(e) && anyHas(parts, is[*expression.GetField]) && !anyHas(parts, s.isInput) {
			s.ok(expr.Refuse("an aggregate of only outer columns", "move it to the outer query"))
		}
		return s.share(e)
	case slices.ContainsFunc(s.keys, func(key sql.Expression) bool { return expr.Same(key, e) }):
		return s.share(e)
	case is[*plan.Subquery](e):
		s.keep(e)
		return e
	case is[expr.Named](e) || anyHas(parts, staysAbove) || !s.pending.Empty() && usedColumns(parts).Intersects(s.pending):
		// Only its parts can move.
	case anyHas(parts, s.isInput) && s.takesAnyRow(e) && s.find(e) == nil:
		// Datanodes can compute MIN of a column, so an expression of one such column takes that.
		plainKeys := slices.DeleteFunc(slices.Clone(s.keys), func(key sql.Expression) bool { return !is[*expression.GetField](key) })
		if is[*expression.GetField](e) || usedColumns(parts).Difference(usedColumns(plainKeys)).Len() > 1 {
			if least, err := (expr.Spec{Name: "min", Arguments: 1}).New(e); s.ok(err) {
				return s.share(least)
			}
		}
	case anyHas(parts, s.isInput):
		return s.share(e)
	default:
		return e
	}
	if len(e.Children()) == 0 {
		return e
	}
	if lifted, err := e.WithChildren(each(e.Children(), s.lift)...); s.ok(err) {
		return lifted
	}
	return e
}

// staysAbove reports whether an expression that has the part e can't move into a stage as a whole.
func staysAbove(e sql.Expression) bool {
	return is[*expr.Aggregate](e) || is[*plan.Subquery](e) || is[expression.Tuple](e) || isVolatile(e)
}

func (s *stage) isInput(e sql.Expression) bool {
	field, ok := e.(*expression.GetField)
	return ok && !s.outer.Contains(field.Id()) && !s.pending.Contains(field.Id())
}

// keep passes on e if it is a column, or the columns that it reads if it is a subquery.
func (s *stage) keep(e sql.Expression) {
	if subquery, ok := e.(*plan.Subquery); ok {
		subquery.Correlated().ForEach(func(id sql.ColumnId) { s.keep(s.columns[id]) })
	} else if s.isInput(e) && !slices.ContainsFunc(s.outputs, func(output sql.Expression) bool { return expr.Same(output, e) }) {
		s.add(e)
	}
}

// takesAnyRow reports whether any row of a group may give the value of e, as in MariaDB. That is so
// for a sort key, and for the one column from which a key is computed, such as a bucket's time.
func (s *stage) takesAnyRow(e sql.Expression) bool {
	used := usedColumns([]sql.Expression{e})
	return s.isSorting || used.Len() == 1 && slices.ContainsFunc(s.keys, func(key sql.Expression) bool {
		return !is[*expression.GetField](key) && usedColumns([]sql.Expression{key}).Equals(used)
	})
}

// share is like add, but reuses an equal output.
func (s *stage) share(e sql.Expression) sql.Expression {
	if reference := s.find(e); reference != nil {
		return reference
	}
	return s.add(e)
}

// find returns a reference to the output that equals e, or nil.
func (s *stage) find(e sql.Expression) sql.Expression {
	for _, output := range s.outputs {
		if expr.Same(withoutAlias(output), e) {
			return referenceTo(output)
		}
	}
	return nil
}

// add makes e an output, and returns a reference to it.
func (s *stage) add(e sql.Expression) sql.Expression {
	if a, ok := e.(*expr.Aggregate); ok {
		e = a.WithId(s.newID())
	} else if !is[*expression.GetField](e) {
		e = s.named(fmt.Sprint("#", len(s.outputs)+1), e)
	}
	s.outputs = append(s.outputs, e)
	return referenceTo(e)
}

// selected returns the outputs. The engine needs at least one.
func (s *stage) selected() []sql.Expression {
	if len(s.outputs) == 0 {
		s.add(alwaysTrue())
	}
	return s.outputs
}

func referenceTo(output sql.Expression) sql.Expression {
	if is[*expression.GetField](output) {
		return output
	}
	return expression.NewGetField(int(output.(sql.IdExpression).Id()), output.Type(), withoutAlias(output).String(), output.IsNullable())
}
