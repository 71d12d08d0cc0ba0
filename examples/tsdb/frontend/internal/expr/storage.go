package expr

import (
	"fmt"
	"math"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/mysql"
	"github.com/dolthub/vitess/go/sqltypes"
	querypb "github.com/dolthub/vitess/go/vt/proto/query"
)

// unsignedLimits has the types whose range the engine doesn't check for all values.
var unsignedLimits = map[querypb.Type]float64{
	sqltypes.Uint8: math.MaxUint8, sqltypes.Uint16: math.MaxUint16, sqltypes.Uint24: 1<<24 - 1, sqltypes.Uint32: math.MaxUint32,
}

// ForStorage converts e for a column of the type t. The engine then checks the range or the length.
func ForStorage(e sql.Expression, t sql.Type) (sql.Expression, error) {
	from, to := shapeOf(e), shapeOfType(t)
	limit := unsignedLimits[t.Type()]
	if from.kind == kindNull || from.kind == to.kind && limit == 0 || from.isString() && to.isString() || from.isNumber() && to.kind == kindFloat {
		return e, nil
	}
	if l, ok := e.(*expression.Literal); ok && from.kind == kindText && to.hasDate() && !needsParsing(l.Value().(string), to) {
		return e, nil
	}
	to.isSingle = false
	c, err := newCall("as stored", definition{"v", returns(to), func(c *Call) Value {
		switch {
		case limit > 0 && math.Round(c.float(0)) > limit:
			return c.fail(sql.ErrValueOutOfRange.New(c.bytes(0), t))
		case from.isString() && to.isInteger():
			return c.decimal(0) // it is rounded, unlike in CAST
		case to.kind == kindDate:
			return round(c.as(0, datetimeShape), 0)
		case from.kind == kindDecimal && to.isString():
			return c.decimal(0).StringFixed(max(from.scale, -c.decimal(0).Exponent()))
		}
		return c.as(0, to)
	}}, e)
	if err != nil {
		return nil, err
	}
	c.SetStrict()
	return c, nil
}

// needsParsing reports whether a time has an offset, or has to be rounded to a date. The column's
// type reads the others, among them the nanoseconds of a dump.
func needsParsing(text string, to shape) bool {
	m := matchDatetime(text)
	return m != nil && m[9] == "" && (m[8] != "" || to.kind == kindDate && len(m[7]) <= maxTimeScale)
}

// SetStrict makes c fail for text that is not a number or not a time, as in an INSERT of MySQL.
func (c *Call) SetStrict() { c.isStrict = true }

// checkStrictly fails the call if the conversion of a has dropped something.
func (c *Call) checkStrictly(a *argument) {
	text, isText := a.raw.(string)
	if document, ok := a.raw.(types.JSONDocument); ok && jsonRanks[jsonTypeOf(document.Val)] != 0 && jsonTypeOf(document.Val) != "BOOLEAN" {
		text, isText = fmt.Sprint(document.Val), true
	}
	number := strings.TrimSpace(text)
	isPartial := isText && !a.isHex && a.convertedTo.isNumber() && (number == "" && c.name == "as stored" || floatPrefix.FindString(number) != number)
	if isText && a.convertedTo.isTemporal() {
		m := matchDatetime(text)
		isPartial = m != nil && m[9] != "" && m[9] != " +0000 UTC"
	}
	if isPartial || a.raw != nil && a.converted == nil {
		c.fail(incorrectValue(a.convertedTo, a.raw))
	}
}

func incorrectValue(k kind, v Value) error {
	what := "time"
	if k.isNumber() {
		what = "numeric"
	}
	return mysql.NewSQLError(mysql.ERTruncatedWrongValue, "22007", "Incorrect %s value: '%.80s'", what, fmt.Sprint(v))
}
