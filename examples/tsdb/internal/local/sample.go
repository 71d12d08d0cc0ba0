package local

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// sampleTables are the tables of the sample workload, the busiest first.
var sampleTables = []struct{ name, partitions string }{
	{"requests", "HASH (host) PARTITIONS 8"},
	{"cpu", "RANGE COLUMNS (host) (PARTITION p0 VALUES LESS THAN ('host-02'), PARTITION p1 VALUES LESS THAN ('host-06'), " +
		"PARTITION p2 VALUES LESS THAN ('host-16'), PARTITION p3 VALUES LESS THAN (MAXVALUE))"},
	{"memory", "HASH (host) PARTITIONS 4"},
	{"disks", "HASH (host) PARTITIONS 2"},
	{"logins", "HASH (host) PARTITIONS 2"},
}

// CreateSampleTables creates the tables that RunSampleLoad uses.
func CreateSampleTables(ctx context.Context, db *sql.DB) error {
	for _, t := range sampleTables {
		if _, err := db.ExecContext(ctx, "CREATE TABLE "+t.name+" (host VARCHAR(64) NOT NULL, ts TIMESTAMP(6) NOT NULL, value DOUBLE, "+
			"PRIMARY KEY (host, ts)) COMMENT 'replicas=2' PARTITION BY "+t.partitions); err != nil {
			return fmt.Errorf("create table %s: %w", t.name, err)
		}
	}
	return nil
}

// RunSampleLoad reads and writes until ctx is done, so that the console has something to show. The
// load is skewed, and rises and falls around the given number of statements per second. It
// overwrites a fixed set of rows, and ignores failures.
func RunSampleLoad(ctx context.Context, db *sql.DB, perSecond float64) {
	random := rand.New(rand.NewPCG(1, 1))
	tables, hosts := rand.NewZipf(random, 1.3, 1, uint64(len(sampleTables)-1)), rand.NewZipf(random, 1.5, 1, 31)
	for began := time.Now(); ctx.Err() == nil; {
		next := time.After(time.Duration(float64(time.Second) / perSecond / (1 + 0.7*math.Sin(time.Since(began).Minutes()))))
		table, host := sampleTables[tables.Uint64()].name, fmt.Sprintf("host-%02d", hosts.Uint64())
		statement := fmt.Sprintf("INSERT INTO %s VALUES ('%s', '2026-01-01 00:00:%02d', %f)", table, host, random.IntN(60), random.Float64())
		if random.IntN(3) == 0 {
			statement = fmt.Sprintf("SELECT AVG(value) FROM %s WHERE host = '%s'", table, host)
		}
		_, _ = db.ExecContext(ctx, statement)
		<-next
	}
}
