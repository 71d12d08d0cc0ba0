package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/rowexec"
)

// groupByBuilder builds the row iterators for GROUP BY and aggregates. The engine's own iterator
// panics if it is closed before the first row. That happens if a statement is killed at once, and
// the client may then get the panic as the error.
type groupByBuilder struct {
	// own is the node whose iterator the engine is building.
	own *plan.GroupBy
}

var _ sql.NodeExecBuilder = groupByBuilder{}

// Build implements sql.NodeExecBuilder. It returns nil for nodes that the engine builds.
func (g groupByBuilder) Build(ctx *sql.Context, n sql.Node, row sql.Row) (sql.RowIter, error) {
	group, is := n.(*plan.GroupBy)
	if !is || group == g.own {
		return nil, nil
	}
	iter, err := rowexec.NewOverrideBuilder(groupByBuilder{own: group}).Build(ctx, group, row)
	if err != nil {
		return nil, err
	}
	return &groupIter{RowIter: iter}, nil
}

type groupIter struct {
	sql.RowIter
	begun bool
}

// Next implements sql.RowIter.
func (i *groupIter) Next(ctx *sql.Context) (sql.Row, error) {
	i.begun = true
	return i.RowIter.Next(ctx)
}

// Close implements sql.RowIter.
func (i *groupIter) Close(ctx *sql.Context) error {
	if !i.begun {
		ended, end := ctx.NewSubContext()
		end()
		_, _ = i.Next(ended) // prepares what Close needs, and reads no rows
	}
	return i.RowIter.Close(ctx)
}
