package planfix

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// group has a buffer for each output of a GROUP BY.
type group []sql.AggregationBuffer

// groupRows returns the groups in the order of their first rows.
func groupRows(ctx *sql.Context, n *plan.GroupBy, input rows) ([]sql.Row, error) {
	var (
		groups []group
		key    []byte
	)
	byKey, keys, newGroup := map[string]group{}, expr.NewList(n.GroupByExprs...), groupFactory(n, sql.LoadSqlMode(ctx).ModeEnabled("ONLY_FULL_GROUP_BY"))
	find := func() (g group, err error) {
		if g = byKey[string(key)]; g == nil {
			g, err = newGroup()
			byKey[string(key)], groups = g, append(groups, g)
		}
		return g, err
	}
	err := input(func(row sql.Row) (err error) {
		if key, err = keys.AppendKey(ctx, key[:0], row); err != nil {
			return err
		}
		g, err := find()
		for i := 0; i < len(g) && err == nil; i++ {
			err = g[i].Update(ctx, row)
		}
		return err
	})
	if err == nil && len(n.GroupByExprs) == 0 {
		_, err = find() // no rows are a group too
	}
	results := make([]sql.Row, len(groups))
	for r, g := range groups {
		if err = cmp.Or(err, budget.Use(ctx, int64(len(g))*budget.ValueBytes)); err != nil {
			return nil, err
		}
		results[r] = make(sql.Row, len(g))
		for i := 0; i < len(g) && err == nil; i++ {
			results[r][i], err = g[i].Eval(ctx)
		}
	}
	return results, err
}

func groupFactory(n *plan.GroupBy, isChecked bool) func() (group, error) {
	templates := make([]onlyValue, len(n.SelectedExprs))
	for i, e := range each(n.SelectedExprs, withoutAlias) {
		isKey := slices.ContainsFunc(n.GroupByExprs, func(key sql.Expression) bool { return expr.Same(key, e) })
		if templates[i].source = e; isChecked && !isKey && !transform.InspectExpr(e, isAnyValue) {
			templates[i].checked = expr.NewList(e)
		}
	}
	return func() (g group, err error) {
		g = make(group, len(templates))
		for i, template := range templates {
			if a, ok := template.source.(sql.Aggregation); !ok {
				g[i] = &template
			} else if g[i], err = a.NewBuffer(); err != nil {
				return nil, err
			}
		}
		return g, nil
	}
}

func isAnyValue(e sql.Expression) bool {
	c, ok := e.(*expr.Call)
	return ok && c.FunctionName() == "any_value"
}

// onlyValue is the value of an expression that is not an aggregate. It fails if the rows of a group
// differ in it. So it accepts all that MySQL's ONLY_FULL_GROUP_BY does, without proving dependence.
type onlyValue struct {
	source sql.Expression
	// checked has the source, or is empty if it needs no check.
	checked expr.List
	isSet   bool
	key     []byte
	value   expr.Value
}

// Update implements sql.AggregationBuffer.
func (v *onlyValue) Update(ctx *sql.Context, row sql.Row) error {
	key, err := v.checked.AppendKey(ctx, nil, row)
	switch {
	case err != nil:
	case !v.isSet:
		v.isSet, v.key = true, key
		v.value, err = v.source.Eval(ctx, row)
	case !bytes.Equal(key, v.key):
		return mysql.NewSQLError(mysql.ERWrongFieldWithGroup, "42000",
			"%s has several values in a group: add it to GROUP BY, or use MIN, MAX or ANY_VALUE", v.source)
	}
	return err
}

// Eval implements sql.AggregationBuffer.
func (v *onlyValue) Eval(*sql.Context) (any, error) { return v.value, nil }

// Dispose implements sql.AggregationBuffer.
func (*onlyValue) Dispose() {}
