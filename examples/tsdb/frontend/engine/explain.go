package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
)

// clearMax1Row is an analyzer rule that disables go-mysql-server's single-row optimization. The
// optimization breaks EXPLAIN SELECT count(*), which returns several rows. It is disabled for all
// queries, because a rule can't detect EXPLAIN and the gain is negligible.
func clearMax1Row(
	_ *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, flags *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	flags.Unset(sql.QFlagMax1Row)
	return n, transform.SameTree, nil
}
