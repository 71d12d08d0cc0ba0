package reduction

import (
	"fmt"

	"github.com/metasrv/metasrv/client/query"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// ToBatch encodes rows that a Reducer of p has returned.
func ToBatch(p *query.Plan, rows []query.Row) *tsdbpb.RowBatch {
	b := batch.New(p.Columns()).Take()
	b.RowCount = uint32(len(rows))
	for j, c := range b.GetColumns() {
		for i, row := range rows {
			batch.AppendTyped(c, i, row.Values[j])
		}
	}
	for j, a := range p.Query().Aggregates {
		states := &tsdbpb.AggregateStates{}
		if a.Func != query.Count {
			states.Values = &tsdbpb.ColumnValues{Type: p.StateType(j)}
		}
		for i, row := range rows {
			states.Counts = append(states.Counts, row.States[j].Count)
			if a.Func != query.Count {
				batch.AppendTyped(states.GetValues(), i, row.States[j].Value)
				states.Carries = append(states.Carries, row.States[j].Carry)
			}
		}
		b.Aggregates = append(b.Aggregates, states)
	}
	return b
}

// FromBatch decodes a region's response to ToRequest(p), whether it is reduced or not. It returns
// an error if b doesn't fit p.
func FromBatch(p *query.Plan, b *tsdbpb.RowBatch) ([]query.Row, error) {
	if err := batch.CheckColumns(b, p.Columns()); err != nil {
		return nil, err
	}
	if err := checkStates(p, b); err != nil {
		return nil, err
	}
	rows := make([]query.Row, b.GetRowCount())
	for i := range rows {
		row := query.Row{Values: make([]partition.Value, len(b.GetColumns())), States: make([]query.State, len(b.GetAggregates()))}
		for j, c := range b.GetColumns() {
			row.Values[j] = batch.TypedValue(c, i)
		}
		for j, a := range b.GetAggregates() {
			row.States[j].Count = a.GetCounts()[i]
			if p.Query().Aggregates[j].Func != query.Count {
				row.States[j].Value, row.States[j].Carry = batch.TypedValue(a.GetValues(), i), a.GetCarries()[i]
			}
		}
		rows[i] = row
	}
	return rows, nil
}

func checkStates(p *query.Plan, b *tsdbpb.RowBatch) error {
	aggregates, rows := p.Query().Aggregates, int(b.GetRowCount())
	if n := len(b.GetAggregates()); n != 0 && n != len(aggregates) {
		return fmt.Errorf("the response has %d aggregates, %d were asked for", n, len(aggregates))
	}
	for j, a := range b.GetAggregates() {
		hasValues := aggregates[j].Func != query.Count
		if len(a.GetCounts()) != rows || hasValues && len(a.GetCarries()) != rows {
			return fmt.Errorf("the response lacks %s for some of its %d rows", aggregates[j], rows)
		}
		if !hasValues {
			continue
		}
		values := &tsdbpb.RowBatch{RowCount: b.GetRowCount(), Columns: []*tsdbpb.ColumnValues{a.GetValues()}}
		if err := batch.CheckColumns(values, []*metasrvpb.Column{{Type: p.StateType(j)}}); err != nil {
			return fmt.Errorf("%s: %w", aggregates[j], err)
		}
	}
	return nil
}
