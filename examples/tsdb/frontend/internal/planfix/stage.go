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
		e.(*plan.Subquery).Correlated().Difference(s.outer).ForEach(func(id sql.ColumnId) {
			if column := s.columns[id]; column != nil {
				s.share(column)
			}
		})
		return e
	case s.isSorting && !anyHas(parts, staysAbove) && anyHas(parts, s.isInput) && s.find(e) == nil:
		// As in MariaDB, any row of a group may give the sort key. Datanodes can compute MIN of a
		// column, so an expression of one column takes that.
		if is[*expression.GetField](e) || usedColumns(parts).Len() > 1 {
			if least, err := (expr.Spec{Name: "min", Arguments: 1}).New(e); s.ok(err) {
				return s.share(least)
			}
		}
	case !anyHas(parts, staysAbove):
		if anyHas(parts, s.isInput) {
			return s.share(e)
		}
		return e
	case len(e.Children()) == 0:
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
	return ok && !s.outer.Contains(field.Id())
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
