package planfix

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/rowexec"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// metering reports the rows of tables, joins and projections to the memory budget. All other
// operators get their rows from these.
type metering struct {
	operators sql.NodeExecBuilder
	// isMetered is true if the caller meters the next node.
	isMetered bool
}

// Build implements sql.NodeExecBuilder.
func (m *metering) Build(ctx *sql.Context, n sql.Node, outer sql.Row) (sql.RowIter, error) {
	if m.isMetered {
		m.isMetered = false
		return m.operators.Build(ctx, n, outer)
	}
	if _, projects := n.(*plan.Project); !projects && len(n.Children()) == 1 {
		return m.operators.Build(ctx, n, outer)
	}
	iter, err := rowexec.NewOverrideBuilder(&metering{m.operators, true}).Build(ctx, n, outer)
	if counting, ok := iter.(sql.CountingRowIter); ok {
		iter = counting.RowIter // the caller counts the rows for EXPLAIN ANALYZE
	}
	return meteredIter{iter}, err
}

type meteredIter struct{ sql.RowIter }

// Next implements sql.RowIter.
func (i meteredIter) Next(ctx *sql.Context) (sql.Row, error) {
	row, err := i.RowIter.Next(ctx)
	if err != nil {
		return nil, err
	}
	return row, budget.Use(ctx, budget.RowSize(row))
}

// batchRows is the number of rows that the engine encodes before it sends them.
const batchRows = 128

// resultIter reserves the memory in which the engine encodes a batch and sends a row.
type resultIter struct {
	sql.RowIter
	rows, batchBytes int64
}

// Next implements sql.RowIter.
func (i *resultIter) Next(ctx *sql.Context) (sql.Row, error) {
	row, err := i.RowIter.Next(ctx)
	if err != nil {
		return nil, err
	}
	if i.rows%batchRows == 0 {
		i.batchBytes = 0
	}
	size := budget.RowSize(row)
	i.rows, i.batchBytes = i.rows+1, i.batchBytes+size
	return row, budget.Reserve(ctx, i.batchBytes+2*size)
}
