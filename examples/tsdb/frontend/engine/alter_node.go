package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"
)

// alterNode runs ALTER TABLE or RENAME TABLE as one change. go-mysql-server would run the clauses
// one by one, and would ignore COMMENT and the databases of a rename.
type alterNode struct {
	parser    parser
	statement *ast.AlterTable
}

var _ sql.ExecSourceRel = (*alterNode)(nil)

// injectAlter replaces a statement that changes a table by an alterNode.
func (p parser) injectAlter(stmt ast.Statement) ast.Statement {
	alter, _ := stmt.(*ast.AlterTable)
	if ddl, ok := stmt.(*ast.DDL); ok && ddl.Action == ast.RenameStr && len(ddl.FromTables) > 0 {
		alter = &ast.AlterTable{Table: ddl.FromTables[0], Statements: []*ast.DDL{ddl}}
	}
	if alter == nil || len(alter.Statements) == 1 && alter.Statements[0].IndexSpec != nil { // see skipHint
		return stmt
	}
	return ast.InjectedStatement{Statement: &alterNode{p, alter}, Auth: ast.AuthInformation{AuthType: ast.AuthType_IGNORE}}
}

// RowIter implements sql.ExecSourceRel.
func (n *alterNode) RowIter(ctx *sql.Context, _ sql.Row) (sql.RowIter, error) {
	if err := n.run(ctx); err != nil {
		return nil, err
	}
	return sql.RowsToRowIter(sql.Row{types.NewOkResult(0)}), nil
}

// WithResolvedChildren implements ast.Injectable.
func (n *alterNode) WithResolvedChildren([]any) (any, error) { return n, nil }

// Resolved implements sql.Node.
func (*alterNode) Resolved() bool { return true }

// String implements sql.Node.
func (*alterNode) String() string { return "ALTER TABLE" }

// Schema implements sql.Node.
func (*alterNode) Schema() sql.Schema { return types.OkResultSchema }

// Children implements sql.Node.
func (*alterNode) Children() []sql.Node { return nil }

// WithChildren implements sql.Node.
func (n *alterNode) WithChildren(children ...sql.Node) (sql.Node, error) {
	return plan.NillaryWithChildren(n, children...)
}

// IsReadOnly implements sql.Node.
func (*alterNode) IsReadOnly() bool { return false }
