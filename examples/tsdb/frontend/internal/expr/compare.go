package expr

import (
	"cmp"
	"encoding/binary"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"
)

// order compares two values of the shape s. NULL comes first.
func (s shape) order(a, b Value) int {
	if a == nil || b == nil {
		return int(truth(a != nil) - truth(b != nil))
	}
	switch a := a.(type) {
	case int64:
		return cmp.Compare(a, b.(int64))
	case uint64:
		return cmp.Compare(a, b.(uint64))
	case float64:
		return cmp.Compare(a, b.(float64))
	case decimal.Decimal:
		return a.Cmp(b.(decimal.Decimal))
	case time.Time:
		return a.Compare(b.(time.Time))
	case types.Timespan:
		return cmp.Compare(a, b.(types.Timespan))
	case string:
		return strings.Compare(s.sortKey(a), s.sortKey(b.(string)))
	}
	return compareJSON(a.(types.JSONDocument).Val, b.(types.JSONDocument).Val)
}

// isBytewise reports whether strings of the shape s are compared byte by byte.
func (s shape) isBytewise() bool { return s.collation == 0 || s.collation == sql.Collation_Default }

// weights returns the weight of each character in the collation of s.
func (s shape) weights(text string) []rune {
	weights := []rune(text)
	if weight := s.collation.Sorter(); !s.isBytewise() && weight != nil {
		for i, r := range weights {
			weights[i] = weight(r)
		}
	}
	return weights
}

func (s shape) sortKey(text string) string {
	if s.isBytewise() {
		return text
	}
	if s.collation.PadAttribute() == "PAD SPACE" {
		text = strings.TrimRight(text, " ")
	}
	if s.expands() {
		text = expandingPattern.ReplaceAllStringFunc(text, func(character string) string {
			if strings.EqualFold(character, "æ") && s.collation != sql.Collation_utf8mb4_0900_ai_ci {
				return character
			}
			return expansions[strings.ToLower(character)]
		})
	}
	var key []byte
	for _, w := range s.weights(text) {
		key = binary.BigEndian.AppendUint32(key, uint32(w))
	}
	return string(key)
}

// comparedAs returns the shape in which the arguments i and j are compared.
func (c *Call) comparedAs(i, j int) shape {
	a, b := &c.args[i], &c.args[j]
	if a.isConstant {
		a, b = b, a
	}
	if a.isInteger() && !a.isConstant && b.kind == kindText && b.isConstant {
		return decimalShape // an id in quotes keeps all its digits
	}
	if a.hasDate() && b.isNumber() && !b.isConstant || a.isNumber() && !a.isConstant && b.hasDate() {
		return floatShape
	}
	if a.kind == kindTime && b.isString() || a.isString() && b.kind == kindTime {
		if c.args[i].kind == kindTime {
			i = j
		}
		if c.get(i) != nil && (c.as(i, timeShape) == nil || c.hasDate(i)) {
			return bytesShape // the text is not a time of day
		}
	}
	return comparedAs(a.shape, b.shape)
}

// expandingPattern matches the characters that a Unicode collation counts as two, or as none.
var expandingPattern = regexp.MustCompile(`[ßẞæÆœŒĳĲﬀ-ﬆ\x{300}-\x{362}]`)

var expansions = byName(map[string]string{
	"ß": "ss", "æ": "ae", "œ": "oe", "ĳ": "ij", "ﬀ": "ff", "ﬁ": "fi", "ﬂ": "fl", "ﬃ": "ffi", "ﬄ": "ffl", "ﬅ, ﬆ": "st",
})

// expands reports whether the collation finds such characters equal to their expansions.
func (s shape) expands() bool {
	return s.collation == sql.Collation_utf8mb4_0900_ai_ci || strings.HasSuffix(s.collation.Name(), "_unicode_ci")
}

