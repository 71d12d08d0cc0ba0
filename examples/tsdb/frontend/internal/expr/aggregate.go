package expr

import (
	"math"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/mysql"
)

// Spec is a call of an aggregate or a window function, without its operands. The operands are the
// arguments, the partition keys, the sort keys, and two offsets if there is a frame.
type Spec struct {
	Name     string
	Distinct bool
	// Arguments and PartitionKeys count operands. Descending has an entry for each sort key.
	Arguments, PartitionKeys int
	Descending               []bool
	Separator                string
	// Frame is set for a call with OVER.
	Frame *Frame
}

// aggregateDefinition describes an aggregate or a window function.
type aggregateDefinition struct {
	minArguments, maxArguments int
	result                     func(args []shape) shape
	// newAccumulator is nil for a function that needs OVER.
	newAccumulator func(*Aggregate) accumulator
}

var aggregates = byName(map[string]aggregateDefinition{
	"count":                    {1, math.MaxInt, always(intShape), func(*Aggregate) accumulator { return new(counter) }},
	"sum":                      {1, 1, sumResult(0), newSum},
	"avg":                      {1, 1, sumResult(divisionScale), newSum},
	"min, max":                 {1, 1, valueResult, func(a *Aggregate) accumulator { return &extremum{of: a} }},
	"first, last":              {1, 1, valueResult, func(a *Aggregate) accumulator { return &endValue{isLast: a.Name == "last"} }},
	"bit_and, bit_or, bit_xor": {1, 1, always(uintShape), newBitFold},
	"group_concat":             {1, math.MaxInt, concatResult, func(a *Aggregate) accumulator { return &concatenation{of: a} }},
	"json_arrayagg":            {1, 1, always(jsonShape), newJSONCollection},
	"json_objectagg":           {2, 2, always(jsonShape), newJSONCollection},

	"std, stddev, stddev_pop, stddev_samp, variance, var_pop, var_samp": {1, 1, always(floatShape), newVariance},

	"row_number, rank, dense_rank": {0, 0, always(intShape), nil},
	"percent_rank, cume_dist":      {0, 0, always(floatShape), nil},
	"ntile":                        {1, 1, always(intShape), nil},
	"first_value, last_value":      {1, 1, valueResult, nil},
	"nth_value":                    {2, 2, valueResult, nil},
	"lag, lead":                    {1, 3, valueResult, nil},
})

func always(s shape) func([]shape) shape { return func([]shape) shape { return s } }

func sumResult(moreDigits int32) func([]shape) shape {
	return func(args []shape) shape {
		if s := args[0].numeric(); s.kind != kindFloat {
			return shape{kind: kindDecimal, scale: min(s.scale+moreDigits, maxScale)}
		}
		return floatShape
	}
}

func valueResult(args []shape) shape {
	if len(args) == 3 { // the default of LAG and LEAD
		return unify(args[0], args[2])
	}
	return unify(args[0], shape{})
}

func concatResult(args []shape) (s shape) {
	for _, a := range args {
		s = stringOf(s, a)
	}
	return s
}

// IsAggregate reports whether name is an aggregate or a window function.
func IsAggregate(name string) bool { return aggregates[name].result != nil }

// Aggregate is a call of an aggregate or a window function.
type Aggregate struct {
	Spec
	operands List
	result   shape
	id       sql.ColumnId
}

var _ sql.Aggregation = (*Aggregate)(nil)

// ErrMisplacedAggregate is the error for an aggregate in a clause that can't have one.
var ErrMisplacedAggregate = mysql.NewSQLError(mysql.ERInvalidGroupFuncUse, "HY000",
	"Invalid use of group function: an aggregate or a window function can't be here. Use a subquery, or HAVING")

