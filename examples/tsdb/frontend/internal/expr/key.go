package expr

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// appendKey appends bytes that are the same exactly for equal values of the shape s.
func (s shape) appendKey(key []byte, v Value) []byte {
	var text string
	switch v := v.(type) {
	case nil:
		return append(key, 0)
	case int64:
		return binary.AppendVarint(append(key, 1), v)
	case time.Time:
		return binary.AppendVarint(append(key, 1), v.UnixMicro())
	case float64:
		if v == 0 {
			v = 0 // not -0
		}
		return binary.BigEndian.AppendUint64(append(key, 1), math.Float64bits(v))
	case string:
		text = s.sortKey(v)
	default:
		text = fmt.Sprint(v)
	}
	return append(binary.AppendUvarint(append(key, 1), uint64(len(text))), text...)
}

// List evaluates several expressions for grouping or sorting.
type List struct {
	sources []sql.Expression
	shapes  []shape
}

// NewList returns a list of the given expressions.
func NewList(sources ...sql.Expression) List {
	l := List{sources: sources}
	for _, e := range sources {
		l.shapes = append(l.shapes, shapeOf(e))
	}
	return l
}

// AppendKey appends bytes that are the same exactly for rows in which all expressions are equal.
func (l List) AppendKey(ctx *sql.Context, key []byte, row sql.Row) ([]byte, error) {
	for i, e := range l.sources {
		v, err := evaluate(ctx, e, l.shapes[i], row)
		if err = cmp.Or(err, budget.Reserve(ctx, 4*int64(len(key)))); err != nil {
			return nil, err
		}
		key = l.shapes[i].appendKey(key, v)
	}
	return key, nil
}

func (l List) eval(ctx *sql.Context, row sql.Row) (values []Value, err error) {
	values = make([]Value, len(l.sources))
	for i, e := range l.sources {
		if values[i], err = evaluate(ctx, e, l.shapes[i], row); err != nil {
			return nil, err
		}
	}
	return values, nil
}

// JoinKey is the name of the calls that HashableEquals puts around both sides of "=".
const JoinKey = "join key"

// HashableEquals returns a = b or a <=> b, with sides that are equal bytes exactly if it is true.
func HashableEquals(a, b sql.Expression, isNullSafe bool) (sql.Expression, error) {
	s := comparedAs(shapeOf(a), shapeOf(b))
	name, key := JoinKey, definition{"v", returns(bytesShape), func(c *Call) Value { return s.appendKey(nil, c.operand(0, s)) }}
	if isNullSafe {
		name, key.params = "null-safe key", "_"
	}
	left, errLeft := newCall(name, key, a)
	right, errRight := newCall(name, key, b)
	return expression.NewEquals(left, right), cmp.Or(errLeft, errRight)
}

// Same reports whether a and b are the same expression. The engine compares their texts in lower
// case, which merges different ones.
func Same(a, b sql.Expression) bool {
	if reflect.TypeOf(a) != reflect.TypeOf(b) || !slices.EqualFunc(a.Children(), b.Children(), Same) {
		return false
	}
	switch a := a.(type) {
	case *expression.GetField:
		other := b.(*expression.GetField)
		return a.Id() == other.Id() && strings.EqualFold(a.Table(), other.Table())
	case *Call:
		return a.name == b.(*Call).name
	case *Aggregate:
		return reflect.DeepEqual(a.Spec, b.(*Aggregate).Spec)
	case *plan.Subquery:
		return a.QueryString == b.(*plan.Subquery).QueryString
	}
	return a.String() == b.String() && shapeOf(a) == shapeOf(b)
}
