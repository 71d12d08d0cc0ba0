package expr

import (
	"cmp"
	"math"
	"strconv"

	"github.com/shopspring/decimal"
)

// divisionScale is the number of digits that a division adds: MySQL's div_precision_increment.
const divisionScale = 4

func arithmeticResult(c *Call) shape {
	a, b := c.args[0].target, c.args[1].target
	k := max(a.kind, b.kind)
	switch {
	case c.name == "div" && (a.kind == kindUint || b.kind == kindUint):
		return uintShape
	case c.name == "div":
		return intShape
	case k == kindFloat:
		return floatShape
	case c.name == "/":
		return shape{kind: kindDecimal, scale: min(a.scale+divisionScale, maxScale)}
	case c.name == "*":
		return shape{kind: k, scale: min(a.scale+b.scale, maxScale)}
	case c.name == "%" && k.isInteger():
		return a
	}
	return shape{kind: k, scale: max(a.scale, b.scale)}
}

// arithmetic defines an operator by its approximate and its exact form.
func arithmetic(approximate func(a, b float64) float64, exact func(a, b decimal.Decimal) decimal.Decimal) definition {
	return definition{"nn", arithmeticResult, func(c *Call) Value {
		if c.result.kind == kindFloat {
			return approximate(c.float(0), c.float(1))
		}
		if c.args[0].kind == kindInt && c.args[1].kind == kindInt && c.result.kind == kindInt {
			// Floats are faster, and exact for such integers.
			a, b := float64(c.int(0)), float64(c.int(1))
			if r := approximate(a, b); max(math.Abs(a), math.Abs(b), math.Abs(r)) < 1<<52 {
				return int64(r)
			}
		}
		if c.name == "div" && c.args[1].kind == kindFloat && math.Abs(c.float(0)) < math.Abs(c.float(1))/2 {
			return 0 // also for a divisor beyond DECIMAL
		}
		a, b := c.decimal(0), c.decimal(1)
		if c.err != nil {
			return nil
		}
		return exact(a, b)
	}}
}

// SetSigned gives the arithmetic operator c a signed result.
func (c *Call) SetSigned() {
	c.definition.result = func(c *Call) shape {
		if s := arithmeticResult(c); s.kind != kindUint {
			return s
		}
		return intShape
	}
	c.result = c.definition.result(c)
}

// dividing makes an operator return NULL for the divisor 0.
func dividing(d definition) definition {
	return definition{d.params, d.result, func(c *Call) Value {
		if !c.isTrue(1) {
			return nil
		}
		return d.eval(c)
	}}
}

func divideFloats(a, b float64) float64 { return a / b }

// Divide returns a/b with the digits that MySQL keeps. It computes them in words of nine.
func Divide(a, b decimal.Decimal) decimal.Decimal {
	words := func(digits int32) int32 { return (digits + 8) / 9 }
	scaleA, scaleB := max(0, -a.Exponent()), max(0, -b.Exponent())
	quotient, _ := a.QuoRem(b, 9*max(words(scaleA)+words(scaleB), words(scaleA+scaleB+divisionScale)))
	return quotient
}

func wholeQuotient(a, b decimal.Decimal) decimal.Decimal {
	quotient, _ := a.QuoRem(b, 0)
	return quotient
}

func remainder(a, b decimal.Decimal) decimal.Decimal {
	_, rest := a.QuoRem(b, 0)
	return rest
}

// unary defines a function of one number by its approximate and its exact form.
func unary(result func(*Call) shape, approximate func(float64) float64, exact func(decimal.Decimal) decimal.Decimal) definition {
	return definition{"n", result, func(c *Call) Value {
		if c.result.kind == kindFloat {
			return approximate(c.float(0))
		}
		return exact(c.decimal(0))
	}}
}

// sameNumber follows MySQL, which turns some exact arguments into floats.
func sameNumber(c *Call) shape {
	if a := c.args[0]; a.isHex || a.isTemporal() && a.scale > 0 {
		return floatShape
	}
	return c.args[0].target
}

func wholeNumber(c *Call) shape { return shape{kind: sameNumber(c).kind} }

func negatedNumber(c *Call) shape {
	if s := sameNumber(c); s.kind != kindUint {
		return s
	}
	if c.args[0].isConstant {
		return decimalShape
	}
	return intShape
}

// rounding defines ROUND or TRUNCATE by its ways to make a whole number.
func rounding(params string, approximate func(float64) float64, exact func(decimal.Decimal, int32) decimal.Decimal) definition {
	result := func(c *Call) shape {
		s := sameNumber(c)
		if text, ok := c.literal(1); ok {
			if digits, err := strconv.Atoi(cmp.Or(text, "0")); err == nil {
				s.scale = int32(max(0, min(digits, int(s.scale))))
			}
		}
		return s
	}
	return definition{params, result, func(c *Call) Value {
		digits := int32(max(-400, min(c.int(1), 400)))
		if c.result.kind == kindFloat {
			return roundFloat(c.float(0), int(digits), approximate)
		}
		digits = min(digits, maxScale)
		return exact(c.decimal(0).Shift(digits), 0).Shift(-digits)
	}}
}

func roundFloat(f float64, digits int, whole func(float64) float64) float64 {
	switch factor := math.Pow10(max(digits, -digits)); {
	case digits < 0 && math.IsInf(factor, 0):
		return 0
	case digits < 0:
		return whole(f/factor) * factor
	case f == 0 || math.IsInf(f*factor, 0):
		return f
	default:
		return whole(f*factor) / factor
	}
}

// ofFloat defines a function that is NULL where f is undefined.
func ofFloat(f func(float64) float64) definition {
	return definition{"f", returns(floatShape), func(c *Call) Value {
		if r := f(c.float(0)); !math.IsNaN(r) && !math.IsInf(r, -1) {
			return r
		} else if math.IsInf(r, -1) && c.float(0) != 0 {
			return r // an overflow, not the logarithm of 0
		}
		return nil
	}}
}

func logarithm(c *Call) Value {
	switch first, last := c.float(0), c.float(len(c.args)-1); {
	case first <= 0 || last <= 0 || len(c.args) == 2 && first == 1:
		return nil
	case len(c.args) == 2:
		return math.Log(last) / math.Log(first)
	default:
		return math.Log(first)
	}
}

// log10 is exact for powers of ten, unlike math.Log10. FLOOR(LOG10(x)) depends on that.
func log10(f float64) float64 {
	r := math.Log10(f)
	if whole := math.Round(r); f > 0 && math.Pow10(int(whole)) == f {
		return whole
	}
	return r
}

func arcTangent(c *Call) Value {
	if len(c.args) == 1 {
		return math.Atan(c.float(0))
	}
	return math.Atan2(c.float(0), c.float(1))
}

// random is RAND with a seed. A constant seed starts one sequence for the whole statement.
func random(c *Call) Value {
	const modulus = 1<<30 - 1
	if seed := uint32(c.smallInt(0)); c.generation == 1 || !c.args[0].isConstant {
		c.seeds = [2]uint64{uint64(seed*0x10001 + 55555555), uint64(seed * 0x10000001)}
	}
	c.seeds[0] = (3*c.seeds[0] + c.seeds[1]) % modulus
	c.seeds[1] = (c.seeds[0] + c.seeds[1] + 33) % modulus
	return float64(c.seeds[0]) / modulus
}
