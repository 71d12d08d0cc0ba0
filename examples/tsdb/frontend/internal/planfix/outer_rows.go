package planfix

import (
	"cmp"
	"context"
	"io"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/rowexec"
)

type outerRowsKey struct{}

// OuterRows returns the first rows for which a correlated subquery may run. It is only a hint: the
// rows may be missing, or belong to an enclosing subquery.
func OuterRows(ctx context.Context) []sql.Row {
	rows, _ := ctx.Value(outerRowsKey{}).([]sql.Row)
	return rows
}

func withOuterRows(ctx *sql.Context, rows []sql.Row) *sql.Context {
	return ctx.WithContext(context.WithValue(ctx.Context, outerRowsKey{}, rows))
}

func runsForEachRow(e sql.Expression) bool {
	s, ok := e.(*plan.Subquery)
	return ok && !s.CanCacheResults()
}

// lookaheadProjection is a projection that provides OuterRows.
type lookaheadProjection struct {
	sql.RowIter
	items []sql.Expression
	input *joinInput
	first []sql.Row
}

// Next implements sql.RowIter.
func (p *lookaheadProjection) Next(ctx *sql.Context) (sql.Row, error) {
	if p.input == nil {
		p.input = &joinInput{read: p.RowIter.Next}
		if err := p.input.fill(ctx, readAhead); err != nil {
			return nil, err
		}
		for _, r := range p.input.buffer {
			p.first = append(p.first, r.values)
		}
	}
	r, err := p.input.next(ctx)
	if r == nil || err != nil {
		return nil, cmp.Or(err, io.EOF)
	}
	return rowexec.ProjectRow(withOuterRows(ctx, p.first), p.items, r.values)
}
