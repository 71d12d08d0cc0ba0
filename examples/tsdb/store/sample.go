package store

import (
	"context"
	"fmt"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// SampleRows returns the given columns of up to limit random rows. It scans the replica, which
// doesn't count as load.
func (r *Replica) SampleRows(ctx context.Context, names []string, limit int) (sample [][]partition.Value, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.lifetimeContext(), cancel)()
	err = r.withFile(func(f *sqliteFile) error {
		statement, args, columns, err := r.table.Load().querySQL(&tsdbpb.QueryRequest{Columns: names})
		if err != nil {
			return err
		}
		// SQLite keeps only the best limit rows while it sorts.
		rows, err := f.reader.QueryContext(ctx, fmt.Sprintf("SELECT * FROM (%s) ORDER BY random() LIMIT %d", statement, limit), args...)
		if err != nil {
			return fmt.Errorf("sample region %s: %w", r.region, err)
		}
		defer func() { _ = rows.Close() }() // rows.Err reports any error
		return streamBatches(rows, columns, func(b *tsdbpb.RowBatch) error {
			for row := range int(b.GetRowCount()) {
				key := make([]partition.Value, len(columns))
				for i, c := range b.GetColumns() {
					key[i] = batch.TypedValue(c, row)
				}
				sample = append(sample, key)
			}
			return nil
		})
	})
	return sample, err
}
