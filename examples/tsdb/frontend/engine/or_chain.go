package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// minOrTermsToRewrite is the minimum number of terms at which an OR chain is rewritten.
const minOrTermsToRewrite = 16

// rewriteOrChains turns long OR chains in n into IN lists and balanced trees. Generated queries can
// have thousands of terms, which go-mysql-server would nest deeply and evaluate one by one for each
// row.
func rewriteOrChains(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
	with, ok := n.(sql.Expressioner)
	if !ok {
		return n, transform.SameTree, nil
	}
	of, changed := with.Expressions(), false
	shorter := make([]sql.Expression, len(of))
	for i, e := range of {
		var isNew bool
		shorter[i], isNew = rewriteOrChainExpr(e)
		changed = changed || isNew
	}
	if !changed {
		return n, transform.SameTree, nil
	}
	n, err := with.WithExpressions(shorter...)
	return n, transform.NewTree, err
}

func rewriteOrChainExpr(e sql.Expression) (_ sql.Expression, isNew bool) {
	switch e := e.(type) {
	case *expression.And:
		left, newLeft := rewriteOrChainExpr(e.LeftChild)
		right, newRight := rewriteOrChainExpr(e.RightChild)
		if newLeft || newRight {
			return expression.NewAnd(left, right), true
		}
	case *expression.Not:
		if child, isNew := rewriteOrChainExpr(e.Child); isNew {
			return expression.NewNot(child), true
		}
	case *expression.Or:
		if all := flattenOr(e); len(all) >= minOrTermsToRewrite {
			return balancedOrTree(mergeEqualities(all)), true
		}
	}
	return e, false
}

// flattenOr flattens a tree of ORs into a list of its terms.
func flattenOr(e sql.Expression) []sql.Expression {
	var all []sql.Expression
	for next := []sql.Expression{e}; len(next) > 0; {
		e := next[len(next)-1]
		next = next[:len(next)-1]
		if or, ok := e.(*expression.Or); ok {
			next = append(next, or.RightChild, or.LeftChild)
			continue
		}
		all = append(all, e)
	}
	return all
}

// mergeEqualities merges OR terms of the form column = constant into one IN per column. Other
// terms, including those with mismatched types, are returned unchanged.
func mergeEqualities(all []sql.Expression) []sql.Expression {
	var rest []sql.Expression
	var columns []*expression.GetField
	values := map[string]expression.Tuple{}
	for _, e := range all {
		equals, ok := e.(*expression.Equals)
		if !ok {
			rest = append(rest, e)
			continue
		}
		column, isColumn := equals.Left().(*expression.GetField)
		value, isLiteral := equals.Right().(*expression.Literal)
		if !isColumn || !isLiteral || !areBothIntegersOrText(column.Type(), value.Type()) || hasSignednessMismatch(column.Type(), value) {
			rest = append(rest, e)
			continue
		}
		name := column.String()
		if values[name] == nil {
			columns = append(columns, column)
		}
		values[name] = append(values[name], value)
	}
	for _, c := range columns {
		rest = append(rest, expression.NewInTuple(c, values[c.String()]))
	}
	return rest
}

func areBothIntegersOrText(a, b sql.Type) bool {
	return types.IsInteger(a) && types.IsInteger(b) || types.IsTextOnly(a) && types.IsTextOnly(b)
}

// balancedOrTree joins the conditions by OR in a balanced tree.
func balancedOrTree(all []sql.Expression) sql.Expression {
	if len(all) == 1 {
		return all[0]
	}
	half := len(all) / 2
	return expression.NewOr(balancedOrTree(all[:half]), balancedOrTree(all[half:]))
}
