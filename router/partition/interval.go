package partition

import (
	"math"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// interval has the values of a column from lower, inclusive, to upper, exclusive. Each value has a
// successor, so this form can express every comparison.
type interval struct{ lower, upper Value }

func (i interval) isEmpty() bool { return compareValues(i.lower, i.upper) >= 0 }

func (i interval) has(v Value) bool {
	return compareValues(i.lower, v) <= 0 && compareValues(v, i.upper) < 0
}

func (i interval) isSingleValue(t metasrvpb.DataType) bool {
	return compareValues(successor(i.lower, t), i.upper) == 0
}

func (i interval) intersect(other interval) interval {
	if compareValues(other.lower, i.lower) > 0 {
		i.lower = other.lower
	}
	if compareValues(other.upper, i.upper) < 0 {
		i.upper = other.upper
	}
	return i
}

// example returns a value of i for a message, if possible one that is easy to type.
func (i interval) example(t metasrvpb.DataType) Value {
	if compareValues(i.lower, minValue(t)) > 0 && !isAwkward(i.lower) {
		return i.lower
	}
	candidates := []Value{{kind: kind(t)}}
	switch i.lower.kind {
	case kindString:
		candidates = append(candidates, String(strings.TrimSuffix(i.lower.str, "\x00")+"a"))
	case kindFloat64:
		candidates = append(candidates, Float64(math.Ceil(i.lower.float())))
	}
	if last, ok := predecessor(i.upper); ok {
		candidates = append(candidates, last)
	}
	for _, v := range candidates {
		if i.has(v) && !math.IsInf(v.float(), 0) {
			return v
		}
	}
	return i.lower
}

// minValue returns the lowest value of a type, except NULL.
func minValue(t metasrvpb.DataType) Value {
	switch k := kind(t); k {
	case kindInt64, kindTimestamp:
		return Value{kind: k, bits: 1 << 63}
	case kindFloat64:
		return Float64(math.Inf(-1))
	default:
		return Value{kind: k}
	}
}

// successor returns the lowest value of type t that is greater than v, or MAXVALUE.
func successor(v Value, t metasrvpb.DataType) Value {
	next := v
	switch v.kind {
	case kindNull:
		return minValue(t)
	case kindString, kindBytes:
		next.str += "\x00"
	case kindFloat64:
		next = Float64(math.Nextafter(v.float(), math.Inf(1)))
	case kindBool:
		next.bits = 1
	default:
		next.bits++
	}
	if compareValues(next, v) <= 0 {
		return MaxValue()
	}
	return next
}

// predecessor returns the value whose successor is v, unless that is NULL. Most strings have none.
func predecessor(v Value) (previous Value, ok bool) {
	switch previous = v; v.kind {
	case kindString, kindBytes:
		previous.str = strings.TrimSuffix(v.str, "\x00")
	case kindFloat64:
		previous = Float64(math.Nextafter(v.float(), math.Inf(-1)))
	default:
		previous.bits--
	}
	return previous, compareValues(previous, v) < 0
}

// isAwkward reports whether v is better written by its predecessor: <= 'a' for < 'a\x00'.
func isAwkward(v Value) bool {
	previous, ok := predecessor(v)
	switch v.kind {
	case kindFloat64:
		// A value that came from a 32-bit float must stay one.
		const below32Bits = 1<<29 - 1
		return ok && v.bits&below32Bits != 0 && (previous.bits&below32Bits == 0 || len(previous.String()) < len(v.String())) || math.IsInf(v.float(), 1)
	case kindTimestamp:
		return ok && previous.int()%1000 == 0
	}
	return ok && v.str != ""
}
