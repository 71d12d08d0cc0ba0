package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
)

// clearMax1Row is an analyzer rule that removes the flag for queries with at most one row. The
// engine sets this flag for SELECT count(*). It also sets the flag for the EXPLAIN of such a query.
// That EXPLAIN returns more rows, so the engine reports an error. A rule can't see whether a query
// is explained, and the flag saves almost nothing.
func clearMax1Row(
	_ *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, flags *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	flags.Unset(sql.QFlagMax1Row)
	return n, transform.SameTree, nil
}
