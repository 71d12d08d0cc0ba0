package query

import (
	"fmt"
	"math/big"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// Func is an aggregate function. It ignores NULL.
type Func int

// Values of Func. For an average, use Sum and State.Average.
const (
	Count Func = iota + 1
	Sum
	Min
	Max
)

// String returns the function's name in lower case.
func (f Func) String() string {
	if f < Count || f > Max {
		return fmt.Sprintf("Func(%d)", int(f))
	}
	return [...]string{Count: "count", Sum: "sum", Min: "min", Max: "max"}[f]
}

// State is the result of an aggregate over some values. The zero State stands for no values.
type State struct {
	// Count is the number of values.
	Count int64
	// Value is the minimum, maximum or sum. It is NULL for a count, and without values.
	Value partition.Value
	// Carry extends a sum of integers to 128 bits: the sum is the INT64 Value + Carry·2⁶⁴.
	Carry int64
}

// stateOf returns the state of f over the single value v.
func stateOf(f Func, v partition.Value) State {
	switch {
	case v.IsNull():
		return State{}
	case f != Sum || v.Type() == metasrvpb.DataType_DATA_TYPE_FLOAT64:
		return State{Count: 1, Value: v}
	case v.Type() == metasrvpb.DataType_DATA_TYPE_UINT64:
		return State{Count: 1, Value: partition.Int64(int64(v.Uint64())), Carry: int64(v.Uint64() >> 63)}
	}
	return State{Count: 1, Value: partition.Int64(v.Int64())}
}

// Merge adds the values of other to s. Both are states of f over values of one type.
func (s *State) Merge(f Func, other State) {
	if other.Count == 0 {
		return
	}
	switch f {
	case Sum:
		s.addSum(other)
	case Min, Max:
		order, _ := partition.Compare(other.Value, s.Value)
		if s.Count == 0 || f == Min && order < 0 || f == Max && order > 0 {
			s.Value = other.Value
		}
	}
	s.Count += other.Count
}

func (s *State) addSum(other State) {
	if other.Value.Type() == metasrvpb.DataType_DATA_TYPE_FLOAT64 {
		s.Value = partition.Float64(s.Value.Float64() + other.Value.Float64())
		return
	}
	a, b := s.Value.Int64(), other.Value.Int64()
	sum := a + b
	s.Value = partition.Int64(sum)
	s.Carry += other.Carry
	switch {
	case b > 0 && sum < a:
		s.Carry++
	case b < 0 && sum > a:
		s.Carry--
	}
}

// IntegerSum returns the exact result of a Sum of integers or booleans.
func (s State) IntegerSum() *big.Int {
	sum := big.NewInt(s.Carry)
	return sum.Lsh(sum, 64).Add(sum, big.NewInt(s.Value.Int64()))
}

// Average returns the result of a Sum divided by the number of values, or NaN without values.
func (s State) Average() float64 {
	sum := s.Value.Float64()
	if s.Value.Type() == metasrvpb.DataType_DATA_TYPE_INT64 {
		sum, _ = s.IntegerSum().Float64()
	}
	return sum / float64(s.Count)
}
