package expr

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/shopspring/decimal"
)

// Cast returns CAST(e AS typeName(length, scale)). A missing length is -1.
func Cast(e sql.Expression, typeName string, length, scale int) (sql.Expression, error) {
	d := definition{params: "v", eval: toResult}
	label := fmt.Sprintf("%s(%d,%d)", typeName, length, scale)
	var to shape
	switch typeName {
	case "signed":
		to, d.eval = intShape, func(c *Call) Value { return int64(c.bits(0)) }
	case "unsigned":
		to, d.eval = uintShape, func(c *Call) Value {
			if c.args[0].kind == kindDecimal && c.decimal(0).IsPositive() {
				return c.check(toBits(c.get(0), uintShape))
			}
			return c.bits(0)
		}
	case "double", "real":
		to = floatShape
	case "float":
		to, d.eval = shape{kind: kindFloat, isSingle: true}, func(c *Call) Value { return float32(c.float(0)) }
	case "decimal":
		if length <= 0 {
			length = 10
		}
		if length > maxPrecision || scale > min(length, maxScale) {
			return nil, Refuse(strings.ToUpper(label), "use at most 65 digits, and 30 of them after the point")
		}
		limit := decimal.New(1, int32(length-scale)).Sub(decimal.New(1, int32(-scale)))
		to, d.eval = shape{kind: kindDecimal, scale: int32(scale)}, func(c *Call) Value {
			return decimal.Max(limit.Neg(), decimal.Min(limit, c.decimal(0).Round(int32(scale))))
		}
	case "char", "nchar":
		return InCharset(e, "utf8mb4", length)
	case "binary":
		to, d.eval = bytesShape, func(c *Call) Value {
			s := c.encoded(0)
			if length < 0 {
				return s
			}
			return s[:min(length, len(s))] + c.repeat("\x00", int64(length-len(s)))
		}
	case "year":
		to, d.eval = uintShape, toYear
	case "date":
		return New("date", e)
	case "datetime", "time":
		if to = (shape{kind: kindDatetime, scale: int32(max(0, min(length, maxTimeScale)))}); typeName == "time" {
			to.kind = kindTime
		}
	case "json":
		to, d.eval = jsonShape, func(c *Call) Value { return asDocument(c.document(0)) }
	default:
		return nil, Refuse("CAST AS "+strings.ToUpper(typeName), "use SIGNED, DECIMAL, DOUBLE, CHAR, DATE or DATETIME")
	}
	if d.result = returns(to); length < 0 {
		label = typeName
	}
	return newCall("as "+label, d, e)
}

func toResult(c *Call) Value { return round(c.as(0, c.result), c.result.scale) }

// AsColumn returns e without the digits that its type doesn't show.
func AsColumn(e sql.Expression) (sql.Expression, error) {
	if s := shapeOf(e); s.kind == kindDecimal && hasQuotient(e) || s.kind != shapeOfType(e.Type()).kind {
		return newCall(asColumn, definition{"v", firstArgument, toResult}, e)
	}
	return e, nil
}

const asColumn = "as column"

// WithAllDigits undoes AsColumn.
func WithAllDigits(e sql.Expression) sql.Expression {
	if c, ok := e.(*Call); ok && c.name == asColumn && c.result.kind == kindDecimal {
		return c.args[0].source
	}
	return e
}

func hasQuotient(e sql.Expression) bool {
	return transform.InspectExpr(e, func(e sql.Expression) bool {
		if _, ok := e.(*expression.GetField); ok { // of a derived table
			return shapeOf(e).kind == kindDecimal && shapeOf(e).scale >= divisionScale
		}
		f, ok := e.(sql.FunctionExpression)
		return ok && (f.FunctionName() == "/" || f.FunctionName() == "avg")
	})
}

// Unify returns the type of a column of a UNION.
func Unify(a, b sql.Type) sql.Type {
	if reflect.DeepEqual(a, b) {
		return a
	}
	return unify(shapeOfType(a), shapeOfType(b)).sqlType()
}

// ConvertTo returns e as the widest type of the kind of t, unless it has the type t.
func ConvertTo(e sql.Expression, t sql.Type) (sql.Expression, error) {
	if reflect.DeepEqual(e.Type(), t) {
		return e, nil
	}
	return newCall("as "+t.String(), definition{"v", returns(shapeOfType(t)), toResult}, e)
}