// New returns the call with the given operands.
func (s Spec) New(operands ...sql.Expression) (sql.Expression, error) {
	d := aggregates[s.Name]
	switch {
	case s.Arguments < d.minArguments || s.Arguments > d.maxArguments || s.Name == "count" && s.Arguments > 1 && !s.Distinct:
		return nil, wrongParameterCount(s.Name)
	case s.Frame == nil && d.newAccumulator == nil:
		return nil, Refuse(strings.ToUpper(s.Name)+" without a window", "add OVER (ORDER BY …)")
	case slices.ContainsFunc(operands, func(e sql.Expression) bool { return types.IsTuple(e.Type()) }):
		return nil, sql.ErrInvalidOperandColumns.New(1, 2)
	}
	a := &Aggregate{Spec: s, operands: NewList(operands...)}
	a.result = d.result(a.operands.shapes[:s.Arguments])
	return a, nil
}

// compareRows orders the operands of two rows by the partition keys and the first sortKeys keys.
func (a *Aggregate) compareRows(x, y []Value, sortKeys int) int {
	for k := range a.PartitionKeys + sortKeys {
		i := a.Arguments + k
		if order := a.operands.shapes[i].order(x[i], y[i]); order != 0 {
			if k >= a.PartitionKeys && a.Descending[k-a.PartitionKeys] {
				return -order
			}
			return order
		}
	}
	return 0
}

// NewBuffer implements sql.Aggregation.
func (a *Aggregate) NewBuffer() (sql.AggregationBuffer, error) { return a.newBuffer(), nil }

// Window implements sql.Aggregation. The result has no frame.
func (a *Aggregate) Window() *sql.WindowDefinition {
	keys := a.operands.sources[a.Arguments:]
	w := &sql.WindowDefinition{PartitionBy: keys[:a.PartitionKeys:a.PartitionKeys]}
	w.OrderBy = SortFields(keys[a.PartitionKeys:], a.Descending)
	return w
}

// SortFields returns a field for each entry of descending.
func SortFields(keys []sql.Expression, descending []bool) sql.SortFields {
	fields := make(sql.SortFields, len(descending))
	for i := range fields {
		if fields[i] = (sql.SortField{Column: keys[i], Order: sql.Ascending}); descending[i] {
			fields[i].Order = sql.Descending
		}
	}
	return fields
}

// WithWindow implements sql.Aggregation. Only the Spec sets the window.
func (a *Aggregate) WithWindow(*sql.WindowDefinition) sql.WindowAdaptableExpression { return a }

// NewWindowFunction implements sql.Aggregation. EvalWindow takes its place.
func (*Aggregate) NewWindowFunction() (sql.WindowFunction, error) { return nil, ErrMisplacedAggregate }

// Eval implements sql.Expression.
func (*Aggregate) Eval(*sql.Context, sql.Row) (Value, error) { return nil, ErrMisplacedAggregate }

// Id implements sql.IdExpression.
func (a *Aggregate) Id() sql.ColumnId { return a.id }

// WithId implements sql.IdExpression.
func (a *Aggregate) WithId(id sql.ColumnId) sql.IdExpression {
	with := *a
	with.id = id
	return &with
}

// FunctionName implements sql.FunctionExpression.
func (a *Aggregate) FunctionName() string { return a.Name }

// Description implements sql.FunctionExpression.
func (a *Aggregate) Description() string { return a.Name }

// Resolved implements sql.Expression.
func (a *Aggregate) Resolved() bool { return expression.ExpressionsResolved(a.Children()...) }

// Type implements sql.Expression.
func (a *Aggregate) Type() sql.Type { return a.result.sqlType() }

// IsNullable implements sql.Expression.
func (a *Aggregate) IsNullable() bool { return a.Name != "count" }

// Children implements sql.Expression.
func (a *Aggregate) Children() []sql.Expression { return a.operands.sources }

// WithChildren implements sql.Expression.
func (a *Aggregate) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	e, err := a.New(children...)
	if err != nil {
		return nil, err
	}
	return e.(*Aggregate).WithId(a.id), nil
}

// String implements sql.Expression.
func (a *Aggregate) String() string {
	text := expression.Tuple(a.Children()[:a.Arguments]).String()
	if a.Distinct {
		text = "(distinct " + text[1:]
	}
	if a.Frame != nil {
		text += " " + a.Window().String()
	}
	return a.Name + text
}
