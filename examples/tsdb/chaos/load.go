package main

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

const (
	// numWriters is the number of writing clients per table. It must be large enough to reach every
	// region, because the recovery check waits for a write to each.
	numWriters = 24
	numReaders = 4
	// writePause and readPause are the average pauses of a client between two statements.
	writePause = 300 * time.Millisecond
	readPause  = 100 * time.Millisecond
	// statementTimeout limits each SQL statement.
	statementTimeout = 60 * time.Second
	// rowsPerCheck is the number of a writer's newest rows that each read verifies.
	rowsPerCheck = 200
)

const createEventsTableSQL = `CREATE TABLE events (writer BIGINT NOT NULL, seq BIGINT NOT NULL, note VARCHAR(64))
  COMMENT 'replicas=3' PARTITION BY KEY (writer) PARTITIONS 8`

// Once "latest" has been altered, its new replicas are chunked, because the time is in its key.
const createLatestTableSQL = `CREATE TABLE latest (writer BIGINT NOT NULL, k BIGINT NOT NULL, ts DATETIME NOT NULL, v BIGINT,
  PRIMARY KEY (writer, k, ts)) COMMENT 'replicas=2' PARTITION BY KEY (writer) PARTITIONS 4`

// totalRegions is the number of regions with which the tables are created.
const totalRegions = 8 + 4 + 2

var (
	workloadTables = []string{"events", "latest", "spread"}
	hashTables     = workloadTables[:2]
)

// replicaCount returns the number of replicas of a table's regions.
func replicaCount(table string) int {
	if table == "latest" {
		return 2
	}
	return 3
}

// workload runs the SQL writers and readers, and records their histories.
type workload struct {
	frontends          []*sql.DB
	appendHistories    []*appendHistory
	overwriteHistories []*overwriteHistory
	spreadHistories    []*truncatedHistory
	// writePause is the average pause of a writer between two statements.
	writePause time.Duration
	// onViolation is called for each violation that a reader detects.
	onViolation func(error)

	writes, failedWrites, reads, failedReads atomic.Int64
	// frontendKills counts frontend kills, each of which fails the statements in progress.
	frontendKills atomic.Int64
	slowestWrite  atomic.Int64
	lastFailure   atomic.Pointer[string]
}

func newWorkload(frontends []*sql.DB, onViolation func(error)) *workload {
	l := &workload{frontends: frontends, onViolation: onViolation, writePause: writePause}
	for w := range numWriters {
		l.appendHistories = append(l.appendHistories, &appendHistory{writer: w})
		l.overwriteHistories = append(l.overwriteHistories, newOverwriteHistory(w))
	}
	for w := range numSpreadWriters {
		l.spreadHistories = append(l.spreadHistories, &truncatedHistory{appendHistory: &appendHistory{writer: w}})
	}
	return l
}

// writeEventsTable runs writer w on the append-only table "events" until ctx is done. It lets the
// last statement finish.
func (l *workload) writeEventsTable(ctx context.Context, w int) {
	l.runWriter(ctx, w, func(random *rand.Rand, frontend int) error {
		n := 1 + random.IntN(4)
		first := l.appendHistories[w].recordSent(n)
		err := l.exec(frontend, insertEventsSQL(w, first, n))
		if err == nil {
			l.appendHistories[w].acknowledge(first, n)
		}
		return err
	})
}

// writeLatestTable runs writer w on the keyed table "latest" until ctx is done. It lets the last
// statement finish.
func (l *workload) writeLatestTable(ctx context.Context, w int) {
	l.runWriter(ctx, w, func(_ *rand.Rand, frontend int) error {
		key, value := l.overwriteHistories[w].nextWrite()
		err := l.exec(frontend, fmt.Sprintf("INSERT INTO latest (writer, k, ts, v) VALUES (%d, %d, '2026-01-01 00:00:00', %d)", w, key, value))
		l.overwriteHistories[w].recordOutcome(key, value, err == nil)
		return err
	})
}

// runWriter calls writeOne with a frontend index until ctx is done. After an error, it switches to
// the next frontend.
func (l *workload) runWriter(ctx context.Context, w int, writeOne func(random *rand.Rand, frontend int) error) {
	random := rand.New(rand.NewPCG(uint64(w), 1))
	at := w % len(l.frontends)
	for loadgen.Sleep(ctx, jitter(random, l.writePause)) {
		if err := writeOne(random, at); err != nil {
			at = (at + 1) % len(l.frontends)
		}
	}
}

