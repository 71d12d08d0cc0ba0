package expr

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// evaluate returns the value of e, with the Go type of the kind of s.
func evaluate(ctx *sql.Context, e sql.Expression, s shape, row sql.Row) (Value, error) {
	v, err := e.Eval(ctx, row)
	if err == nil {
		err = budget.Use(ctx, budget.Size(v))
	}
	if err != nil {
		return nil, err
	}
	if index, ok := v.(uint16); ok {
		if enum, ok := e.Type().(sql.EnumType); ok {
			v, _ = enum.At(int(index))
		}
	}
	return fromEngine(v, s)
}

// fromEngine converts a value of the engine, whose Go type doesn't follow from its SQL type.
func fromEngine(v Value, s shape) (Value, error) {
	switch x := v.(type) {
	case int, int8, int16, int32:
		v = reflect.ValueOf(v).Int()
	case uint, uint8, uint16, uint32:
		v = reflect.ValueOf(v).Uint()
	case bool:
		v = truth(x)
	case float32:
		v = float64(x)
	case []byte:
		v = string(x)
	case types.GeometryValue:
		v = string(x.Serialize())
	}
	return convert(v, s, s)
}

// toEngine is the reverse of fromEngine.
func toEngine(v Value, s shape) Value {
	if document, ok := v.(types.JSONDocument); ok {
		return exactJSON{document}
	}
	if text, ok := v.(string); ok && s.kind == kindBytes {
		if s.isGeometry {
			v, _, _ = types.GeometryType{}.Convert(context.Background(), text) // the engine has serialized it
			return v
		}
		return []byte(text)
	}
	return v
}

func truth(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// convert converts v to the kind of to. It doesn't round to the scale of to.
func convert(v Value, from, to shape) (Value, error) {
	switch {
	case v == nil || to.kind == kindNull:
		return v, nil
	case from.enum != nil && to.isNumber():
		return toNumber(int64((*from.enum).IndexOf(fmt.Sprint(v))), intShape, to.kind)
	case to.isNumber():
		return toNumber(v, from, to.kind)
	case to.isString():
		if _, ok := v.(string); ok && from.kind == to.kind {
			return v, nil
		}
		text := toText(v, from)
		if to.kind == kindText && !utf8.ValidString(text) {
			return nil, errNotText
		}
		return text, nil
	case to.kind == kindJSON:
		return toJSON(v, from)
	case to.kind == kindTime:
		return toTime(v, from)
	}
	v, err := toDatetime(v, from)
	if t, ok := v.(time.Time); ok && to.kind == kindDate {
		return t.Truncate(day), nil
	}
	return v, err
}

var (
	floatPrefix   = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?`)
	integerPrefix = regexp.MustCompile(`^[-+]?\d+`)
)

func toNumber(v Value, from shape, to kind) (Value, error) {
	switch x := v.(type) {
	case int64:
		switch to {
		case kindInt:
			return v, nil
		case kindFloat:
			return float64(x), nil
		}
	case float64:
		switch {
		case math.IsInf(x, 0) || math.IsNaN(x):
			return nil, outOfRange(kindFloat)
		case to == kindFloat:
			return v, nil
		}
	}
	d, err := toDecimal(v, from, to.isInteger())
	switch {
	case err != nil:
		return nil, err
	case to == kindFloat:
		return toNumber(d.InexactFloat64(), from, to)
	case to == kindDecimal && (d.IsZero() || d.NumDigits()+int(d.Exponent()) <= maxPrecision):
		return d, nil
	case to == kindInt && d.BigInt().IsInt64():
		return d.IntPart(), nil
	case to == kindUint && d.BigInt().IsUint64():
		return d.BigInt().Uint64(), nil
	}
	return nil, outOfRange(to)
}

// toDecimal converts v to a number. Each kind has its own way to become a whole number.
func toDecimal(v Value, from shape, whole bool) (decimal.Decimal, error) {
	switch x := v.(type) {
	case int64:
		return decimal.NewFromInt(x), nil
	case uint64:
		return decimal.NewFromBigInt(new(big.Int).SetUint64(x), 0), nil
	case float64:
		if whole {
			return decimal.NewFromString(strconv.FormatFloat(x, 'f', 0, 64))
		}
		return decimal.NewFromFloat(x), nil
	case decimal.Decimal:
		if whole {
			return x.Round(0), nil
		}
		return x, nil
	case string:
		if from.isHex {
			return decimal.NewFromBigInt(new(big.Int).SetBytes([]byte(x)), 0), nil
		}
		return parseNumber(x, whole)
	case time.Time, types.Timespan:
		if whole {
			v = round(v, 0)
		}
		from.scale = 0 // MySQL keeps a fraction only if there is one
		text := toText(v, from)
		return decimal.NewFromString(text[:1] + timeSeparators.Replace(text[1:]))
	case types.JSONDocument:
		return toDecimal(x.Val, from, whole)
	case bool:
		return decimal.NewFromInt(truth(x)), nil
	}
	return decimal.Zero, nil // other JSON
}

var timeSeparators = strings.NewReplacer("-", "", ":", "", " ", "")

// parseNumber returns the number at the start of text, or 0.
func parseNumber(text string, whole bool) (decimal.Decimal, error) {
	const maxExponent = 400 // beyond the range of DOUBLE
	prefix, spaces := floatPrefix, " \t\n\v\f\r"
	if whole {
		prefix, spaces = integerPrefix, " \t"
	}
	d, err := decimal.NewFromString(cmp.Or(prefix.FindString(strings.TrimLeft(text, spaces)), "0"))
	if err != nil || d.Exponent() > maxExponent || d.Exponent() < -maxExponent {
		return decimal.Zero, outOfRange(kindFloat)
	}
	return d, nil
}

// round rounds a decimal or a time to scale digits, and returns other values unchanged.
func round(v Value, scale int32) Value {
	switch x := v.(type) {
	case decimal.Decimal:
		return x.Round(scale)
	case time.Time:
		return validTime(x.Round(resolution(scale)))
	case types.Timespan:
		return timespan(x.AsTimeDuration().Round(resolution(scale)))
	}
	return v
}

func toText(v Value, from shape) string {
	switch x := v.(type) {
	case string:
		return x
	case decimal.Decimal:
		return x.StringFixed(from.scale)
	case float64:
		if from.isSingle { // FLOAT shows six digits
			x, _ = strconv.ParseFloat(strconv.FormatFloat(x, 'e', 5, 64), 64)
		}
		return FormatFloat(x)
	case time.Time:
		if from.kind == kindDate {
			return x.Format(time.DateOnly)
		}
		return x.Format(time.DateTime) + fraction(time.Duration(x.Nanosecond()), from.scale)
	case types.Timespan:
		whole, _, _ := strings.Cut(x.String(), ".")
		return whole + fraction(x.AsTimeDuration().Abs()%time.Second, from.scale)
	case types.JSONDocument:
		return string(appendJSON(nil, x.Val))
	}
	return fmt.Sprint(v)
}

// FormatFloat formats a DOUBLE as MySQL does.
func FormatFloat(f float64) string {
	digits, power, _ := strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
	exponent, _ := strconv.Atoi(power)
	if exponent >= -15 && (exponent < 15 || f != math.Trunc(f)) {
		return strconv.FormatFloat(f, 'f', -1, 64)
	}
	return digits + "e" + strconv.Itoa(exponent)
}
