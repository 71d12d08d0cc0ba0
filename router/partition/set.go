package partition

import (
	"math"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// columnValueSet is the set of values that a query's conditions allow for one column: a list or an
// interval, and possibly NULL. It may overapproximate, but never omits a matching value.
type columnValueSet struct {
	columnType metasrvpb.DataType
	hasNull    bool
	// isList is true if the values are in list. Otherwise they are between lower and upper.
	isList       bool
	list         []Value
	lower, upper intervalBound
}

// intervalBound is one end of an interval. The zero value means unbounded.
type intervalBound struct {
	value   Value
	bounded bool
	// exclusive is true if the interval does not include the value itself.
	exclusive bool
}

func unrestrictedSet(t metasrvpb.DataType) columnValueSet {
	return columnValueSet{columnType: t, hasNull: true}
}

// restrict removes the values for which the condition is not true.
func (s *columnValueSet) restrict(c Condition) {
	if n := len(c.Values); c.Op != OpIn && n != operandCount(c.Op) {
		return
	}
	switch c.Op {
	case OpEqual, OpIn:
		s.intersect(c.Values)
	case OpLess:
		s.limitUpper(c.Values[0], true)
	case OpLessOrEqual:
		s.limitUpper(c.Values[0], false)
	case OpGreater:
		s.limitLower(c.Values[0], true)
	case OpGreaterOrEqual:
		s.limitLower(c.Values[0], false)
	case OpBetween:
		s.limitLower(c.Values[0], false)
		s.limitUpper(c.Values[1], false)
	case OpIsNull:
		s.isList, s.list = true, nil
	case OpIsNotNull:
		s.hasNull = false
	}
}

func operandCount(op Op) int {
	switch op {
	case OpEqual, OpLess, OpLessOrEqual, OpGreater, OpGreaterOrEqual:
		return 1
	case OpBetween:
		return 2
	}
	return 0
}

// intersect removes everything from s that is not in values. It does nothing if a value can't be
// compared with the column.
func (s *columnValueSet) intersect(values []Value) {
	var list []Value
	for _, v := range values {
		converted, f := convert(v, s.columnType)
		switch {
		case f == incomparable:
			return
		case f == comparableOnly || v.IsNull() || !s.has(converted):
			continue
		}
		if !slices.ContainsFunc(list, func(l Value) bool { return compareValues(l, converted) == 0 }) {
			list = append(list, converted)
		}
	}
	s.hasNull, s.isList, s.list = false, true, list
}

// limitLower removes the values below v. If open is set, it also removes v.
func (s *columnValueSet) limitLower(v Value, open bool) {
	v, ok := s.convertOperand(v)
	if !ok {
		return
	}
	l := intervalBound{value: v, bounded: true, exclusive: open}
	if base, fraction, ok := s.floorToInteger(v); ok {
		if !fraction && !open {
			l = intervalBound{value: base, bounded: true}
		} else if next, ok := increment(base); ok {
			l = intervalBound{value: next, bounded: true}
		}
	}
	s.hasNull = false
	s.lower = tighterBound(s.lower, l, 1)
	s.clipListToInterval()
}

// limitUpper removes the values above v. If open is set, it also removes v.
func (s *columnValueSet) limitUpper(v Value, open bool) {
	v, ok := s.convertOperand(v)
	if !ok {
		return
	}
	l := intervalBound{value: v, bounded: true, exclusive: open}
	if base, fraction, ok := s.floorToInteger(v); ok {
		if !fraction && open {
			l = intervalBound{value: base, bounded: true, exclusive: true}
		} else if next, ok := increment(base); ok {
			l = intervalBound{value: next, bounded: true, exclusive: true}
		}
	}
	s.hasNull = false
	s.upper = tighterBound(s.upper, l, -1)
	s.clipListToInterval()
}

// convertOperand converts v to the column's type for a comparison. It returns false if v is NULL or
// incomparable. NULL also empties the set, because a comparison with NULL matches no rows.
func (s *columnValueSet) convertOperand(v Value) (_ Value, ok bool) {
	converted, f := convert(v, s.columnType)
	switch {
	case v.IsNull():
		s.hasNull, s.isList, s.list = false, true, nil
		return Value{}, false
	case f == incomparable:
		return Value{}, false
	}
	return converted, true
}

// floorToInteger rounds v down for an integer or timestamp column. fraction is true if v was not an
// integer. ok is false for other column types, and on overflow. Integer bounds allow exact pruning:
// for example, c > 9 AND c < 10 matches nothing.
func (s *columnValueSet) floorToInteger(v Value) (base Value, fraction, ok bool) {
	switch s.columnType {
	case metasrvpb.DataType_DATA_TYPE_INT64, metasrvpb.DataType_DATA_TYPE_UINT64:
		if v.kind == kindFloat64 {
			return floor(v.float())
		}
		return v, false, true
	case metasrvpb.DataType_DATA_TYPE_TIMESTAMP:
		return v, false, true
	}
	return Value{}, false, false
}

// increment returns v + 1 for an integer or a timestamp, or false on overflow.
func increment(v Value) (Value, bool) {
	switch {
	case v.kind == kindUint64:
		return Uint64(v.bits + 1), v.bits < math.MaxUint64
	case v.int() < math.MaxInt64:
		return Value{kind: v.kind, bits: v.bits + 1}, true
	}
	return Uint64(math.MaxInt64 + 1), v.kind == kindInt64
}

// tighterBound returns the more restrictive of two limits. sign is 1 for lower and -1 for upper
// limits.
func tighterBound(a, b intervalBound, sign int) intervalBound {
	switch {
	case !a.bounded:
		return b
	case !b.bounded:
		return a
	}
	if c := sign * compareValues(a.value, b.value); c > 0 || c == 0 && a.exclusive {
		return a
	}
	return b
}

func (s *columnValueSet) clipListToInterval() {
	if s.isList {
		s.list = slices.DeleteFunc(s.list, func(v Value) bool { return !s.inInterval(v) })
	}
}

func (s *columnValueSet) inInterval(v Value) bool {
	point := intervalBound{value: v, bounded: true}
	return mayHaveValueBetween(s.lower, point) && mayHaveValueBetween(point, s.upper)
}

// mayHaveValueBetween reports whether the interval from lower to upper may be non-empty.
func mayHaveValueBetween(lower, upper intervalBound) bool {
	if !lower.bounded || !upper.bounded {
		return true
	}
	c := compareValues(lower.value, upper.value)
	return c < 0 || c == 0 && !lower.exclusive && !upper.exclusive
}

func (s *columnValueSet) isEmpty() bool {
	if s.hasNull {
		return false
	}
	if s.isList {
		return len(s.list) == 0
	}
	return !mayHaveValueBetween(s.lower, s.upper)
}

// has reports whether the set includes v. v must be a bound or a value of the column's type.
func (s *columnValueSet) has(v Value) bool {
	switch {
	case v.IsNull():
		return s.hasNull
	case v.IsMaxValue():
		return false
	case s.isList:
		return slices.ContainsFunc(s.list, func(l Value) bool { return compareValues(l, v) == 0 })
	}
	return s.inInterval(v)
}

// mayContainBetween reports whether the set may include a value greater than lower and less than
// upper. nil means no bound.
func (s *columnValueSet) mayContainBetween(lower, upper *Value) bool {
	if s.hasNull && lower == nil {
		return true // bounds are never NULL, so NULL is less than each of them
	}
	var from, to intervalBound
	if lower != nil {
		from = intervalBound{value: *lower, bounded: true, exclusive: true}
	}
	if upper != nil {
		to = intervalBound{value: *upper, bounded: true, exclusive: true}
	}
	if s.isList {
		return slices.ContainsFunc(s.list, func(v Value) bool {
			point := intervalBound{value: v, bounded: true}
			return mayHaveValueBetween(from, point) && mayHaveValueBetween(point, to)
		})
	}
	return mayHaveValueBetween(tighterBound(s.lower, from, 1), tighterBound(s.upper, to, -1))
}

// count returns the number of listed values, including NULL. finite is false if the set is an
// interval.
func (s *columnValueSet) count() (n int, finite bool) {
	if s.hasNull {
		n++
	}
	return n + len(s.list), s.isList
}

// at returns the i-th value of a finite set, with NULL last. i must be less than the result of
// count.
func (s *columnValueSet) at(i int) Value {
	if i < len(s.list) {
		return s.list[i]
	}
	return Null()
}
