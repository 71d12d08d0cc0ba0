package planfix

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// rowKey returns a string that is the same exactly for equal rows.
type rowKey func(*sql.Context, sql.Row) (string, error)

func newRowKey(schema sql.Schema) rowKey {
	fields := fieldsOf(schema)
	list := expr.NewList(fields...)
	return func(ctx *sql.Context, row sql.Row) (string, error) {
		key, err := list.AppendKey(ctx, nil, row[len(row)-len(fields):]) // the outer row comes first
		return string(key), err
	}
}

// keyFilter returns the rows whose key passes.
type keyFilter struct {
	sql.RowIter
	key    rowKey
	passes func(key string) bool
}

// Next implements sql.RowIter.
func (f *keyFilter) Next(ctx *sql.Context) (sql.Row, error) {
	for {
		row, err := f.RowIter.Next(ctx)
		if err != nil {
			return nil, err
		}
		if key, err := f.key(ctx, row); err != nil || f.passes(key) {
			return row, err
		}
	}
}

func distinct(input sql.RowIter, schema sql.Schema) sql.RowIter {
	counts := map[string]int{}
	return &keyFilter{input, newRowKey(schema), func(key string) bool {
		counts[key]++
		return counts[key] == 1
	}}
}

func (x *executor) intersectOrExcept(ctx *sql.Context, n *plan.SetOp, outer sql.Row) (sql.RowIter, error) {
	keyOf, unmatched := newRowKey(n.Schema()), map[string]int{}
	if err := x.read(ctx, n.Right(), outer)(func(row sql.Row) error {
		key, err := keyOf(ctx, row)
		unmatched[key]++
		return err
	}); err != nil {
		return nil, err
	}
	left, err := x.all.Build(ctx, n.Left(), outer)
	if n.Distinct {
		left = distinct(left, n.Schema())
	}
	return &keyFilter{left, keyOf, func(key string) bool {
		unmatched[key]--
		return (unmatched[key] >= 0) == (n.SetOpType == plan.IntersectType)
	}}, err
}
