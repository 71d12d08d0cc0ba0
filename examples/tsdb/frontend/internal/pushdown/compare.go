package pushdown

import (
	"math"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// compare returns the conditions on stored values for "left op right", or nil if there are no exact
// ones. right must be a constant.
func (p planner) compare(left sql.Expression, op tsdbpb.Comparison, right sql.Expression) []cluster.Condition {
	v := p.constant(right)
	if v == nil {
		return nil
	}
	if c := dateOf(left); c != nil {
		return p.compareTime(c, day, op, v)
	}
	if c := unixTimeOf(left); c != nil {
		// All times before 1970 give 0, so only a positive number names one time.
		if seconds, ok := p.wholeNumber(right, maxSeconds); ok && seconds > 0 {
			return p.compareTime(c, c.term().Bucket, op, time.Unix(seconds, 0))
		}
	}
	c, ok := left.(*columnRef)
	switch {
	case !ok:
		return nil
	case c.isTime():
		return p.compareTime(c, c.term().Bucket, op, v)
	case c.isFloat():
		return compareFloat(c, op, v)
	case c.storedType == metasrvpb.DataType_DATA_TYPE_STRING:
		if s, ok := v.(string); ok && utf8.ValidString(s) && types.IsTextOnly(right.Type()) && !hasCollate(right) {
			return condition(c, op, s)
		}
		return nil
	}
	return compareInteger(c, op, v)
}

func hasCollate(e sql.Expression) bool {
	return transform.InspectExpr(e, func(e sql.Expression) bool {
		_, ok := e.(*expression.CollatedExpression)
		return ok
	})
}

func compareInteger(c *columnRef, op tsdbpb.Comparison, v any) []cluster.Condition {
	if f, ok := v.(float64); ok && math.Abs(f) < 1<<53 { // a larger float equals several integers
		v = decimal.NewFromFloat(f)
	}
	if text, ok := v.(string); ok {
		if n, err := strconv.ParseInt(text, 10, 53); err == nil {
			v = n
		}
	}
	d, ok := asDecimal(v)
	if !ok || !d.IsInteger() {
		return nil
	}
	switch n := d.BigInt(); {
	case c.storedType == metasrvpb.DataType_DATA_TYPE_INT64 && n.IsInt64():
		return condition(c, op, n.Int64())
	case c.storedType == metasrvpb.DataType_DATA_TYPE_UINT64 && n.IsUint64():
		return condition(c, op, n.Uint64())
	case c.storedType == metasrvpb.DataType_DATA_TYPE_BOOL && n.IsUint64() && n.Uint64() <= 1:
		return condition(c, op, n.Uint64() == 1)
	}
	return nil
}

// compareFloat compares in double precision, as MySQL does.
func compareFloat(c *columnRef, op tsdbpb.Comparison, v any) []cluster.Condition {
	f, ok := v.(float64)
	if d, exact := asDecimal(v); exact {
		f, ok = d.InexactFloat64(), true
	}
	switch {
	case !ok || math.IsNaN(f) || math.IsInf(f, 0):
		return nil
	case !c.term().Float32:
		return condition(c, op, f)
	case math.Abs(f) > math.MaxFloat32/2:
		return nil
	}
	return compareRange(c, op, leastRoundingTo(f), leastRoundingTo(math.Nextafter(f, math.Inf(1))))
}

// leastRoundingTo returns the least float64 that is at least f after rounding to single precision.
func leastRoundingTo(f float64) float64 {
	target := float32(f)
	if float64(target) < f {
		target = math.Nextafter32(target, math.MaxFloat32)
	}
	middle := (float64(math.Nextafter32(target, -math.MaxFloat32)) + float64(target)) / 2
	if float32(middle) == target {
		return middle
	}
	return math.Nextafter(middle, math.Inf(1))
}

// compareTime compares the stored nanoseconds of c, rounded down to unit, with v.
func (p planner) compareTime(c *columnRef, unit time.Duration, op tsdbpb.Comparison, v any) []cluster.Condition {
	if text, ok := v.(string); ok {
		if v, ok = expr.ParseDatetime(text); !ok {
			return nil
		}
	}
	at, ok := v.(time.Time)
	if !ok {
		return nil
	}
	earliest, latest := time.Unix(0, math.MinInt64), time.Unix(0, math.MaxInt64)
	if at.Before(earliest) && (op == gt || op == ge) || at.After(latest) && (op == lt || op == le) {
		return condition(c, isNotNull)
	}
	if at.Before(earliest.Add(unit)) || at.After(latest.Add(-unit)) {
		return nil
	}
	stored := column.Timestamp(at.UnixNano())
	next := stored.Floor(unit) + column.Timestamp(unit)
	if stored.Floor(unit) != stored {
		return compareRange(c, op, next, next) // no value of the column equals v
	}
	return compareRange(c, op, stored, next)
}

// compareRange compares with a constant that the stored values in [low, high) are equal to in SQL.
func compareRange[T float64 | column.Timestamp](c *columnRef, op tsdbpb.Comparison, low, high T) []cluster.Condition {
	switch op {
	case lt, ge:
		return condition(c, op, low)
	case le:
		return condition(c, lt, high)
	case gt:
		return condition(c, ge, high)
	}
	return append(condition(c, ge, low), condition(c, lt, high)...)
}
