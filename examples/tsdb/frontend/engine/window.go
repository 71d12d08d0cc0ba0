package engine

import (
	"io"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function/aggregation/window"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"
)

// setDefaultWindowFrame applies MySQL's default frame to an aggregate over an ordered window. That
// frame includes all rows with the same sort key as the current row. go-mysql-server's default is
// wrong: it ends at the current row, or covers the whole partition for MAX.
func setDefaultWindowFrame(e sql.Expression) (sql.Expression, error) {
	var a sql.WindowAdaptableExpression
	switch e := e.(type) {
	case sql.Aggregation:
		a = e
	case *window.FirstValue:
		a = e
	case *window.LastValue:
		a = e
	default:
		return nil, nil
	}
	if a.Window() == nil || len(a.Window().OrderBy) == 0 {
		return nil, nil
	}
	w := *a.Window()
	switch f := w.Frame.(type) {
	case cumulativeWindowFrame:
		return nil, nil
	case nil, *plan.RangeUnboundedPrecedingToCurrentRowFrame:
		w.Frame = cumulativeWindowFrame{plan.NewRangeUnboundedPrecedingToCurrentRowFrame()}
		return a.WithWindow(&w), nil
	default:
		if isRangeFrame(f) && w.OrderBy[0].Order == sql.Descending {
			return nil, notSupported("a frame of a RANGE is not supported with ORDER BY … DESC: order the window ascending")
		}
	}
	return nil, nil
}

// rewriteDecimalSortKeys makes window functions compare DECIMAL sort keys by value. The engine
// compares pointers, so RANK would never give two rows the same rank.
func rewriteDecimalSortKeys(e sql.Expression) (sql.Expression, error) {
	a, ok := e.(sql.WindowAdaptableExpression)
	if !ok || a.Window() == nil {
		return nil, nil
	}
	w := *a.Window()
	w.OrderBy = slices.Clone(w.OrderBy)
	changed := false
	for i, by := range w.OrderBy {
		_, done := by.Column.(*decimalSortKey)
		if types.IsDecimal(by.Column.Type()) && !done {
			w.OrderBy[i].Column, changed = &decimalSortKey{expression.UnaryExpression{Child: by.Column}}, true
		}
	}
	if !changed {
		return nil, nil
	}
	return a.WithWindow(&w), nil
}

// decimalSortKey evaluates a DECIMAL to a string, so that == compares by value. Its declared type
// stays DECIMAL, so sorting remains numeric.
type decimalSortKey struct{ expression.UnaryExpression }

// String implements sql.Expression.
func (d *decimalSortKey) String() string { return d.Child.String() }

// Type implements sql.Expression.
func (d *decimalSortKey) Type() sql.Type { return d.Child.Type() }

// WithChildren implements sql.Expression.
func (d *decimalSortKey) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	if len(children) != 1 {
		return nil, sql.ErrInvalidChildrenNumber.New(d, len(children), 1)
	}
	return &decimalSortKey{expression.UnaryExpression{Child: children[0]}}, nil
}

// Eval implements sql.Expression.
func (d *decimalSortKey) Eval(ctx *sql.Context, row sql.Row) (any, error) {
	v, err := d.Child.Eval(ctx, row)
	if n, ok := v.(decimal.Decimal); ok {
		return n.String(), err
	}
	return v, err
}

// isRangeFrame reports whether f is a RANGE frame, whose bounds depend on values rather than row
// counts.
func isRangeFrame(f sql.WindowFrame) bool {
	switch f.(type) {
	case *plan.RangeUnboundedPrecedingToNPrecedingFrame, *plan.RangeUnboundedPrecedingToNFollowingFrame,
		*plan.RangeNPrecedingToNPrecedingFrame, *plan.RangeNPrecedingToCurrentRowFrame, *plan.RangeNPrecedingToNFollowingFrame,
		*plan.RangeNPrecedingToUnboundedFollowingFrame, *plan.RangeCurrentRowToNFollowingFrame,
		*plan.RangeCurrentRowToCurrentRowFrame, *plan.RangeCurrentRowToUnboundedFollowingFrame,
		*plan.RangeNFollowingToNFollowingFrame, *plan.RangeNFollowingToUnboundedFollowingFrame:
		return true
	}
	return false
}

// cumulativeWindowFrame is RANGE BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW, for ascending and
// descending windows.
type cumulativeWindowFrame struct {
	*plan.RangeUnboundedPrecedingToCurrentRowFrame
}

// NewFramer implements sql.WindowFrame.
func (cumulativeWindowFrame) NewFramer(w *sql.WindowDefinition) (sql.WindowFramer, error) {
	return &cumulativeWindowFramer{orderBy: w.OrderBy.ToExpressions()}, nil
}

// cumulativeWindowFramer computes each row's window frame. The frame runs from the start of the
// partition through the last row with the same sort key.
type cumulativeWindowFramer struct {
	orderBy []sql.Expression
	// rows is the partition's index range. next is the index of the next row, and end is the
	// exclusive end of the current frame.
	rows      sql.WindowInterval
	next, end int
}

// NewFramer implements sql.WindowFramer.
func (f *cumulativeWindowFramer) NewFramer(rows sql.WindowInterval) (sql.WindowFramer, error) {
	return &cumulativeWindowFramer{orderBy: f.orderBy, rows: rows, next: rows.Start, end: rows.Start}, nil
}

// Next implements sql.WindowFramer.
func (f *cumulativeWindowFramer) Next(ctx *sql.Context, buf sql.WindowBuffer) (sql.WindowInterval, error) {
	if f.next >= f.rows.End {
		return sql.WindowInterval{}, io.EOF
	}
	if f.next == f.end {
		for f.end++; f.end < f.rows.End; f.end++ {
			same, err := f.haveSameSortKey(ctx, buf[f.next], buf[f.end])
			if err != nil {
				return sql.WindowInterval{}, err
			}
			if !same {
				break
			}
		}
	}
	f.next++
	return f.Interval()
}

// haveSameSortKey reports whether two rows have the same sort key.
func (f *cumulativeWindowFramer) haveSameSortKey(ctx *sql.Context, a, b sql.Row) (bool, error) {
	for _, e := range f.orderBy {
		x, err := e.Eval(ctx, a)
		if err != nil {
			return false, err
		}
		y, err := e.Eval(ctx, b)
		if err != nil {
			return false, err
		}
		if x == nil || y == nil {
			if x != y {
				return false, nil
			}
			continue
		}
		if order, err := e.Type().Compare(ctx, x, y); order != 0 || err != nil {
			return false, err
		}
	}
	return true, nil
}

// Interval implements sql.WindowFramer.
func (f *cumulativeWindowFramer) Interval() (sql.WindowInterval, error) {
	return sql.WindowInterval{Start: f.rows.Start, End: f.end}, nil
}

// FirstIdx implements sql.WindowFramer.
func (f *cumulativeWindowFramer) FirstIdx() int { return f.rows.Start }

// LastIdx implements sql.WindowFramer.
func (f *cumulativeWindowFramer) LastIdx() int { return f.end }
