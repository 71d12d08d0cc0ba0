package syntax

import (
	"context"
	"slices"
	"strings"

	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// The bytes that the parts of a plan need.
const (
	bytesPerExpression = 400
	bytesPerSelect     = 4 << 10
	bytesPerStar       = 1000 * bytesPerExpression
)

// expansion bounds the plan of a statement. The plan has a copy of a WITH query or of an aliased
// expression for each use, so it can be exponentially larger than the text.
type expansion struct {
	ctx context.Context
	// bytes has the size of the plan of each translated SELECT.
	bytes map[*ast.Select]int64
	// err is the refusal by the memory budget.
	err error
}

// fits counts one expression, and reports whether the translation may go on.
func (x *expansion) fits() bool {
	if x.err == nil {
		x.err = budget.Use(x.ctx, bytesPerExpression)
	}
	return x.err == nil
}

// reserve returns the size of the plan of a translated node, and reserves that memory.
func (x *expansion) reserve(root ast.SQLNode, with ast.With) (total int64) {
	var reserved int64
	x.err = ast.Walk(func(n ast.SQLNode) (bool, error) {
		bytes, descend := x.sizeOf(n, with)
		if total += bytes; x.err == nil && total > reserved {
			reserved = total + total/8
			x.err = budget.Reserve(x.ctx, reserved)
		}
		return descend, x.err
	}, root)
	return total
}

func (x *expansion) sizeOf(n ast.SQLNode, with ast.With) (bytes int64, descend bool) {
	switch n := n.(type) {
	case *ast.Select:
		if known, ok := x.bytes[n]; ok {
			return known, false
		}
		if repeats := repeatedStars(n); repeats > 0 {
			bytes = repeats * max(bytesPerStar, x.reserve(n.From, with))
		}
		return bytes + bytesPerSelect, true
	case *ast.With: // each use counts
		return 0, false
	case ast.TableName:
		for i, cte := range slices.Backward(with.Ctes) {
			if strings.EqualFold(cte.As.String(), n.Name.String()) {
				return x.reserve(cte.Expr, ast.With{Ctes: with.Ctes[:i]}), false
			}
		}
	case *ast.ColName:
		return bytesPerExpression, false
	case *ast.SQLVal:
		if n != nil {
			return bytesPerExpression + int64(len(n.Val)), false
		}
	case ast.InjectedExpr:
		if i, ok := n.Expression.(*injection); ok && len(n.Children) < len(i.operands) { // a reference to a selected item
			return x.reserve(i.operands, with), false
		}
		return bytesPerExpression, true
	case ast.Expr:
		return bytesPerExpression, true
	case *ast.StarExpr:
		return 0, false
	}
	return 0, true
}

// repeatedStars counts the stars that select the columns of a table again.
func repeatedStars(s *ast.Select) (repeats int64) {
	seen := map[string]bool{}
	for _, item := range s.SelectExprs {
		if star, ok := item.(*ast.StarExpr); ok {
			table := strings.ToLower(star.TableName.Name.String())
			if seen[table] || seen[""] || table == "" && len(seen) > 0 {
				repeats++
			}
			seen[table] = true
		}
	}
	return repeats
}
