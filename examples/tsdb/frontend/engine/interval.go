package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function"
	"github.com/dolthub/go-mysql-server/sql/types"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"
)

// rewriteIntervals preserves fractional seconds in date arithmetic. go-mysql-server would round
// INTERVAL 0.5 SECOND, and truncate ts in ts + INTERVAL 1 HOUR.
func rewriteIntervals(e sql.Expression) (sql.Expression, error) {
	switch e := e.(type) {
	case *expression.Interval:
		if t := e.Child.Type(); e.Unit == "SECOND" && (isFractionalType(t) || types.IsTextOnly(t)) {
			return expression.NewInterval(expression.NewMult(e.Child, expression.NewLiteral(int64(1_000_000), types.Int64)), "MICROSECOND"), nil
		}
	case *expression.Arithmetic:
		if _, ok := e.RightChild.(*expression.Interval); ok && e.Op == ast.MinusStr {
			return function.NewDateSub(e.LeftChild, e.RightChild)
		} else if ok && e.Op == ast.PlusStr {
			return function.NewDateAdd(e.LeftChild, e.RightChild)
		}
		if _, ok := e.LeftChild.(*expression.Interval); ok && e.Op == ast.PlusStr {
			return function.NewDateAdd(e.RightChild, e.LeftChild)
		}
	}
	return nil, nil
}
