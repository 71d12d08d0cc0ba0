package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
)

// disableSingleRowOptimization is an analyzer rule that disables go-mysql-server's optimization for
// single-row results. That optimization breaks EXPLAIN SELECT count(*), because the printed plan
// has several rows. An analyzer rule can't detect EXPLAIN, so this rule applies to all queries, at
// negligible cost.
func disableSingleRowOptimization(
	_ *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, flags *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	flags.Unset(sql.QFlagMax1Row)
	return n, transform.SameTree, nil
}