func insertEventsSQL(w, first, n int) string {
	rows := make([]string, n)
	for i := range rows {
		note := "NULL" // makes the column sparse, which earlier releases don't know
		if i == 0 {
			note = fmt.Sprintf("'row %d of writer %d'", first, w)
		}
		rows[i] = fmt.Sprintf("(%d, %d, %s)", w, first+i, note)
	}
	return "INSERT INTO events VALUES " + strings.Join(rows, ", ")
}

func (l *workload) exec(frontend int, statement string) error {
	ctx, cancel := context.WithTimeout(context.Background(), statementTimeout)
	defer cancel()
	began := time.Now()
	_, err := l.frontends[frontend].ExecContext(ctx, statement)
	l.writes.Add(1)
	if took := int64(time.Since(began)); err == nil && took > l.slowestWrite.Load() {
		l.slowestWrite.Store(took)
	}
	if err != nil {
		l.failedWrites.Add(1)
		l.recordFailure(fmt.Sprintf("write through frontend %d after %s: %v", frontend, time.Since(began).Round(time.Millisecond), err))
	}
	return err
}

func (l *workload) recordFailure(failure string) { l.lastFailure.Store(&failure) }

// runReader repeatedly reads and verifies a random writer's rows until ctx is done.
func (l *workload) runReader(ctx context.Context, r int) {
	random := rand.New(rand.NewPCG(uint64(r), 2))
	for loadgen.Sleep(ctx, jitter(random, readPause)) {
		w, frontend := random.IntN(numWriters), random.IntN(len(l.frontends))
		var wrong, err error
		if random.IntN(2) > 0 {
			expect := l.appendHistories[w].expectRecentRows(rowsPerCheck)
			var found []int
			if found, err = l.queryEventsTable(frontend, w, expect.from); err == nil {
				wrong = expect.check(found)
			}
		} else {
			minValues := l.overwriteHistories[w].minValues()
			var found map[int]int
			if found, err = l.queryLatestTable(frontend, w); err == nil {
				wrong = l.overwriteHistories[w].check(minValues, found)
			}
		}
		l.reads.Add(1)
		if err != nil {
			l.failedReads.Add(1)
			l.recordFailure(fmt.Sprintf("read through frontend %d: %v", frontend, err))
		}
		if wrong != nil {
			l.onViolation(fmt.Errorf("a read through frontend %d: %w", frontend, wrong))
		}
	}
}

// queryEventsTable reads writer w's row numbers from the table "events", starting at the given row
// number.
func (l *workload) queryEventsTable(frontend, w, from int) (found []int, err error) {
	err = l.query(frontend, fmt.Sprintf("SELECT seq FROM events WHERE writer = %d AND seq >= %d", w, from), func(rows *sql.Rows) error {
		var seq int
		err := rows.Scan(&seq)
		found = append(found, seq)
		return err
	})
	return found, err
}

// queryLatestTable returns writer w's key-value pairs in the table "latest".
func (l *workload) queryLatestTable(frontend, w int) (found map[int]int, err error) {
	found = map[int]int{}
	err = l.query(frontend, fmt.Sprintf("SELECT k, v FROM latest WHERE writer = %d", w), func(rows *sql.Rows) error {
		var k, v int
		err := rows.Scan(&k, &v)
		found[k] = v
		return err
	})
	return found, err
}

func (l *workload) query(frontend int, statement string, row func(*sql.Rows) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), statementTimeout)
	defer cancel()
	return queryRows(ctx, l.frontends[frontend], statement, row)
}

func queryRows(ctx context.Context, db *sql.DB, statement string, row func(*sql.Rows) error) error {
	rows, err := db.QueryContext(ctx, statement)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		if err := row(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

// rowCounts returns how many rows were sent and how many were acknowledged.
func (l *workload) rowCounts() (all, known int) {
	for _, s := range l.appendHistories {
		a, k := s.counts()
		all, known = all+a, known+k
	}
	return all, known
}

// jitter returns a random duration between d/2 and 3d/2.
func jitter(random *rand.Rand, d time.Duration) time.Duration {
	return d/2 + time.Duration(random.Int64N(int64(d)))
}
