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
	// writers is the number of writing clients per table. It must be large enough to reach every
	// region, because the recovery check waits for a write to each.
	writers = 24
	readers = 4
	// writePause and readPause are the average pauses of a client between two statements.
	writePause = 300 * time.Millisecond
	readPause  = 100 * time.Millisecond
	// statementTimeout limits each SQL statement.
	statementTimeout = 60 * time.Second
	// lastRows is the number of a writer's newest rows that each read verifies.
	lastRows = 200
)

const createEvents = `CREATE TABLE events (writer BIGINT NOT NULL, seq BIGINT NOT NULL, note VARCHAR(64))
  COMMENT 'replicas=3' PARTITION BY KEY (writer) PARTITIONS 8`

const createLatest = `CREATE TABLE latest (writer BIGINT NOT NULL, k BIGINT NOT NULL, v BIGINT, PRIMARY KEY (writer, k))
  COMMENT 'replicas=2' PARTITION BY KEY (writer) PARTITIONS 4`

// allRegions is the number of regions of both tables.
const allRegions = 8 + 4

// replicaCount returns the number of replicas of a table's regions.
func replicaCount(table string) int {
	if table == "latest" {
		return 2
	}
	return 3
}

// load runs the SQL writers and readers, and records their histories.
type load struct {
	frontends []*sql.DB
	streams   []*appendHistory
	latest    []*overwriteHistory
	// writePause is the average pause of a writer between two statements.
	writePause time.Duration
	// violated is called for each violation that a reader detects.
	violated func(error)

	writes, failedWrites, reads, failedReads atomic.Int64
	// killed counts frontend kills, each of which fails the statements in progress.
	killed      atomic.Int64
	slowest     atomic.Int64
	lastFailure atomic.Pointer[string]
}

func newLoad(frontends []*sql.DB, violated func(error)) *load {
	l := &load{frontends: frontends, violated: violated, writePause: writePause}
	for w := range writers {
		l.streams = append(l.streams, &appendHistory{writer: w})
		l.latest = append(l.latest, newOverwriteHistory(w))
	}
	return l
}

// writeEvents runs writer w on the append-only table "events" until ctx is done. It lets the last
// statement finish.
func (l *load) writeEvents(ctx context.Context, w int) {
	l.write(ctx, w, func(random *rand.Rand, frontend int) error {
		n := 1 + random.IntN(4)
		first := l.streams[w].send(n)
		err := l.exec(frontend, insertEvents(w, first, n))
		if err == nil {
			l.streams[w].acknowledge(first, n)
		}
		return err
	})
}

// writeLatest runs writer w on the keyed table "latest" until ctx is done. It lets the last
// statement finish.
func (l *load) writeLatest(ctx context.Context, w int) {
	l.write(ctx, w, func(_ *rand.Rand, frontend int) error {
		key, value := l.latest[w].send()
		err := l.exec(frontend, fmt.Sprintf("INSERT INTO latest VALUES (%d, %d, %d)", w, key, value))
		l.latest[w].recordOutcome(key, value, err == nil)
		return err
	})
}

// write calls writeOne with a frontend index until ctx is done. After an error, it switches to the
// next frontend.
func (l *load) write(ctx context.Context, w int, one func(random *rand.Rand, frontend int) error) {
	random := rand.New(rand.NewPCG(uint64(w), 1))
	at := w % len(l.frontends)
	for loadgen.Sleep(ctx, jitter(random, l.writePause)) {
		if err := one(random, at); err != nil {
			at = (at + 1) % len(l.frontends)
		}
	}
}

func insertEvents(w, first, n int) string {
	rows := make([]string, n)
	for i := range rows {
		rows[i] = fmt.Sprintf("(%d, %d, 'row %d of writer %d')", w, first+i, first+i, w)
	}
	return "INSERT INTO events VALUES " + strings.Join(rows, ", ")
}

func (l *load) exec(frontend int, statement string) error {
	ctx, cancel := context.WithTimeout(context.Background(), statementTimeout)
	defer cancel()
	began := time.Now()
	_, err := l.frontends[frontend].ExecContext(ctx, statement)
	l.writes.Add(1)
	if took := int64(time.Since(began)); err == nil && took > l.slowest.Load() {
		l.slowest.Store(took)
	}
	if err != nil {
		l.failedWrites.Add(1)
		l.recordFailure(fmt.Sprintf("write through frontend %d after %s: %v", frontend, time.Since(began).Round(time.Millisecond), err))
	}
	return err
}

func (l *load) recordFailure(failure string) { l.lastFailure.Store(&failure) }

// read repeatedly reads and verifies a random writer's rows until ctx is done.
func (l *load) read(ctx context.Context, r int) {
	random := rand.New(rand.NewPCG(uint64(r), 2))
	for loadgen.Sleep(ctx, jitter(random, readPause)) {
		w, frontend := random.IntN(writers), random.IntN(len(l.frontends))
		var wrong, err error
		if random.IntN(2) > 0 {
			expect := l.streams[w].expect(lastRows)
			var found []int
			if found, err = l.events(frontend, w, expect.from); err == nil {
				wrong = expect.check(found)
			}
		} else {
			minValues := l.latest[w].expect()
			var found map[int]int
			if found, err = l.values(frontend, w); err == nil {
				wrong = l.latest[w].check(minValues, found)
			}
		}
		l.reads.Add(1)
		if err != nil {
			l.failedReads.Add(1)
			l.recordFailure(fmt.Sprintf("read through frontend %d: %v", frontend, err))
		}
		if wrong != nil {
			l.violated(fmt.Errorf("a read through frontend %d: %w", frontend, wrong))
		}
	}
}

// events returns writer w's row numbers in the table "events", starting at from.
func (l *load) events(frontend, w, from int) (found []int, err error) {
	err = l.query(frontend, fmt.Sprintf("SELECT seq FROM events WHERE writer = %d AND seq >= %d", w, from), func(rows *sql.Rows) error {
		var seq int
		err := rows.Scan(&seq)
		found = append(found, seq)
		return err
	})
	return found, err
}

// values returns writer w's key-value pairs in the table "latest".
func (l *load) values(frontend, w int) (found map[int]int, err error) {
	found = map[int]int{}
	err = l.query(frontend, fmt.Sprintf("SELECT k, v FROM latest WHERE writer = %d", w), func(rows *sql.Rows) error {
		var k, v int
		err := rows.Scan(&k, &v)
		found[k] = v
		return err
	})
	return found, err
}

func (l *load) query(frontend int, statement string, row func(*sql.Rows) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), statementTimeout)
	defer cancel()
	rows, err := l.frontends[frontend].QueryContext(ctx, statement)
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

// rows returns how many rows were sent and how many were acknowledged.
func (l *load) rows() (all, known int) {
	for _, s := range l.streams {
		a, k := s.counts()
		all, known = all+a, known+k
	}
	return all, known
}

// jitter returns a random duration between d/2 and 3d/2.
func jitter(random *rand.Rand, d time.Duration) time.Duration {
	return d/2 + time.Duration(random.Int64N(int64(d)))
}
