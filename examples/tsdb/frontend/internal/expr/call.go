package expr

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/dlclark/regexp2/v2"
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/mysql"
	"github.com/shopspring/decimal"
)

// definition describes a function or an operator.
type definition struct {
	// params has a letter of paramShapes for each parameter. Those after "?" are optional, and a
	// final "*" repeats the last one.
	params string
	result func(*Call) shape
	// eval is called with converted arguments, and only if none is NULL. It may call Call.fail.
	eval func(*Call) Value
}

// paramShapes has the shape to which each letter converts an argument. There are five more:
//   - s: text or bytes, see Call.texts
//   - n: a number of the argument's own kind
//   - j: a JSON document
//   - v: any value
//   - _: an argument that the function evaluates itself, and that may be NULL
var paramShapes = map[byte]shape{
	'i': intShape, 'f': floatShape, 'u': textShape, 'b': bytesShape,
	'd': datetimeShape, 't': timeShape,
}

func returns(s shape) func(*Call) shape { return func(*Call) shape { return s } }

// Call is a call of a function or an operator.
type Call struct {
	name       string
	definition definition
	args       []argument
	result     shape
	// texts is the common shape of the parameters "s". If that is binary, the function sees each
	// byte as one character.
	texts                shape
	isConstant, isStrict bool
	// eager is the number of arguments up to the last one that is not "_".
	eager int

	// These fields belong to the current evaluation.
	ctx        *sql.Context
	row        sql.Row
	generation uint64
	chosen     *argument // the result of IF or CASE
	argBytes   int64
	value      Value
	err        error

	// These fields keep work from row to row.
	builtin sql.Expression
	pattern *regexp2.Regexp
	// patternKey has the flags and the source of pattern.
	patternKey [2]string
	list       *constantList
	seeds      [2]uint64
	zones      map[string]*time.Location
}

type argument struct {
	shape
	source     sql.Expression
	param      byte
	target     shape
	isConstant bool
	// raw is valid in generation. converted is raw as the kind convertedTo.
	generation     uint64
	raw, converted Value
	convertedTo    kind
}

var _ sql.FunctionExpression = (*Call)(nil)

// New returns a call of the function or operator with the given lower-case name.
func New(name string, args ...sql.Expression) (sql.Expression, error) {
	d, err := lookUp(name)
	if err != nil {
		return nil, err
	}
	return newCall(name, d, args...)
}

func newCall(name string, d definition, args ...sql.Expression) (*Call, error) {
	params, repeats := strings.CutSuffix(d.params, "*")
	required, optional, _ := strings.Cut(params, "?")
	if params = required + optional; len(args) < len(required) || len(args) > len(params) && !repeats {
		return nil, wrongParameterCount(name)
	}
	c := &Call{name: name, definition: d, args: make([]argument, len(args)), texts: textShape, isConstant: true}
	for i, e := range args {
		if types.IsTuple(e.Type()) {
			return nil, Refuse("an operand with several columns", "compare the columns one by one, or use IN (SELECT …)")
		}
		a := argument{shape: shapeOf(e), source: e, param: params[min(i, len(params)-1)], isConstant: isConstant(e)}
		switch a.target = paramShapes[a.param]; a.param {
		case 'n':
			a.target = a.numeric()
		case 's':
			a.target, c.texts = bytesShape, stringOf(c.texts, a.shape)
		}
		if a.param != '_' {
			c.eager = i + 1
		}
		c.args[i], c.isConstant = a, c.isConstant && a.isConstant
	}
	c.result = d.result(c)
	return c, c.err
}

func isConstant(e sql.Expression) bool {
	c, isCall := e.(*Call)
	_, isLiteral := e.(*expression.Literal)
	return isLiteral || isCall && c.isConstant
}

// Eval implements sql.Expression.
func (c *Call) Eval(ctx *sql.Context, row sql.Row) (Value, error) {
	if c.isConstant && c.generation > 0 || c.err != nil {
		return c.value, c.err
	}
	c.ctx, c.row, c.value, c.argBytes = ctx, row, nil, 0
	c.generation++
	for i := range c.eager {
		if a := &c.args[i]; a.param != '_' && c.as(i, a.target) == nil {
			return nil, c.err
		} else if a.param == 'j' && a.kind != kindText && a.kind != kindJSON {
			return c.refuse("of "+a.String(), "use CAST(… AS JSON)"), c.err
		}
	}
	v := c.definition.eval(c)
	if text, ok := v.(string); ok && c.texts.kind == kindBytes {
		v = charactersToBytes(text)
	}
	if v = c.check(fromEngine(v, c.result)); c.err == nil {
		c.value = toEngine(v, c.result)
	}
	return c.value, c.err
}

// fail makes the call fail, whatever the function returns.
func (c *Call) fail(err error) Value {
	c.err = cmp.Or(c.err, err)
	return nil
}

func (c *Call) check(v Value, err error) Value {
	if err != nil {
		return c.fail(err)
	}
	return v
}

// refuse fails the call for a case of its function.
func (c *Call) refuse(when, instead string) Value {
	return c.fail(Refuse(strings.ToUpper(c.name)+" "+when, instead))
}

// get evaluates argument i, at most once for each row.
func (c *Call) get(i int) Value {
	a := &c.args[i]
	if a.generation == 0 || a.generation != c.generation && !a.isConstant {
		a.raw = c.check(evaluate(c.ctx, a.source, a.shape, c.row))
		if c.argBytes += c.workBytes(i); !c.reserve(c.argBytes) {
			a.raw = nil
		}
		a.generation, a.converted, a.convertedTo = c.generation, a.raw, a.kind
	}
	return a.raw
}

