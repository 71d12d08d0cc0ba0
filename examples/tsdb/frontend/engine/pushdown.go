package engine

import (
	"math"
	"strings"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/sqltypes"
	"github.com/shopspring/decimal"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
)

// pushDownFilters is the analyzer rule for predicate pushdown into table scans. The filter nodes
// stay in the plan, so a pushed condition may match extra rows, but must never miss any.
func pushDownFilters(
	ctx *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, _ *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	return transform.NodeWithOpaque(n, func(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
		filter, ok := n.(*plan.Filter)
		if !ok {
			return n, transform.SameTree, nil
		}
		child, same, err := pushFilterIntoTable(ctx, filter.Child, filter.Expression)
		if err != nil || same {
			return n, transform.SameTree, err
		}
		return plan.NewFilter(filter.Expression, child), transform.NewTree, nil
	})
}

// pushFilterIntoTable pushes the supported parts of filter into n, if n is a table or a table
// alias.
func pushFilterIntoTable(ctx *sql.Context, n sql.Node, filter sql.Expression) (sql.Node, transform.TreeIdentity, error) {
	alias, aliased := n.(*plan.TableAlias)
	name, inner := "", n
	if aliased {
		name, inner = alias.Name(), alias.Child
	}
	resolved, ok := inner.(*plan.ResolvedTable)
	if !ok {
		return n, transform.SameTree, nil
	}
	t, ok := resolved.WrappedTable().(*table)
	if !ok || t.conditions != nil {
		return n, transform.SameTree, nil
	}
	if !aliased {
		name = resolved.Name()
	}
	p := conditionBuilder{ctx: ctx, table: t, name: name}
	conditions := p.impliedConditions(filter)
	if len(conditions) == 0 {
		return n, transform.SameTree, nil
	}
	replaced, err := resolved.ReplaceTable(t.withConditions(conditions))
	if err != nil {
		return n, transform.SameTree, err
	}
	if !aliased {
		return replaced, transform.NewTree, nil
	}
	with, err := alias.WithChildren(replaced)
	return with, transform.NewTree, err
}

// conditionBuilder converts filter expressions on one table to conditions that datanodes can
// evaluate.
type conditionBuilder struct {
	ctx   *sql.Context
	table *table
	// name is the table's name or alias in the query.
	name string
}

// impliedConditions returns the conditions to push down for the filter e. Every row that matches e
// satisfies all of them.
func (p conditionBuilder) impliedConditions(e sql.Expression) []cluster.Condition {
	switch e := e.(type) {
	case *expression.And:
		return append(p.impliedConditions(e.LeftChild), p.impliedConditions(e.RightChild)...)
	case *expression.Between:
		return append(p.convertComparison(e.Val, e.Lower, tsdbpb.Comparison_COMPARISON_GE),
			p.convertComparison(e.Val, e.Upper, tsdbpb.Comparison_COMPARISON_LE)...)
	case *expression.Equals:
		return p.convertColumnComparison(e.Left(), e.Right(), tsdbpb.Comparison_COMPARISON_EQ)
	case *expression.LessThan:
		return p.convertColumnComparison(e.Left(), e.Right(), tsdbpb.Comparison_COMPARISON_LT)
	case *expression.LessThanOrEqual:
		return p.convertColumnComparison(e.Left(), e.Right(), tsdbpb.Comparison_COMPARISON_LE)
	case *expression.GreaterThan:
		return p.convertColumnComparison(e.Left(), e.Right(), tsdbpb.Comparison_COMPARISON_GT)
	case *expression.GreaterThanOrEqual:
		return p.convertColumnComparison(e.Left(), e.Right(), tsdbpb.Comparison_COMPARISON_GE)
	case *expression.IsNull:
		return p.convertNullCheck(e.Child, tsdbpb.Comparison_COMPARISON_IS_NULL)
	case *expression.Not:
		if isNull, ok := e.Child.(*expression.IsNull); ok {
			return p.convertNullCheck(isNull.Child, tsdbpb.Comparison_COMPARISON_IS_NOT_NULL)
		}
	case *expression.InTuple:
		return p.convertInList(e.Left(), e.Right())
	case *expression.HashInTuple:
		return p.convertInList(e.Left(), e.Right())
	case *expression.Or:
		return p.convertOrToInList(e)
	}
	return nil
}

// resolveColumn returns the column that e references and its SQL type, or false if e is not a
// column of p.table.
func (p conditionBuilder) resolveColumn(e sql.Expression) (*metasrvpb.Column, sql.Type, bool) {
	f, ok := e.(*expression.GetField)
	if !ok || !strings.EqualFold(f.Table(), p.name) {
		return nil, nil, false
	}
	return p.table.column(f.Name())
}

