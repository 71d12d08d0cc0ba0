package engine

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/vitess/go/mysql"
)

// lockTablesRefusal is the error message for a lock that a client may rely on.
const lockTablesRefusal = "LOCK TABLES is not supported, except as in mysqldump: " +
	"READ LOCAL, and WRITE after SET unique_checks=0, are accepted and lock nothing"

// skipHint reports whether n is a statement that clients send only for speed. If so, it warns that
// the statement has no effect. mysqldump and pandas give up if these statements fail.
func skipHint(ctx *sql.Context, n sql.Node) (bool, error) {
	switch n := n.(type) {
	case *plan.LockTables:
		// The parser has refused READ without LOCAL. READ LOCAL allows concurrent inserts.
		if slices.ContainsFunc(n.Locks, func(l *plan.TableLock) bool { return l.Write }) && !isBulkLoad(ctx) {
			return false, nil
		}
		ctx.Warn(mysql.ERNotSupportedYet, "LOCK TABLES has no effect: other connections can read and write")
		return true, nil
	case *plan.AlterIndex:
		isPlainIndex := n.Action == plan.IndexAction_Create && n.Constraint == sql.IndexConstraint_None
		if !isPlainIndex && n.Action != plan.IndexAction_DisableEnableKeys {
			return false, nil
		}
		for _, c := range n.Columns {
			if n.Table.Schema().IndexOfColName(c.Name) < 0 {
				return false, sqlError(mysql.ERKeyColumnDoesNotExist, "42000", "Key column '%s' doesn't exist in table", c.Name)
			}
		}
		ctx.Warn(mysql.ERNotSupportedYet, "the statement has no effect: tables have no secondary indexes")
		return true, nil
	}
	return false, nil
}

// isBulkLoad reports whether the session has turned unique_checks off, as a dump does at its start.
func isBulkLoad(ctx *sql.Context) bool {
	checks, err := ctx.GetSessionVariable(ctx, "unique_checks")
	return err == nil && checks == int8(0)
}
