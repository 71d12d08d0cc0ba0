package planfix

import (
	"cmp"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// Join is an inner or a left join. It reads its right side once, into a hash table.
type Join struct {
	sql.Node
	// Filter is never nil.
	Filter  sql.Expression
	IsOuter bool
}

// planJoins takes the place of the engine's join planner, which loses conditions when it changes
// the order of tables. Tables are joined in the written order.
func planJoins(
	_ *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, _ *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	n, placed, err := transform.Node(n, placeFilters)
	if err != nil {
		return nil, placed, err
	}
	n, replaced, err := transform.Node(n, func(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
		if j, ok := n.(*plan.JoinNode); ok && !j.Op.IsLateral() {
			return &Join{j, cmp.Or(j.Filter, alwaysTrue()), j.Op.IsLeftOuter()}, transform.NewTree, nil
		}
		return n, transform.SameTree, nil
	})
	return n, placed && replaced, err
}

func alwaysTrue() sql.Expression { return expression.NewLiteral(true, types.Boolean) }

// WithChildren implements sql.Node.
func (j *Join) WithChildren(children ...sql.Node) (sql.Node, error) {
	n, err := j.Node.WithChildren(children...)
	return &Join{n, j.Filter, j.IsOuter}, err
}

// Expressions implements sql.Expressioner.
func (j *Join) Expressions() []sql.Expression { return []sql.Expression{j.Filter} }

// WithExpressions implements sql.Expressioner.
func (j *Join) WithExpressions(list ...sql.Expression) (sql.Node, error) {
	return &Join{j.Node, list[0], j.IsOuter}, nil
}

type joinIter struct {
	sql.RowIter // the left side
	join        *Join
	right       rows
	rightWidth  int
	// byKey has the right rows by their values for leftKeys. rest has the other conditions.
	byKey    map[string][]sql.Row
	leftKeys []sql.Expression
	rest     sql.Expression
	// row starts with the current left row. candidates are the right rows that remain for it.
	row        sql.Row
	candidates []sql.Row
	needsNulls bool
}

// Next implements sql.RowIter.
func (i *joinIter) Next(ctx *sql.Context) (sql.Row, error) {
	for {
		for len(i.candidates) > 0 {
			copy(i.rightOf(i.row), i.candidates[0])
			i.candidates = i.candidates[1:]
			if v, err := sql.EvaluateCondition(ctx, i.rest, i.row); err != nil || sql.IsTrue(v) {
				i.needsNulls = false
				return slices.Clone(i.row), err
			}
		}
		if i.needsNulls {
			i.needsNulls = false
			clear(i.rightOf(i.row))
			return i.row, nil
		}
		if err := cmp.Or(i.nextLeft(ctx), ctx.Err()); err != nil {
			return nil, err
		}
	}
}

func (i *joinIter) rightOf(row sql.Row) sql.Row { return row[len(row)-i.rightWidth:] }

func (i *joinIter) nextLeft(ctx *sql.Context) error {
	left, err := i.RowIter.Next(ctx)
	if err != nil {
		return err
	}
	i.row = slices.Concat(left, make(sql.Row, i.rightWidth))
	if i.byKey == nil {
		if err := i.loadRight(ctx, len(left)); err != nil {
			return err
		}
	}
	key, _, err := joinKey(ctx, i.leftKeys, i.row)
	i.candidates, i.needsNulls = i.byKey[key], i.join.IsOuter
	return err
}

func (i *joinIter) loadRight(ctx *sql.Context, leftWidth int) error {
	leftKeys, rightKeys, rest := splitEqualities(i.join.Filter, func(f *expression.GetField) bool { return f.Index() < leftWidth })
	i.byKey, i.leftKeys, i.rest = map[string][]sql.Row{}, leftKeys, cmp.Or(expression.JoinAnd(rest...), alwaysTrue())
	return i.right(func(row sql.Row) error {
		copy(i.rightOf(i.row), i.rightOf(row))
		key, ok, err := joinKey(ctx, rightKeys, i.row)
		if ok {
			i.byKey[key] = append(i.byKey[key], i.rightOf(row))
		}
		return err
	})
}

// joinKey concatenates sides of expr.HashableEquals. It returns false if one is NULL.
func joinKey(ctx *sql.Context, sides []sql.Expression, row sql.Row) (key string, ok bool, err error) {
	for _, e := range sides {
		v, err := e.Eval(ctx, row)
		if v == nil {
			return "", false, err
		}
		key += string(v.([]byte))
	}
	return key, true, nil
}
