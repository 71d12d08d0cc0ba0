package engine

import (
	"fmt"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"
)

// unsupportedErrorPrefix marks the parser's errors for unsupported statements. A text marker is
// needed because go-mysql-server discards error types.
const unsupportedErrorPrefix = "tsdb: "

type unsupportedError string

// Error implements error.
func (r unsupportedError) Error() string { return unsupportedErrorPrefix + string(r) }

// unsupportedReason returns why stmt is unsupported, or "". It covers only statements that must be
// rejected at parse time; the analyzer rule rejectUnsupportedStatements handles the rest.
func unsupportedReason(stmt ast.Statement) string {
	switch s := stmt.(type) {
	case *ast.Begin, *ast.Savepoint, *ast.RollbackSavepoint, *ast.ReleaseSavepoint:
		return "transactions are not supported: each statement is acknowledged by itself"
	case *ast.LockTables:
		for _, t := range s.Tables {
			if t.Lock == ast.LockRead {
				return lockTablesRefusal
			}
		}
	case *ast.Update:
		return "UPDATE is not supported: INSERT a row with the same primary key to replace it"
	case *ast.Delete:
		return "DELETE is not supported"
	case *ast.Insert:
		switch {
		case s.Ignore != "":
			return "INSERT IGNORE is not supported: an INSERT replaces rows with the same primary key"
		case len(s.OnDup) > 0:
			return "ON DUPLICATE KEY UPDATE is not supported: an INSERT replaces rows with the same primary key"
		}
	case *ast.Prepare, *ast.Execute, *ast.Deallocate:
		return "PREPARE, EXECUTE and DEALLOCATE as SQL text are not supported: use the prepared statements of the client's library"
	case *ast.DDL:
		if s.Action == ast.CreateStr && s.OptLike != nil {
			return "CREATE TABLE … LIKE is not supported"
		}
	}
	return ""
}

// rejectUnsupportedStatements is the analyzer rule that returns an error for unsupported
// statements. Otherwise the engine would carry out some of them partially. It also skips hints.
func rejectUnsupportedStatements(
	ctx *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, _ *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	if truncate, ok := n.(*plan.Truncate); ok {
		n, err := newTruncateNode(truncate)
		return n, transform.NewTree, err
	}
	skip, err := skipHint(ctx, n)
	if skip {
		return plan.NothingImpl, transform.NewTree, nil
	}
	transform.Inspect(n, func(n sql.Node) bool {
		if err == nil {
			err = checkNodeSupported(ctx, n)
		}
		return err == nil
	})
	return n, transform.SameTree, err
}

func checkNodeSupported(ctx *sql.Context, n sql.Node) error {
	switch n := n.(type) {
	case *plan.CreateTable:
		return checkCreateSupported(n)
	case *plan.JoinNode:
		return checkJoinSupported(n)
	case *plan.Set:
		return checkSetSupported(ctx, n)
	case *plan.Into:
		if n.Outfile != "" || n.Dumpfile != "" {
			return notSupported("SELECT … INTO OUTFILE is not supported")
		}
	case *plan.Truncate:
		return notSupported("TRUNCATE is not supported inside another statement")
	case *plan.LoadData:
		return notSupported("LOAD DATA is not supported")
	case *plan.LockTables:
		return notSupported(lockTablesRefusal)
	case *plan.AlterPK:
		return notSupported(alterRefusal)
	case *plan.AlterIndex, *plan.CreateIndex, *plan.DropIndex:
		return notSupported("secondary indexes are not supported")
	case *plan.CreateView, *plan.CreateTrigger, *plan.CreateProcedure, *plan.CreateEvent:
		return notSupported("views, triggers, procedures and events are not supported")
	case *plan.CreateUser, *plan.AlterUser, *plan.CreateRole, *plan.Grant, *plan.GrantRole:
		return notSupported("users and privileges are not supported: whoever reaches the port may do everything")
	}
	return nil
}

// checkJoinSupported returns an error if two joined tables have the same name, because
// go-mysql-server would mix up their columns.
func checkJoinSupported(n *plan.JoinNode) error {
	names := map[string]bool{}
	var err error
	transform.Inspect(n, func(n sql.Node) bool {
		var name string
		switch n := n.(type) {
		case *plan.TableAlias:
			name = n.Name()
		case *plan.SubqueryAlias:
			name = n.Name()
		case *plan.ResolvedTable:
			name = n.Name()
		default:
			return true
		}
		if name = strings.ToLower(name); names[name] {
			err = notSupported("two tables of a join are named %s: give one of them another name, as in FROM %[1]s AS a", name)
		}
		names[name] = true
		return false
	})
	return err
}

func checkCreateSupported(n *plan.CreateTable) error {
	switch {
	case n.Temporary():
		return notSupported("temporary tables are not supported")
	case n.Select() != nil:
		return notSupported("CREATE TABLE … SELECT is not supported: create the table, then INSERT … SELECT")
	case len(n.ForeignKeys()) > 0:
		return notSupported("foreign keys are not supported")
	case len(n.Checks()) > 0:
		return notSupported("CHECK constraints are not supported")
	}
	for _, i := range n.Indexes() {
		if !i.IsPrimary() {
			return notSupported("index %s: secondary and unique indexes are not supported", i.Name)
		}
		for _, c := range i.Columns {
			if c.Length > 0 {
				return notSupported("primary key: the prefix length of column %s is not supported", c.Name)
			}
		}
	}
	for name, value := range n.TableOpts {
		switch strings.ToLower(name) {
		case sqlCommentOptionName, "engine", "collate", "character set", "charset":
		default:
			return notSupported("table option %s=%v is not supported", strings.ToUpper(name), value)
		}
	}
	return nil
}

// checkSetSupported rejects other time zones than UTC.
func checkSetSupported(ctx *sql.Context, n *plan.Set) error {
	for _, e := range n.Exprs {
		set, ok := e.(*expression.SetField)
		if !ok {
			continue
		}
		v, ok := set.LeftChild.(*expression.SystemVar)
		if !ok || !strings.EqualFold(v.Name, "time_zone") {
			continue
		}
		value, err := set.RightChild.Eval(ctx, nil)
		if err != nil {
			continue // the engine reports the error
		}
		if text := strings.ToUpper(fmt.Sprint(value)); text != "UTC" && text != "+00:00" && text != "DEFAULT" {
			return notSupported("time_zone %v is not supported: all times are UTC", value)
		}
	}
	return nil
}
