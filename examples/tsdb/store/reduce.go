package store

import (
	"context"
	"fmt"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/internal/reduction"
	"github.com/metasrv/metasrv/examples/tsdb/processor"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// maxReducerBytes bounds the memory for the groups of a query. A larger result is sent in parts.
const maxReducerBytes = 16 << 20

// reducingScan passes the rows of a statement through a query.Reducer. SQLite's own GROUP BY sorts
// all rows for a time bucket, and its SUM fails beyond 64 bits.
type reducingScan struct {
	plan  *query.Plan
	units *client.ReplicaCounter
	work  *processor.Work
	yield func(*tsdbpb.RowBatch) error
}

// run executes the statement, which selects the plan's columns.
func (s *reducingScan) run(ctx context.Context, f *sqliteFile, statement fragment, p *projection) error {
	reducer, row := s.plan.NewReducer(), query.Row{Values: make([]partition.Value, len(p.columns))}
	rows, bytes := 0, 0
	countLoad := func() { // the load follows the input, however small the result is
		if bytes > 0 {
			s.units.Read(bytes)
		}
		rows, bytes = 0, 0
	}
	err := p.scan(ctx, f, statement, func(values []any) error {
		for i, c := range p.columns {
			row.Values[i] = batch.ToTyped(c.GetType(), values[i])
			if values[i] != nil && row.Values[i].Type() != c.GetType() {
				return fmt.Errorf("%w: column %q is %s, but has a %T", ErrDamaged, c.GetName(), c.GetType(), values[i])
			}
		}
		reducer.Add(row)
		rows, bytes = rows+1, bytes+encodedSize(row)
		if rows < rowsPerBatch && bytes < bytesPerBatch {
			return nil
		}
		countLoad()
		s.work.Wait(ctx)
		if reducer.Bytes() < maxReducerBytes {
			return nil
		}
		return s.send(reducer.Take())
	})
	countLoad()
	if err != nil {
		return err
	}
	return s.send(reducer.Take())
}

// send yields rows in batches of limited size.
func (s *reducingScan) send(rows []query.Row) error {
	for len(rows) > 0 {
		n := 0
		for bytes := 0; n < min(len(rows), rowsPerBatch) && bytes < bytesPerBatch; n++ {
			bytes += encodedSize(rows[n])
		}
		if err := s.yield(reduction.ToBatch(s.plan, rows[:n])); err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}

// encodedSize returns the approximate size of row in a batch, in bytes.
func encodedSize(row query.Row) int {
	const numberBytes = 8
	size := 0
	for _, v := range row.Values {
		size += max(numberBytes, len(v.Text()))
	}
	for _, state := range row.States {
		size += numberBytes + max(numberBytes, len(state.Value.Text()))
	}
	return size
}