func (p conditionBuilder) convertNullCheck(e sql.Expression, c tsdbpb.Comparison) []cluster.Condition {
	col, _, ok := p.resolveColumn(e)
	if !ok {
		return nil
	}
	return []cluster.Condition{{Column: col.GetName(), Comparison: c}}
}

// convertColumnComparison converts a comparison of a column with a constant, in either order.
func (p conditionBuilder) convertColumnComparison(left, right sql.Expression, c tsdbpb.Comparison) []cluster.Condition {
	if _, _, ok := p.resolveColumn(left); ok {
		return p.convertComparison(left, right, c)
	}
	return p.convertComparison(right, left, flipComparison(c))
}

func flipComparison(c tsdbpb.Comparison) tsdbpb.Comparison {
	switch c {
	case tsdbpb.Comparison_COMPARISON_LT:
		return tsdbpb.Comparison_COMPARISON_GT
	case tsdbpb.Comparison_COMPARISON_LE:
		return tsdbpb.Comparison_COMPARISON_GE
	case tsdbpb.Comparison_COMPARISON_GT:
		return tsdbpb.Comparison_COMPARISON_LT
	case tsdbpb.Comparison_COMPARISON_GE:
		return tsdbpb.Comparison_COMPARISON_LE
	}
	return c
}

func (p conditionBuilder) convertComparison(left, right sql.Expression, c tsdbpb.Comparison) []cluster.Condition {
	col, t, ok := p.resolveColumn(left)
	if !ok {
		return nil
	}
	v, ok := p.evalConstant(right)
	if !ok || v == nil {
		return nil
	}
	if col.GetType() == metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
		return timeConditions(p.ctx, col, t, v, c)
	}
	stored, ok := constantToStorageType(col, t, v, right.Type())
	if !ok {
		return nil
	}
	switch col.GetType() {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		if c != tsdbpb.Comparison_COMPARISON_EQ {
			return nil
		}
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		c = toInclusiveComparison(c) // widen the bound, because the constant was rounded to a float
	}
	return []cluster.Condition{{Column: col.GetName(), Comparison: c, Values: []any{stored}}}
}

func toInclusiveComparison(c tsdbpb.Comparison) tsdbpb.Comparison {
	switch c {
	case tsdbpb.Comparison_COMPARISON_LT:
		return tsdbpb.Comparison_COMPARISON_LE
	case tsdbpb.Comparison_COMPARISON_GT:
		return tsdbpb.Comparison_COMPARISON_GE
	}
	return c
}

func (p conditionBuilder) convertInList(left, right sql.Expression) []cluster.Condition {
	tuple, ok := right.(expression.Tuple)
	if !ok {
		return nil
	}
	var values []any
	for _, e := range tuple {
		cs := p.convertComparison(left, e, tsdbpb.Comparison_COMPARISON_EQ)
		if len(cs) != 1 || cs[0].Comparison != tsdbpb.Comparison_COMPARISON_EQ {
			return nil
		}
		values = append(values, cs[0].Values...)
	}
	col, _, ok := p.resolveColumn(left)
	if !ok || len(values) == 0 {
		return nil
	}
	return []cluster.Condition{{Column: col.GetName(), Comparison: tsdbpb.Comparison_COMPARISON_IN, Values: values}}
}

// convertOrToInList converts e to an IN condition if both sides are equality tests on the same
// column.
func (p conditionBuilder) convertOrToInList(e *expression.Or) []cluster.Condition {
	left, right := p.impliedConditions(e.LeftChild), p.impliedConditions(e.RightChild)
	if len(left) != 1 || len(right) != 1 || left[0].Column != right[0].Column {
		return nil
	}
	for _, c := range []cluster.Condition{left[0], right[0]} {
		if c.Comparison != tsdbpb.Comparison_COMPARISON_EQ && c.Comparison != tsdbpb.Comparison_COMPARISON_IN {
			return nil
		}
	}
	return []cluster.Condition{{
		Column:     left[0].Column,
		Comparison: tsdbpb.Comparison_COMPARISON_IN,
		Values:     append(left[0].Values, right[0].Values...), // safe: the slice is not shared
	}}
}

// evalConstant evaluates e if it is a constant expression.
func (p conditionBuilder) evalConstant(e sql.Expression) (any, bool) {
	if !isConstant(e) {
		return nil, false
	}
	v, err := e.Eval(p.ctx, nil)
	if err != nil {
		return nil, false // the engine reports the error
	}
	v, err = sql.UnwrapAny(p.ctx, v)
	return v, err == nil
}