// as returns argument i as the kind of s.
func (c *Call) as(i int, s shape) Value {
	raw, a := c.get(i), &c.args[i]
	if a.convertedTo != s.kind {
		from := a.shape
		if inner, ok := a.source.(*Call); ok && inner.chosen != nil && a.isString() && s.isNumber() {
			raw, from = inner.chosen.raw, inner.chosen.shape // a time doesn't become text first
		}
		a.converted, a.convertedTo = c.convert(raw, from, s), s.kind
		if c.isStrict {
			c.checkStrictly(a)
		}
	}
	return a.converted
}

// convert adds the conversions that depend on the statement, or that only arguments have.
func (c *Call) convert(v Value, from, to shape) Value {
	if t, ok := v.(types.Timespan); ok && to.hasDate() {
		v, from = c.ctx.QueryTime().UTC().Truncate(day).Add(t.AsTimeDuration()), datetimeShape
	}
	converted, err := convert(v, from, to)
	switch {
	case c.isStrict || v == nil || converted != nil:
	case to.kind == kindInt: // it is out of range
		if d, _ := toDecimal(v, from, true); d.IsNegative() {
			return int64(math.MinInt64)
		}
		return int64(math.MaxInt64)
	case err == nil && to.hasDate() && hasZeroPart(v, from) && slices.Contains([]string{"date_format", "timestamp", "extract"}, c.name):
		return c.refuse("of a date whose month or day is zero", "use YEAR, MONTH and DAY")
	case err == nil:
		warnOnce(c.ctx, mysql.ERTruncatedWrongValue, "Incorrect time value: write it as in '2026-01-31 23:59:59', or use FROM_UNIXTIME")
	}
	return c.check(converted, err)
}

// arg returns argument i, or the zero value if it is absent, is NULL or fails.
func arg[T any](c *Call, i int, s shape) (v T) {
	if i < len(c.args) {
		v, _ = c.as(i, s).(T)
	}
	return v
}

func (c *Call) int(i int) int64               { return arg[int64](c, i, intShape) }
func (c *Call) float(i int) float64           { return arg[float64](c, i, floatShape) }
func (c *Call) decimal(i int) decimal.Decimal { return arg[decimal.Decimal](c, i, decimalShape) }
func (c *Call) bytes(i int) string            { return arg[string](c, i, bytesShape) }
func (c *Call) datetime(i int) time.Time      { return arg[time.Time](c, i, datetimeShape) }
func (c *Call) duration(i int) time.Duration {
	return arg[types.Timespan](c, i, timeShape).AsTimeDuration()
}

// wrappedInt is for parameters that MySQL reads in two's complement.
func (c *Call) wrappedInt(i int) int64 {
	if i < len(c.args) && c.args[i].kind == kindUint {
		return int64(c.bits(i))
	}
	return c.int(i)
}

// smallInt is for parameters of which MySQL reads only 32 bits.
func (c *Call) smallInt(i int) int64 { return int64(int32(c.wrappedInt(i))) }

func (c *Call) intOr(i int, absent int64) int64 {
	if i >= len(c.args) {
		return absent
	}
	return c.int(i)
}

func (c *Call) text(i int) string {
	if c.texts.kind == kindBytes {
		return bytesToCharacters(c.bytes(i))
	}
	return c.bytes(i)
}

// literal returns the text of argument i if that is known before the statement runs.
func (c *Call) literal(i int) (string, bool) {
	if i >= len(c.args) {
		return "", true
	}
	if l, ok := c.args[i].source.(*expression.Literal); ok {
		return fmt.Sprint(l.Value()), true
	}
	return "", false
}

// FunctionName implements sql.FunctionExpression.
func (c *Call) FunctionName() string { return c.name }

// Description implements sql.FunctionExpression.
func (c *Call) Description() string { return c.name }

// Resolved implements sql.Expression.
func (c *Call) Resolved() bool { return expression.ExpressionsResolved(c.Children()...) }

// Type implements sql.Expression.
func (c *Call) Type() sql.Type { return c.result.sqlType() }

// IsNullable implements sql.Expression.
func (c *Call) IsNullable() bool { return true }

// Children implements sql.Expression.
func (c *Call) Children() []sql.Expression {
	children := make([]sql.Expression, len(c.args))
	for i := range c.args {
		children[i] = c.args[i].source
	}
	return children
}

// WithChildren implements sql.Expression. The type of the result follows the new children.
func (c *Call) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	with, err := newCall(c.name, c.definition, children...)
	if err != nil {
		return nil, err
	}
	with.isStrict = c.isStrict
	return with, nil
}

// String implements sql.Expression.
func (c *Call) String() string { return string(c.appendText(nil)) }

// appendText takes linear time, also for a long chain of operators.
func (c *Call) appendText(text []byte) []byte {
	opening, separator := c.name+"(", ", "
	if len(c.args) == 2 && !unicode.IsLetter(rune(c.name[0])) {
		opening, separator = "(", " "+c.name+" "
	}
	text = append(text, opening...)
	for i := range c.args {
		if i > 0 {
			text = append(text, separator...)
		}
		if inner, ok := c.args[i].source.(*Call); ok {
			text = inner.appendText(text)
		} else {
			text = append(text, c.args[i].source.String()...)
		}
	}
	return append(text, ')')
}
