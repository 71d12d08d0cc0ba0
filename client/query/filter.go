package query

import (
	"context"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// Filter leaves out the rows that a query has read already.
type Filter struct {
	passes []pass
}

// Columns returns columns, followed by the further columns that Keeps needs.
func (f *Filter) Columns(columns []string) []string {
	columns = slices.Clone(columns)
	for _, p := range f.passes {
		for _, name := range p.rule.Columns() {
			if !slices.Contains(columns, name) {
				columns = append(columns, name)
			}
		}
	}
	return columns
}

// Keeps reports whether the query still needs a row. columns is a result of Columns, and row has
// their values.
func (f *Filter) Keeps(columns []string, row []partition.Value) (bool, error) {
	for _, p := range f.passes {
		key := make([]partition.Value, 0, 4)
		for _, name := range p.rule.Columns() {
			key = append(key, row[slices.Index(columns, name)])
		}
		if i, err := p.rule.Find(key...); err != nil || p.outcomes[i] == wasRead {
			return false, err
		}
	}
	return true, nil
}

// readFiltered calls read with a sub-query of p, and applies the task's filter. The sub-query also
// groups by the filter's columns, so the filter keeps each group as a whole or not at all.
func (p *Plan) readFiltered(ctx context.Context, task Task, read ReadFunc[[]Row], emit func([]Row) error) (err error) {
	filter, q := task.Filter, p.query
	q.Columns, q.GroupBy, task.Filter = filter.Columns(q.Columns), slices.Clone(q.GroupBy), nil
	for _, name := range filter.Columns(nil) {
		q.GroupBy = append(q.GroupBy, Term{Column: name})
	}
	if task.Plan, err = NewPlan(&metasrvpb.TableSchema{Columns: slices.Concat(p.columns, task.Route.Schema.GetColumns())}, q); err != nil {
		return err
	}
	return read(ctx, task, func(rows []Row) error {
		var kept []Row
		for _, row := range rows {
			keep, err := filter.Keeps(q.Columns, row.Values)
			if err != nil {
				return err
			}
			if keep {
				kept = append(kept, Row{Values: row.Values[:len(p.columns)], States: row.States})
			}
		}
		return emit(kept)
	})
}
