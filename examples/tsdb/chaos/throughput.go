package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/metasrv/metasrv/internal/loadgen"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

const (
	// batchRows is how many rows a writer sends at a time. numHosts is the number of distinct hosts
	// in the rows.
	batchRows = 1_000
	numHosts  = 1_000
	// measureDuration is how long the throughput is measured for each number of clients. warmUp is
	// how long the clients work before that, so that the queues fill.
	measureDuration = 15 * time.Second
	warmUp          = 5 * time.Second
)

var (
	writerCounts = []int{1, 8, 64, 640}
	readerCounts = []int{1, 8, 64}
)

// measureThroughput measures the rows per second and the queries per second of one frontend and two
// datanodes. It repeats this with more and more clients.
func measureThroughput(ctx context.Context, bin local.Binaries, out *local.StepPrinter) (err error) {
	_ = mysql.SetLogger(discardLogger{}) // the only error is a nil logger
	dir, err := os.MkdirTemp("", "metasrv-load-")
	if err != nil {
		return err
	}
	c, err := local.New(dir, bin, local.ClusterSize{Members: 1, Datanodes: 2, Frontends: 1})
	if err != nil {
		return err
	}
	defer func() {
		c.Kill()
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	if err := c.StartAll(ctx); err != nil {
		return err
	}
	db, err := sql.Open("mysql", "root@tcp("+c.Frontends[0].MySQL+")/public")
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	if _, err := db.ExecContext(ctx, "CREATE TABLE cpu (host VARCHAR(64) NOT NULL, ts DATETIME(6) NOT NULL, busy DOUBLE, PRIMARY KEY (host, ts)) "+
		"COMMENT 'replicas=2' PARTITION BY HASH (host) PARTITIONS 4"); err != nil {
		return err
	}
	writer := local.NewWriter(c.Frontends[0].HTTP, slices.Max(writerCounts))
	defer writer.Client.CloseIdleConnections()
	if err := seedQueryData(ctx, writer); err != nil {
		return err
	}
	var table strings.Builder
	table.WriteString(throughputTableHeading)
	best := 0.0
	for _, clients := range writerCounts {
		d := runClients(ctx, clients, func(ctx context.Context) error { return writeBatch(ctx, writer) })
		out.Print("%d clients write: %s", clients, d)
		table.WriteString(formatWriteResult(clients, d, best))
		best = max(best, d.perSecond(batchRows))
	}
	db.SetMaxIdleConns(slices.Max(readerCounts)) // otherwise, most queries would open a connection
	var queries []loadResult
	for _, clients := range readerCounts {
		d := runClients(ctx, clients, newQueryFunc(db))
		out.Print("%d clients query: %s", clients, d)
		queries = append(queries, d)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	table.WriteString(formatQueryResults(readerCounts, queries))
	out.Print("the results as rows of a table:")
	out.PrintRaw(table.String())
	return nil
}

// loadResult aggregates the results of all clients in one measurement.
type loadResult struct {
	latency loadgen.Histogram // of the successful calls
	// refused counts the calls rejected because of overload. failed counts all other errors.
	refused, failed int
	err             error // the last error
}

// perSecond returns the throughput in items per second, given the number of items per call.
func (d loadResult) perSecond(itemsPerCall int) float64 {
	return float64(d.latency.Count()) * float64(itemsPerCall) / measureDuration.Seconds()
}

// String returns the results in one line.
func (d loadResult) String() string {
	text := fmt.Sprintf("%.1f calls a second, half in %s, 99 %% in %s, %d refused, %d failed",
		d.perSecond(1), roundToMillis(d.latency.Quantile(0.5)), roundToMillis(d.latency.Quantile(0.99)), d.refused, d.failed)
	if d.err != nil {
		text += fmt.Sprintf("; the last error: %s", strings.TrimSpace(d.err.Error()))
	}
	return text
}

// runClients runs the given operation in a loop on the given number of goroutines. It excludes the
// warm-up period from the result.
func runClients(ctx context.Context, clients int, do func(context.Context) error) loadResult {
	ctx, cancel := context.WithTimeout(ctx, warmUp+measureDuration)
	defer cancel()
	measured := time.Now().Add(warmUp)
	var mu sync.Mutex
	var d loadResult
	var working sync.WaitGroup
	for range clients {
		working.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				err := do(ctx)
				took := time.Since(began)
				mu.Lock()
				switch {
				case time.Now().Before(measured):
				case err == nil:
					d.latency.Add(took)
				case ctx.Err() != nil: // cancelled at the end of the measurement
				case local.RetryAfter(err) > 0:
					d.refused, d.err = d.refused+1, err
				default:
					d.failed, d.err = d.failed+1, err
				}
				mu.Unlock()
				if err != nil {
					loadgen.Sleep(ctx, max(time.Second, local.RetryAfter(err)))
				}
			}
		})
	}
	working.Wait()
	return d
}
