package engine

import (
	"math/big"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function/aggregation"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"
)

// float64Aggregate wraps SUM, AVG, STDDEV or VARIANCE to return DOUBLE. go-mysql-server uses the
// argument's type, which would truncate the average of integers. Integer sums stay exact; see
// castIntegerSumsToDecimal.
type float64Aggregate struct{ sql.Aggregation }

// newAggregateFunction returns an SQL aggregate function with the given name whose result type is
// DOUBLE.
func newAggregateFunction(name string, of func(sql.Expression) sql.Aggregation) sql.Function {
	return sql.Function1{Name: name, Fn: func(e sql.Expression) sql.Expression { return &float64Aggregate{of(castTimeToNumber(e))} }}
}

// FunctionName implements sql.FunctionExpression.
func (a *float64Aggregate) FunctionName() string {
	return a.Aggregation.(sql.FunctionExpression).FunctionName()
}

// Description implements sql.FunctionExpression.
func (a *float64Aggregate) Description() string {
	return a.Aggregation.(sql.FunctionExpression).Description()
}

// Type implements sql.Expression.
func (*float64Aggregate) Type() sql.Type { return types.Float64 }

// NewBuffer implements sql.Aggregation.
func (a *float64Aggregate) NewBuffer() (sql.AggregationBuffer, error) {
	if !a.isIntegerSum() {
		return a.Aggregation.NewBuffer()
	}
	of, err := transform.Clone(a.Children()[0])
	return &integerSum{arg: of}, err
}

// IsNullable implements sql.Expression. The result is NULL if no row has a value.
func (*float64Aggregate) IsNullable() bool { return true }

// WithChildren implements sql.Expression.
func (a *float64Aggregate) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	e, err := a.Aggregation.WithChildren(children...)
	if err != nil {
		return nil, err
	}
	return &float64Aggregate{e.(sql.Aggregation)}, nil
}

// WithId implements sql.IdExpression.
func (a *float64Aggregate) WithId(id sql.ColumnId) sql.IdExpression {
	return &float64Aggregate{a.Aggregation.WithId(id).(sql.Aggregation)}
}

// WithWindow implements sql.WindowAdaptableExpression.
func (a *float64Aggregate) WithWindow(w *sql.WindowDefinition) sql.WindowAdaptableExpression {
	return &float64Aggregate{a.Aggregation.WithWindow(w).(sql.Aggregation)}
}

// NewWindowFunction implements sql.WindowAdaptableExpression.
func (a *float64Aggregate) NewWindowFunction() (sql.WindowFunction, error) {
	_, isSum := a.Aggregation.(*aggregation.Sum)
	_, isAvg := a.Aggregation.(*aggregation.Avg)
	if !isSum && !isAvg {
		return a.Aggregation.NewWindowFunction()
	}
	f := &windowSum{value: a.Children()[0], average: isAvg, isIntegerSum: a.isIntegerSum(), framer: aggregation.NewUnboundedPrecedingToCurrentRowFramer()}
	if w := a.Window(); w != nil && w.Frame != nil {
		framer, err := w.Frame.NewFramer(w)
		if err != nil {
			return nil, err
		}
		f.framer = framer
	}
	return f, nil
}

// windowSum implements SUM and AVG as window functions. It returns NULL for a frame without values,
// where go-mysql-server returns 0 or NaN.
type windowSum struct {
	value   sql.Expression
	average bool
	// isIntegerSum is true for a SUM of integers, which is computed without rounding.
	isIntegerSum bool
	framer       sql.WindowFramer

	// summed is the range of rows accumulated so far in sum, intSum and count.
	summed sql.WindowInterval
	sum    float64
	intSum integerSum
	count  int
	values []any // the values of the partition, which begins at start
	start  int
}

// StartPartition implements sql.WindowFunction.
func (s *windowSum) StartPartition(ctx *sql.Context, rows sql.WindowInterval, buf sql.WindowBuffer) error {
	s.start, s.values = rows.Start, make([]any, rows.End-rows.Start)
	s.restart(rows.Start)
	for i := range s.values {
		v, err := s.value.Eval(ctx, buf[rows.Start+i])
		if err != nil {
			return err
		}
		if s.isIntegerSum {
			s.values[i] = v
		} else if s.values[i], _, err = types.Float64.Convert(ctx, v); err != nil {
			s.values[i] = 0.0 // text that is not a number counts as 0, as in MySQL
		}
	}
	return nil
}

func (s *windowSum) restart(at int) {
	s.summed, s.sum, s.intSum, s.count = sql.WindowInterval{Start: at, End: at}, 0, integerSum{}, 0
}

// Compute implements sql.WindowFunction. It adds incrementally if the frame has only grown, and
// recomputes the sum otherwise. It never subtracts, because that loses floating-point precision.
func (s *windowSum) Compute(_ *sql.Context, frame sql.WindowInterval, _ sql.WindowBuffer) any {
	if frame.Start != s.summed.Start || frame.End < s.summed.End {
		s.restart(frame.Start)
	}
	for ; s.summed.End < frame.End; s.summed.End++ {
		v := s.values[s.summed.End-s.start]
		if f, ok := v.(float64); ok {
			s.sum += f
			s.count++
		} else {
			s.intSum.add(v)
		}
	}
	switch {
	case s.isIntegerSum:
		return s.intSum.value()
	case s.count == 0:
		return nil
	case s.average:
		return s.sum / float64(s.count)
	}
	return s.sum
}

// DefaultFramer implements sql.WindowFunction.
func (s *windowSum) DefaultFramer() sql.WindowFramer { return s.framer }

// Dispose implements sql.Disposable.
func (*windowSum) Dispose() {}

// integerSum is an sql.AggregationBuffer that sums integers with arbitrary precision. The sum of no
// values is NULL.
type integerSum struct {
	arg        sql.Expression
	sum        *big.Int
	partialSum int64 // fast path; flushed into sum before it can overflow
}

func (s *integerSum) add(v any) {
	if v == nil {
		return
	}
	if s.sum == nil {
		s.sum = new(big.Int)
	}
	const maxSmall = 1 << 62
	switch v {
	case true:
		v = int64(1)
	case false:
		v = int64(0)
	}
	i, ok := asInt64(v)
	if !ok { // a uint64 above the range of int64
		d, _ := asDecimal(v)
		s.sum.Add(s.sum, d.BigInt())
		return
	}
	if i > maxSmall || i < -maxSmall || s.partialSum > maxSmall || s.partialSum < -maxSmall {
		s.sum.Add(s.sum, big.NewInt(s.partialSum))
		s.sum.Add(s.sum, big.NewInt(i))
		s.partialSum = 0
		return
	}
	s.partialSum += i
}

func (s *integerSum) value() any {
	if s.sum == nil {
		return nil
	}
	return decimal.NewFromBigInt(new(big.Int).Add(s.sum, big.NewInt(s.partialSum)), 0)
}

// Update implements sql.AggregationBuffer.
func (s *integerSum) Update(ctx *sql.Context, row sql.Row) error {
	v, err := s.arg.Eval(ctx, row)
	if err == nil {
		s.add(v)
	}
	return err
}

// Eval implements sql.AggregationBuffer.
func (s *integerSum) Eval(*sql.Context) (any, error) { return s.value(), nil }

// Dispose implements sql.Disposable.
func (s *integerSum) Dispose() { expression.Dispose(s.arg) }
