package cluster

import (
	"slices"

	"github.com/metasrv/metasrv/client/query"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// withFilter returns the columns to read for a task with a filter, and a function that passes the
// wanted columns of the kept rows on to emit.
func withFilter(task query.Task, wanted []*metasrvpb.Column, emit func(*tsdbpb.RowBatch) error) ([]*metasrvpb.Column, func(*tsdbpb.RowBatch) error) {
	names, columns := task.Filter.Columns(columnNames(wanted)), slices.Clone(wanted)
	for _, name := range names[len(wanted):] {
		c, _ := (&Table{Schema: task.Route.Schema}).Column(name)
		columns = append(columns, c)
	}
	return columns, func(rows *tsdbpb.RowBatch) error {
		kept, row := batch.New(wanted).Take(), make([]partition.Value, len(names))
		for i := range int(rows.GetRowCount()) {
			for j, c := range rows.GetColumns() {
				row[j] = batch.TypedValue(c, i)
			}
			keep, err := task.Filter.Keeps(names, row)
			if err != nil {
				return err
			}
			if keep {
				for j, c := range kept.GetColumns() {
					batch.AppendTyped(c, int(kept.GetRowCount()), row[j])
				}
				kept.RowCount++
			}
		}
		return emit(kept)
	}
}

func columnNames(columns []*metasrvpb.Column) []string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.GetName()
	}
	return names
}
