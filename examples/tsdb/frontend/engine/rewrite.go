package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// expressionRewrites lists the rewrites for expressions that go-mysql-server evaluates incorrectly.
// Each returns nil if it doesn't apply.
var expressionRewrites = []func(sql.Expression) (sql.Expression, error){
	disableLikeOptimization, rewriteIntervals, rewriteTimeArithmetic, rewriteTimeToTextCast,
	rewriteTextToIntegerCast, rewriteDiv, rewriteComparisons, rewriteDecimalOrder, setDefaultFrame,
}

// applyCorrections is the analyzer rule that applies the MySQL compatibility rewrites to a
// statement and its subqueries.
func applyCorrections(
	_ *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, _ *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	n, same, err := correctNode(n)
	if err != nil {
		return nil, transform.SameTree, err
	}
	n, unchanged, err := retypeIntegerSums(n)
	return n, same && unchanged, err
}

func correctNode(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
	same := transform.SameTree
	for _, change := range []func(sql.Node) (sql.Node, transform.TreeIdentity, error){capLimit, rewriteLongOrs} {
		changed, unchanged, err := transform.NodeWithOpaque(n, change)
		if err != nil {
			return nil, transform.SameTree, err
		}
		n, same = changed, same && unchanged
	}
	n, unchanged, err := correctExpressions(n)
	return n, same && unchanged, err
}

// maxLimit caps LIMIT values, so that LIMIT + OFFSET doesn't overflow an int64.
const maxLimit = int64(1) << 62

// capLimit clamps a LIMIT to maxLimit. Huge limits occur because they are MySQL's idiom for an
// OFFSET without a limit.
func capLimit(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
	limit, ok := n.(*plan.Limit)
	if !ok {
		return n, transform.SameTree, nil
	}
	l, ok := limit.Limit.(*expression.Literal)
	if !ok {
		return n, transform.SameTree, nil
	}
	if rows, ok := l.Value().(int64); !ok || rows <= maxLimit {
		return n, transform.SameTree, nil
	}
	return plan.NewLimit(expression.NewLiteral(maxLimit, types.Int64), limit.Child), transform.NewTree, nil
}

func correctExpressions(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
	return transform.NodeExprsWithOpaque(n, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
		if subquery, ok := e.(*plan.Subquery); ok {
			query, same, err := correctNode(subquery.Query)
			if err != nil || same {
				return e, transform.SameTree, err
			}
			return subquery.WithQuery(query), transform.NewTree, nil
		}
		same := transform.SameTree
		for _, c := range expressionRewrites {
			better, err := c(e)
			if err != nil {
				return nil, same, err
			}
			if better != nil {
				e, same = better, transform.NewTree
			}
		}
		return e, same, nil
	})
}
