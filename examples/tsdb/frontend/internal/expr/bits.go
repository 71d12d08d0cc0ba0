package expr

import (
	"math"
	"math/bits"
)

// toBits returns v in two's complement. A number beyond the range becomes the nearest one in it.
func toBits(v Value, from shape) (uint64, error) {
	if n, ok := v.(int64); ok {
		return uint64(n), nil
	}
	d, err := toDecimal(v, from, true)
	switch n := d.BigInt(); {
	case n.IsInt64():
		return uint64(n.Int64()), err
	case n.Sign() < 0:
		return 1 << 63, err
	case from.kind == kindDecimal || from.kind == kindFloat:
		return math.MaxInt64, err
	case n.IsUint64():
		return n.Uint64(), err
	}
	return math.MaxUint64, err
}

func (c *Call) bits(i int) uint64 {
	if c.isStrict && c.args[i].isString() {
		c.float(i) // fails for text that is not a number
	}
	n, err := toBits(c.get(i), c.args[i].shape)
	c.fail(err)
	return n
}

func (s shape) isBinaryString() bool { return s.kind == kindBytes && !s.isHex }

// bitResult refuses the operands for which MySQL returns a binary string.
func bitResult(c *Call) shape {
	first, last := c.args[0], c.args[len(c.args)-1]
	if c.name == "<<" || c.name == ">>" {
		last = first
	}
	if first.kind == last.kind && (first.isBinaryString() || last.isBinaryString()) {
		c.refuse("of a binary string", "use CAST(… AS UNSIGNED)")
	}
	return uintShape
}

func bitwise(f func(a, b uint64) uint64) definition {
	return definition{"vv", bitResult, func(c *Call) Value { return f(c.bits(0), c.bits(1)) }}
}

func bitCount(c *Call) Value {
	if !c.args[0].isBinaryString() {
		return bits.OnesCount64(c.bits(0))
	}
	count := 0
	for _, b := range []byte(c.bytes(0)) {
		count += bits.OnesCount8(b)
	}
	return count
}
