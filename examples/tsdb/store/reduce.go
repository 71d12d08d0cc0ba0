package store

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"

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

// run executes the statement, which selects the plan's columns. It reads from the driver directly,
// because sql.Rows takes locks and converts values for each row.
func (s *reducingScan) run(ctx context.Context, db *sql.DB, statement string, args []any) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // only returns the connection to the pool
	named := make([]driver.NamedValue, len(args))
	for i, v := range args {
		named[i] = driver.NamedValue{Ordinal: i + 1, Value: v}
	}
	return conn.Raw(func(c any) error {
		rows, err := c.(driver.QueryerContext).QueryContext(ctx, statement, named)
		if err != nil {
			return err
		}
		defer func() { _ = rows.Close() }() // Next reports any error
		return s.reduce(ctx, rows)
	})
}

func (s *reducingScan) reduce(ctx context.Context, rows driver.Rows) error {
	reducer := s.plan.NewReducer()
	for ctx.Err() == nil {
		bytes, err := s.addBatch(reducer, rows)
		if bytes > 0 {
			s.units.Read(bytes) // the load follows the input, however small the result is
		}
		if errors.Is(err, io.EOF) {
			return s.send(reducer.Take())
		}
		if err == nil && reducer.Bytes() >= maxReducerBytes {
			err = s.send(reducer.Take())
		}
		if err != nil {
			return err
		}
		s.work.Wait(ctx)
	}
	return ctx.Err()
}

// addBatch adds up to one batch of rows to reducer, and returns their size. After the last row, it
// also returns io.EOF.
func (s *reducingScan) addBatch(reducer *query.Reducer, rows driver.Rows) (bytes int, err error) {
	columns := s.plan.Columns()
	stored := make([]driver.Value, len(rows.Columns()))
	row := query.Row{Values: make([]partition.Value, len(columns))}
	for n := 0; n < rowsPerBatch && bytes < bytesPerBatch; n++ {
		if err := rows.Next(stored); err != nil {
			return bytes, err
		}
		for i, c := range columns {
			v, err := fromSQL(stored[i], c.GetType())
			if err != nil {
				return bytes, err
			}
			row.Values[i] = batch.ToTyped(c.GetType(), v)
			if v != nil && row.Values[i].Type() != c.GetType() {
				return bytes, fmt.Errorf("%w: column %q is %s, but has a %T", ErrDamaged, c.GetName(), c.GetType(), v)
			}
		}
		reducer.Add(row)
		bytes += encodedSize(row)
	}
	return bytes, nil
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