func isConstant(e sql.Expression) bool {
	constant := true
	sql.Inspect(e, func(e sql.Expression) bool {
		switch e.(type) {
		case nil, *expression.Literal, *expression.UnaryMinus, *expression.Arithmetic, *expression.Interval,
			*expression.Convert, *function.Now, function.CurrDate, *function.DateAdd, *function.DateSub, *truncatingDivExpr, *numberToTimeExpr:
		default:
			constant = false
		}
		return constant
	})
	return constant
}

// constantToStorageType converts the constant v to col's storage type. It returns false if
// datanodes and go-mysql-server would compare the value differently.
func constantToStorageType(col *metasrvpb.Column, t sql.Type, v any, vt sql.Type) (any, bool) {
	switch col.GetType() {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		if b, ok := v.(bool); ok {
			return b, true
		}
		i, ok := asInt64(v)
		return i == 1, ok && (i == 0 || i == 1)
	case metasrvpb.DataType_DATA_TYPE_INT64:
		i, ok := asInt64(v)
		return i, ok
	case metasrvpb.DataType_DATA_TYPE_UINT64:
		if u, ok := v.(uint64); ok {
			return u, true
		}
		i, ok := asInt64(v)
		return uint64(i), ok && i >= 0
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		if t.Type() == sqltypes.Float32 {
			// Don't push down FLOAT comparisons, because go-mysql-server compares with fewer digits
			// than the datanodes store.
			return nil, false
		}
		return asFloat64(v)
	case metasrvpb.DataType_DATA_TYPE_STRING:
		s, ok := v.(string)
		return s, ok && types.IsTextOnly(vt)
	}
	return nil, false
}

func asInt64(v any) (int64, bool) {
	switch n := v.(type) {
	case int8:
		return int64(n), true
	case int16:
		return int64(n), true
	case int32:
		return int64(n), true
	case int64:
		return n, true
	case uint8:
		return int64(n), true
	case uint16:
		return int64(n), true
	case uint32:
		return int64(n), true
	case uint64:
		return int64(n), n <= math.MaxInt64
	}
	return 0, false
}

func asFloat64(v any) (any, bool) {
	switch n := v.(type) {
	case float64:
		return n, !math.IsNaN(n) && !math.IsInf(n, 0)
	case decimal.Decimal:
		return n.InexactFloat64(), true
	}
	i, ok := asInt64(v)
	return float64(i), ok
}

// timeConditions converts a time comparison to range conditions. A range is needed because
// datanodes store nanoseconds, while SQL compares times truncated to the column's precision.
func timeConditions(
	ctx *sql.Context, col *metasrvpb.Column, t sql.Type, v any, c tsdbpb.Comparison,
) []cluster.Condition {
	converted, _, err := types.DatetimeMaxPrecision.Convert(ctx, v)
	if err != nil {
		return nil
	}
	at, ok := converted.(time.Time)
	if !ok {
		return nil
	}
	if direct, ok := v.(time.Time); ok {
		at = direct // the engine doesn't round if the types are equal
	}
	stored, err := column.Encode(ctx, metasrvpb.DataType_DATA_TYPE_TIMESTAMP, at)
	if err != nil {
		return nil
	}
	low, high := timestampRange(stored.(column.Timestamp), column.TimeResolution(t), c)
	var conditions []cluster.Condition
	if low != math.MinInt64 {
		conditions = append(conditions, cluster.Condition{Column: col.GetName(),
			Comparison: tsdbpb.Comparison_COMPARISON_GE, Values: []any{low}})
	}
	if high != math.MaxInt64 {
		conditions = append(conditions, cluster.Condition{Column: col.GetName(),
			Comparison: tsdbpb.Comparison_COMPARISON_LT, Values: []any{high}})
	}
	return conditions
}

// timestampRange converts the SQL condition "column <c> at" to a range [low, high) of stored
// timestamps. SQL compares timestamps truncated to unit, so the bounds are multiples of unit. The
// range covers all matches.
func timestampRange(at column.Timestamp, unit time.Duration, c tsdbpb.Comparison) (low, high column.Timestamp) {
	floor := at.Floor(unit)
	next := column.Timestamp(math.MaxInt64)
	if floor < math.MaxInt64-column.Timestamp(unit) {
		next = floor + column.Timestamp(unit)
	}
	onGrid := floor == at && unit > 0
	low, high = math.MinInt64, math.MaxInt64
	switch c {
	case tsdbpb.Comparison_COMPARISON_EQ:
		return floor, next
	case tsdbpb.Comparison_COMPARISON_GE:
		return floor, high
	case tsdbpb.Comparison_COMPARISON_GT:
		return next, high
	case tsdbpb.Comparison_COMPARISON_LE:
		return low, next
	case tsdbpb.Comparison_COMPARISON_LT:
		if onGrid {
			return low, floor
		}
		return low, next
	}
	return low, high
}
