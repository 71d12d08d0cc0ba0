package main

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// queryRangeStart is the start of the time range that benchmark queries read. The range has one row
// per host and second, so all queries read the same number of rows.
var queryRangeStart = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// rowsPerQuery is the number of rows that a query reads.
const rowsPerQuery = 60

// seedQueryData writes the fixed data set for the query benchmark.
func seedQueryData(ctx context.Context, w local.Writer) error {
	for second := range rowsPerQuery {
		var body strings.Builder
		for host := range numHosts {
			appendLine(&body, host, host, queryRangeStart.Add(time.Duration(second)*time.Second))
		}
		if err := w.Write(ctx, body.String()); err != nil {
			return err
		}
	}
	return nil
}

// writeBatch writes a batch of new rows.
func writeBatch(ctx context.Context, w local.Writer) error {
	var body strings.Builder
	at := time.Now()
	for i := range batchRows {
		appendLine(&body, rand.IntN(numHosts), i, at.Add(time.Duration(i)*time.Microsecond))
	}
	return w.Write(ctx, body.String())
}

func appendLine(to *strings.Builder, host, busy int, at time.Time) {
	fmt.Fprintf(to, "cpu,host=h%d busy=%d %d\n", host, busy, at.UnixNano())
}

// newQueryFunc returns a function that runs one benchmark query: the average over a random host's
// rows.
func newQueryFunc(db *sql.DB) func(context.Context) error {
	const format = "2006-01-02 15:04:05"
	from, to := queryRangeStart.Format(format), queryRangeStart.Add(rowsPerQuery*time.Second).Format(format)
	return func(ctx context.Context) error {
		var count int
		var busy sql.NullFloat64
		query := fmt.Sprintf("SELECT count(*), avg(busy) FROM cpu WHERE host = 'h%d' AND ts >= '%s' AND ts < '%s'",
			rand.IntN(numHosts), from, to)
		if err := db.QueryRowContext(ctx, query).Scan(&count, &busy); err != nil {
			return err
		}
		if count != rowsPerQuery {
			return fmt.Errorf("a query found %d rows, want %d", count, rowsPerQuery)
		}
		return nil
	}
}
