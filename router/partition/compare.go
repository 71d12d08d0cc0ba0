package partition

import (
	"cmp"
	"math"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Compare returns -1, 0 or 1 if a is less than, equal to or greater than b. NULL is less and
// MAXVALUE is greater than every other value. ok is false if the two values have no order: one is
// NaN, or they have different types and are not both numbers.
func Compare(a, b Value) (order int, ok bool) {
	if a.isNaN() || b.isNaN() {
		return 0, false
	}
	if ra, rb := sortRank(a), sortRank(b); ra != rb {
		return cmp.Compare(ra, rb), true
	}
	switch {
	case sortRank(a) != regularValueRank:
		return 0, true
	case a.isNumber() && b.isNumber():
		return compareNumbers(a, b), true
	case a.kind == b.kind:
		return compareSameKind(a, b), true
	}
	return 0, false
}

const regularValueRank = 1

func sortRank(v Value) int {
	switch v.kind {
	case kindNull:
		return regularValueRank - 1
	case kindMax:
		return regularValueRank + 1
	}
	return regularValueRank
}

// compareValues is Compare for values that are known to be comparable, such as values of one
// column.
func compareValues(a, b Value) int {
	c, _ := Compare(a, b)
	return c
}

func compareSameKind(a, b Value) int {
	switch a.kind {
	case kindString, kindBytes:
		return strings.Compare(a.str, b.str)
	case kindTimestamp:
		return cmp.Compare(a.int(), b.int())
	}
	return cmp.Compare(a.bits, b.bits)
}

func compareNumbers(a, b Value) int {
	switch {
	case a.kind == kindFloat64 && b.kind == kindFloat64:
		return cmp.Compare(a.float(), b.float())
	case a.kind == kindFloat64:
		return -compareWithFloat(b, a.float())
	case b.kind == kindFloat64:
		return compareWithFloat(a, b.float())
	}
	return compareIntegers(a, b)
}

func compareIntegers(a, b Value) int {
	aNegative := a.kind == kindInt64 && a.int() < 0
	bNegative := b.kind == kindInt64 && b.int() < 0
	switch {
	case aNegative && bNegative:
		return cmp.Compare(a.int(), b.int())
	case aNegative:
		return -1
	case bNegative:
		return 1
	}
	return cmp.Compare(a.bits, b.bits)
}

// Exclusive upper bounds of int64 and uint64 as floats. MaxInt64 and MaxUint64 themselves have no
// exact float64 form.
const (
	int64Limit  = float64(1 << 63)
	uint64Limit = float64(1 << 64)
)

// compareWithFloat compares the integer a with f, without rounding either of them.
func compareWithFloat(a Value, f float64) int {
	whole, fraction, inRange := floor(f)
	switch {
	case !inRange && f < 0:
		return 1
	case !inRange:
		return -1
	}
	if c := compareIntegers(a, whole); c != 0 {
		return c
	}
	if fraction {
		return -1
	}
	return 0
}

// floor rounds f down to an integer Value. fraction is true if f was not an integer. inRange is
// false if the result fits neither int64 nor uint64.
func floor(f float64) (whole Value, fraction, inRange bool) {
	w := math.Floor(f)
	switch {
	case w >= 0 && w < uint64Limit:
		return Uint64(uint64(w)), w != f, true
	case w < 0 && w >= -int64Limit:
		return Int64(int64(w)), w != f, true
	}
	return Value{}, false, false
}

// conversionResult is the result of converting a value to a column's type.
type conversionResult int

const (
	// exactFit means that the column's type represents the value exactly.
	exactFit conversionResult = iota
	// comparableOnly means that the value can be compared with the column but not stored in it,
	// like 1.5 for an integer column.
	comparableOnly
	// incomparable means that the value can't be compared with the column's values.
	incomparable
)

// convert converts v to the column type t. If the conversion is not exact, it returns v unchanged.
// NULL converts to every type.
func convert(v Value, t metasrvpb.DataType) (Value, conversionResult) {
	k := kind(t)
	switch {
	case v.isNaN() || v.kind == kindMax:
		return v, incomparable
	case v.kind == k || v.kind == kindNull:
		return v, exactFit
	case k == kindBytes && v.kind == kindString:
		return Value{kind: kindBytes, str: v.str}, exactFit
	case !v.isNumber() || !(Value{kind: k}).isNumber():
		return v, incomparable
	}
	c := castNumber(v, k)
	if c.isNaN() || compareNumbers(c, v) != 0 {
		return v, comparableOnly
	}
	return c, exactFit
}

// castNumber converts v to kind k without checking for overflow or rounding.
func castNumber(v Value, k kind) Value {
	if k == kindFloat64 {
		if v.kind == kindInt64 {
			return Float64(float64(v.int()))
		}
		return Float64(float64(v.bits))
	}
	if v.kind == kindFloat64 {
		whole, _, inRange := floor(v.float())
		if !inRange {
			return Value{kind: k}
		}
		v = whole
	}
	return Value{kind: k, bits: v.bits}
}
