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
	rewriteTextToIntegerCast, rewriteDiv, rewriteComparisons, rewriteDecimalSortKeys, setDefaultWindowFrame,
}

// applyMySQLCompatRewrites is the analyzer rule that applies the MySQL compatibility rewrites to a
// statement and its subqueries.
func applyMySQLCompatRewrites(
	_ *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, _ *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	n, same, err := rewritePlanNode(n)
	if err != nil {
		return nil, transform.SameTree, err
	}
	n, unchanged, err := castIntegerSumsToDecimal(n)
	return n, same && unchanged, err
}

func rewritePlanNode(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
	same := transform.SameTree
	for _, change := range []func(sql.Node) (sql.Node, transform.TreeIdentity, error){clampLimitClause, rewriteOrChains} {
		changed, unchanged, err := transform.NodeWithOpaque(n, change)
		if err != nil {
			return nil, transform.SameTree, err
		}
		n, same = changed, same && unchanged
	}
	n, unchanged, err := rewriteExpressions(n)
	return n, same && unchanged, err
}

// maxLimitClauseRows caps LIMIT values, so that LIMIT + OFFSET doesn't overflow an int64.
const maxLimitClauseRows = int64(1) << 62

// clampLimitClause clamps a LIMIT to maxLimitClauseRows. Huge limits occur because they are MySQL's
// idiom for an OFFSET without a limit.
func clampLimitClause(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
	limit, ok := n.(*plan.Limit)
	if !ok {
		return n, transform.SameTree, nil
	}
	l, ok := limit.Limit.(*expression.Literal)
	if !ok {
		return n, transform.SameTree, nil
	}
	if rows, ok := l.Value().(int64); !ok || rows <= maxLimitClauseRows {
		return n, transform.SameTree, nil
	}
	return plan.NewLimit(expression.NewLiteral(maxLimitClauseRows, types.Int64), limit.Child), transform.NewTree, nil
}

func rewriteExpressions(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
	return transform.NodeExprsWithOpaque(n, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
		if subquery, ok := e.(*plan.Subquery); ok {
			query, same, err := rewritePlanNode(subquery.Query)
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