// earlyDate returns what a comparison uses for a date in the year 0, and for text in a row that is
// not a date. It returns nil for other values.
func earlyDate(v Value, from, to shape, isConstant bool) Value {
	if v == nil || from.isTemporal() || !to.hasDate() {
		return nil
	}
	if m, date := dateFields(v, from); m != nil && date[0] == 0 || m == nil && !isConstant && from.isString() {
		return time.Date(0, time.Month(date[1]), date[2], 0, 0, 0, 0, time.UTC)
	}
	return nil
}

// operand is like as, but fails for a constant that is not a time. The result would be arbitrary.
func (c *Call) operand(i int, s shape) Value {
	raw, a := c.get(i), &c.args[i]
	if a.convertedTo != s.kind {
		if date := earlyDate(raw, a.shape, s, a.isConstant); date != nil {
			return date
		}
	}
	v := c.as(i, s)
	if text, ok := v.(string); ok && !s.isBytewise() && !s.expands() && !strings.Contains(s.collation.Name(), "general") &&
		s.collation.CharacterSet().MaxLength() > 1 &&
		!strings.HasSuffix(s.collation.Name(), "_bin") && expandingPattern.MatchString(text) {
		return c.fail(Refuse("comparing ligatures or combining marks in "+s.collation.Name(), "use COLLATE utf8mb4_general_ci"))
	}
	if v == nil && raw != nil {
		return c.fail(notATime(raw, c.args[i].shape))
	}
	return v
}

// compare returns false if an argument is NULL.
func (c *Call) compare(i, j int) (order int, known bool) {
	if c.get(i) == nil || c.get(j) == nil {
		return 0, false
	}
	s := c.comparedAs(i, j)
	return s.order(c.operand(i, s), c.operand(j, s)), true
}

func (c *Call) equals(i, j int) bool {
	order, known := c.compare(i, j)
	return known && order == 0
}

// comparison defines an operator that is true for the given results of cmp.Compare.
func comparison(orders ...int) definition {
	return definition{"__", returns(intShape), func(c *Call) Value {
		if order, known := c.compare(0, 1); known {
			return slices.Contains(orders, order)
		}
		return nil
	}}
}

func between(c *Call) Value {
	var low, high int
	lowKnown, highKnown := c.get(0) != nil && c.get(1) != nil, c.get(0) != nil && c.get(2) != nil
	if a, b := c.comparedAs(0, 1), c.comparedAs(0, 2); lowKnown && highKnown && (a.isString() != b.isString() || a.isNumber() != b.isNumber()) {
		s := floatShape // all three are compared in one type
		if !a.isNumber() && !b.isNumber() {
			s = comparedAs(a, b)
		}
		low, high = s.order(c.operand(0, s), c.operand(1, s)), s.order(c.operand(0, s), c.operand(2, s))
	} else {
		low, _ = c.compare(0, 1)
		high, _ = c.compare(0, 2)
	}
	switch {
	case low < 0 || high > 0:
		return false
	case lowKnown && highKnown:
		return true
	}
	return nil
}

// isTrue reports whether argument i is neither 0 nor NULL.
func (c *Call) isTrue(i int) bool {
	if n, ok := c.get(i).(int64); ok {
		return n != 0
	}
	return c.float(i) != 0
}

// isCondition reports whether e is true, false or NULL.
func isCondition(e sql.Expression) bool {
	switch e := e.(type) {
	case *expression.And, *expression.Or, *expression.Not, *plan.ExistsSubquery, *InSubquery, *rowComparison:
		return true
	case *expression.Literal:
		return e.Type() == types.Boolean
	case *Call:
		return slices.Contains([]string{"=", "<", "<=", ">", ">=", "<=>", "between", "in", "isnull", "is true", "is false", "xor", "like", "regexp_like",
			"json_valid", "json_contains", "json_contains_path", "json_overlaps"}, e.name)
	}
	return false
}

// AsCondition returns e in a form whose truth the engine judges correctly.
func AsCondition(e sql.Expression) (sql.Expression, error) {
	if isCondition(e) {
		return e, nil
	}
	return New("as boolean", e)
}
