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
		statement, p, err := r.table.Load().querySQL(ctx, f, &tsdbpb.QueryRequest{Columns: names})
		if err != nil {
			return err
		}
		// SQLite keeps only the best limit rows while it sorts.
		statement.text += fmt.Sprint(" ORDER BY random() LIMIT ", limit)
		return p.scan(ctx, f, statement, func(row []any) error {
			key := make([]partition.Value, len(row))
			for i, c := range p.columns {
				key[i] = batch.ToTyped(c.GetType(), row[i])
			}
			sample = append(sample, key)
			return nil
		})
	})
	return sample, err
}
