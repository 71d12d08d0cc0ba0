package engine

import (
	"context"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// truncater is a Store that supports TRUNCATE.
type truncater interface {
	Truncate(ctx context.Context, t *cluster.Table) error
}

var _ truncater = (*cluster.Cluster)(nil)

// truncateNode replaces plan.Truncate, for which the engine would load all tables of the database
// in search of foreign keys.
type truncateNode struct {
	plan.Nothing
	store truncater
	table *cluster.Table
}

var _ sql.ExecSourceRel = (*truncateNode)(nil)

func newTruncateNode(n *plan.Truncate) (sql.Node, error) {
	if resolved, ok := n.Child.(*plan.ResolvedTable); ok {
		if t, ok := resolved.UnderlyingTable().(*table); ok {
			if store, ok := t.store.(truncater); ok {
				return &truncateNode{store: store, table: t.t}, nil
			}
		}
	}
	return n, notSupported("TRUNCATE is not supported for this table")
}

// RowIter implements sql.ExecSourceRel.
func (n *truncateNode) RowIter(ctx *sql.Context, _ sql.Row) (sql.RowIter, error) {
	connected, cancel := whileConnected(ctx)
	defer cancel()
	if err := n.store.Truncate(connected, n.table); err != nil {
		return nil, toMySQLError(err)
	}
	return sql.RowsToRowIter(sql.NewRow(types.NewOkResult(0))), nil
}

// String implements sql.Node.
func (n *truncateNode) String() string { return "Truncate(" + n.table.Name.Table + ")" }

// Schema implements sql.Node.
func (*truncateNode) Schema() sql.Schema { return types.OkResultSchema }

// WithChildren implements sql.Node.
func (n *truncateNode) WithChildren(children ...sql.Node) (sql.Node, error) {
	return plan.NillaryWithChildren(n, children...)
}

// IsReadOnly implements sql.Node.
func (*truncateNode) IsReadOnly() bool { return false }
