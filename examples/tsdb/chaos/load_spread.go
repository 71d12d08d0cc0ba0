package main

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// The table "spread" has a range rule and no primary key. Each statement writes or reads all slots,
// so a split divides requests, and a merge joins regions that a query reads.
const (
	createSpreadTableSQL = `CREATE TABLE spread (slot BIGINT NOT NULL, writer BIGINT NOT NULL, seq BIGINT NOT NULL) COMMENT 'replicas=3'
  PARTITION BY RANGE COLUMNS (slot) (PARTITION a VALUES LESS THAN (3), PARTITION b VALUES LESS THAN (MAXVALUE))`
	numSlots         = 6
	numSpreadWriters = 4
)

// truncatedHistory is an appendHistory of a table that may be truncated.
type truncatedHistory struct {
	*appendHistory

	truncation sync.Mutex
	running    bool
	// Rows up to the number optional may have been deleted. Acknowledged rows up to the number
	// deleted must have been.
	optional, deleted int
}

// beginTruncation records that rows may vanish until end is called. done says whether the
// truncation is known to have succeeded.
func (h *truncatedHistory) beginTruncation() (end func(done bool)) {
	acknowledged := slices.Max(append(h.expectRecentRows(rowsPerCheck).required, 0))
	h.truncation.Lock()
	defer h.truncation.Unlock()
	h.running = true
	return func(done bool) {
		h.truncation.Lock()
		defer h.truncation.Unlock()
		h.optional, _ = h.counts()
		if h.running = false; done {
			h.deleted = max(h.deleted, acknowledged)
		}
	}
}

// beginRead returns the first row number for a read of the last rows, and the check of its result.
func (h *truncatedHistory) beginRead(last int) (from int, check func(found []int) error) {
	h.truncation.Lock()
	defer h.truncation.Unlock()
	e, deleted := h.expectRecentRows(last), h.deleted
	return e.from, func(found []int) error {
		for _, n := range found {
			if _, acknowledged := slices.BinarySearch(e.required, n); acknowledged && n <= deleted {
				return fmt.Errorf("row %d of writer %d has survived a truncation", n, h.writer)
			}
		}
		h.truncation.Lock()
		defer h.truncation.Unlock()
		e.required = slices.DeleteFunc(e.required, func(n int) bool { return h.running || n <= h.optional })
		return e.check(found)
	}
}

// writeSpreadTable runs writer w on the table "spread" until ctx is done.
func (l *workload) writeSpreadTable(ctx context.Context, w int) {
	l.runWriter(ctx, w, func(_ *rand.Rand, frontend int) error {
		first, rows := l.spreadHistories[w].recordSent(numSlots), make([]string, numSlots)
		for slot := range rows {
			rows[slot] = fmt.Sprintf("(%d, %d, %d)", slot, w, first+slot)
		}
		err := l.exec(frontend, "INSERT INTO spread VALUES "+strings.Join(rows, ", "))
		if err == nil {
			l.spreadHistories[w].acknowledge(first, numSlots)
		}
		return err
	})
}

// readSpreadTable verifies rows of the table "spread" through one frontend until ctx is done.
func (l *workload) readSpreadTable(ctx context.Context, frontend int) {
	random := rand.New(rand.NewPCG(uint64(frontend), 3))
	for loadgen.Sleep(ctx, jitter(random, 2*readPause)) {
		last := rowsPerCheck
		if random.IntN(10) == 0 {
			last = 0 // the final check can't see rows that a truncation has deleted
		}
		l.reads.Add(1)
		if err := l.checkSpreadTable(frontend, random.IntN(numSpreadWriters), last, random.IntN(2) == 0); err != nil {
			l.failedReads.Add(1)
			l.recordFailure(fmt.Sprintf("read through frontend %d: %v", frontend, err))
		}
	}
}

// checkSpreadTable reads the last rows of writer w, or has the datanodes count them. It reports
// wrong rows, and returns the error of the query.
func (l *workload) checkSpreadTable(frontend, w, last int, count bool) error {
	statement := "SELECT seq, 1 FROM spread WHERE writer = %d AND seq >= %d"
	if count {
		statement = "SELECT seq, COUNT(*) FROM spread WHERE writer = %d AND seq >= %d GROUP BY seq"
	}
	from, check := l.spreadHistories[w].beginRead(last)
	var found []int
	err := l.query(frontend, fmt.Sprintf(statement, w, from), func(rows *sql.Rows) error {
		var seq, times int
		err := rows.Scan(&seq, &times)
		found = append(found, slices.Repeat([]int{seq}, times)...)
		return err
	})
	if err != nil {
		return err
	}
	if wrong := check(found); wrong != nil {
		l.onViolation(fmt.Errorf("a read of spread through frontend %d: %w", frontend, wrong))
	}
	return nil
}
