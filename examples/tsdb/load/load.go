// Package load writes rows to a database at a constant rate, to show how a cluster follows its
// load. The rate is in write capacity units, so it says how busy datanodes are on any machine.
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

// Table is the table that gets the rows.
const Table = "traffic"

const (
	// regions is the number of regions of the table. There are more regions than datanodes, so each
	// datanode can get an equal part of the load.
	regions = 16
	// replicas is the number of replicas of each region. Each of them stores every row.
	replicas = 2
	// hosts is the number of hosts in the rows. A host always belongs to the same region.
	hosts = 16 * regions
	// rowUnits is the size of a row in write capacity units, which are 1 KB each. The rows are
	// large, so that few writes to the disk are enough.
	rowUnits = 32
	// maxInFlight is the largest number of writes in progress. If the machine is too busy for more,
	// the load stays below its rate, and no burst follows.
	maxInFlight = 16
	// rampUp is how long the load rises until it has the full rate.
	rampUp = time.Minute
	// retryPause is the pause after a write that failed.
	retryPause = time.Second
)

// padding fills a row. The other columns take less than 192 bytes.
var padding = strings.Repeat("x", rowUnits<<10-192)

// Write writes until ctx ends. units is the rate on all datanodes together, in write capacity units
// for each second. Write returns the number of acknowledged rows, and repeats writes that fail.
func Write(ctx context.Context, db *sql.DB, units float64) (rows int, err error) {
	if _, err := db.ExecContext(ctx, fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (host VARCHAR(64) NOT NULL, ts TIMESTAMP(6) NOT NULL, note TEXT, "+
		"PRIMARY KEY (host, ts)) COMMENT 'replicas=%d' PARTITION BY HASH (host) PARTITIONS %d", Table, replicas, regions)); err != nil {
		return 0, fmt.Errorf("create table %s: %w", Table, err)
	}
	var (
		writing sync.WaitGroup
		slots   = make(chan struct{}, maxInFlight)
		written atomic.Int64
		full    = units / replicas / rowUnits // rows for each second
		began   = time.Now()
	)
	next := began
	for n := 0; ; n++ {
		part := max(0.1, min(1, float64(time.Since(began))/float64(rampUp)))
		// Writes that a busy machine was too slow for are left out. Otherwise, the load would
		// exceed its rate later.
		next = later(next, time.Now().Add(-time.Second)).Add(time.Duration(float64(time.Second) / (full * part)))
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
		row := fmt.Sprintf("INSERT INTO %s VALUES ('host-%d', '%s', '%s')", Table, n%hosts, time.Now().UTC().Format("2006-01-02 15:04:05.000000"), padding)
		writing.Go(func() {
			defer func() { <-slots }()
			if write(ctx, db, row) {
				written.Add(1)
			}
		})
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// write writes a row, and repeats that until it succeeds or ctx ends. The row keeps its primary
// key, so it is stored once.
func write(ctx context.Context, db *sql.DB, row string) bool {
	for {
		if _, err := db.ExecContext(context.WithoutCancel(ctx), row); err == nil {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(retryPause):
		}
	}
}
