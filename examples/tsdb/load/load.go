// Package load generates writes at a constant rate, to demonstrate autoscaling. The rate is given
// in write capacity units (1 KB each), the machine-independent measure of datanode load.
package load

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Table is the name of the table that Write fills.
const Table = "traffic"

const (
	// regionCount is the table's region count. It exceeds the number of datanodes, so that the load
	// can be spread evenly.
	regionCount = 16
	// replicaCount is the table's replication factor.
	replicaCount = 2
	// hostCount is the number of distinct values in the host column, which is the partition key.
	hostCount = 16 * regionCount
	// writeUnitsPerRow is the size of a row in write capacity units (1 KB each). Rows are large, so
	// that the target rate needs few disk writes.
	writeUnitsPerRow = 32
	// maxInFlight limits concurrent writes. At the limit, the generator slows down and builds no
	// backlog.
	maxInFlight = 16
	// rampUpDuration is the time over which the load increases to the target rate.
	rampUpDuration = time.Minute
	// retryDelay is the delay before retrying a failed write.
	retryDelay = time.Second
)

// padding fills each row up to writeUnitsPerRow KB, leaving 192 bytes for the other columns.
var padding = strings.Repeat("x", writeUnitsPerRow<<10-192)

// Write inserts rows until ctx is done, retrying failures, and returns the number acknowledged.
// units is the target rate across all datanodes, in write capacity units per second.
func Write(ctx context.Context, db *sql.DB, units float64) (rows int, err error) {
	if _, err := db.ExecContext(ctx, fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (host VARCHAR(64) NOT NULL, ts TIMESTAMP(6) NOT NULL, note TEXT, "+
		"PRIMARY KEY (host, ts)) COMMENT 'replicas=%d' PARTITION BY HASH (host) PARTITIONS %d", Table, replicaCount, regionCount)); err != nil {
		return 0, fmt.Errorf("create table %s: %w", Table, err)
	}
	var (
		writing sync.WaitGroup
		slots   = make(chan struct{}, maxInFlight)
		written atomic.Int64
		full    = units / replicaCount / writeUnitsPerRow // rows per second
		began   = time.Now()
	)
	next := began
	for n := 0; ; n++ {
		part := max(0.1, min(1, float64(time.Since(began))/float64(rampUpDuration)))
		// Skip writes that are more than a second overdue, so that a stall is not followed by a
		// burst.
		next = maxTime(next, time.Now().Add(-time.Second)).Add(time.Duration(float64(time.Second) / (full * part)))
		select {
		case <-ctx.Done():
			writing.Wait()
			return int(written.Load()), nil
		case <-time.After(time.Until(next)):
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			continue
		}
		row := fmt.Sprintf("INSERT INTO %s VALUES ('host-%d', '%s', '%s')", Table, n%hostCount, time.Now().UTC().Format("2006-01-02 15:04:05.000000"), padding)
		writing.Go(func() {
			defer func() { <-slots }()
			if insertWithRetry(ctx, db, row) {
				written.Add(1)
			}
		})
	}
}

func maxTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// insertWithRetry retries an INSERT until it succeeds or ctx is done, and reports success. Retries
// are idempotent, because they use the same primary key.
func insertWithRetry(ctx context.Context, db *sql.DB, row string) bool {
	for {
		if _, err := db.ExecContext(context.WithoutCancel(ctx), row); err == nil {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(retryDelay):
		}
	}
}
