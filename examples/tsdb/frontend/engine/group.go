package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/rowexec"
)

// groupByBuilder works around a go-mysql-server bug: the GROUP BY iterator panics if it is closed
// before the first Next. That happens when a statement is killed immediately.
type groupByBuilder struct {
	// delegated is the node being passed on to the default builder. Build skips it to avoid
	// infinite recursion.
	delegated *plan.GroupBy
}

var _ sql.NodeExecBuilder = groupByBuilder{}

// Build implements sql.NodeExecBuilder. It returns nil to leave a node to the default builder.
func (g groupByBuilder) Build(ctx *sql.Context, n sql.Node, row sql.Row) (sql.RowIter, error) {
	group, is := n.(*plan.GroupBy)
	if !is || group == g.delegated {
		return nil, nil
	}
	iter, err := rowexec.NewOverrideBuilder(groupByBuilder{delegated: group}).Build(ctx, group, row)
	if err != nil {
		return nil, err
	}
	return &groupByIter{RowIter: iter}, nil
}

type groupByIter struct {
	sql.RowIter
	started bool
}

// Next implements sql.RowIter.
func (i *groupByIter) Next(ctx *sql.Context) (sql.Row, error) {
	i.started = true
	return i.RowIter.Next(ctx)
}

// Close implements sql.RowIter.
func (i *groupByIter) Close(ctx *sql.Context) error {
	if !i.started {
		ended, end := ctx.NewSubContext()
		end()
		_, _ = i.Next(ended) // initializes the iterator for Close without reading rows
	}
	return i.RowIter.Close(ctx)
}
