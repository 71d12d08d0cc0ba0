package store

import (
	"context"
	"database/sql"
	"time"
)

const (
	// writeIDRetention is how long a write id is remembered. Clients stop retrying long before
	// that.
	writeIDRetention = 5 * time.Minute
	// At least the last minWriteIDs ids are remembered, however old they are. At most
	// maxWriteIDs ids are remembered, however new they are. An id takes about 60 bytes in the
	// replica's file.
	minWriteIDs = 1_000
	maxWriteIDs = 500_000
	// markEvery is the minimum time between two marks.
	markEvery = 15 * time.Second
)

// writeAges estimates the age of a replica's writes from periodic marks. Writes from before the
// file was opened count as written when it was opened.
type writeAges struct{ marks []ageMark }

// ageMark records that all writes up to log position seq were stored at a time or before it.
type ageMark struct {
	at  time.Time
	seq uint64
}

// mark records that writes up to stored exist now.
func (a *writeAges) mark(now time.Time, stored uint64) {
	if n := len(a.marks); n == 0 || now.Sub(a.marks[n-1].at) >= markEvery {
		a.marks = append(a.marks, ageMark{now, stored})
	}
}

// truncate records that the writes after a log position are undone. New writes at these positions
// are younger.
func (a *writeAges) truncate(to uint64) {
	for i := range a.marks {
		a.marks[i].seq = min(a.marks[i].seq, to)
	}
}

// lastExpired returns the last log position whose write id may be forgotten.
func (a *writeAges) lastExpired(now time.Time, stored uint64) uint64 {
	isOld := func(m ageMark) bool { return now.Sub(m.at) >= writeIDRetention }
	for len(a.marks) > 1 && isOld(a.marks[1]) {
		a.marks = a.marks[1:]
	}
	old := uint64(0)
	if len(a.marks) > 0 && isOld(a.marks[0]) {
		old = a.marks[0].seq
	}
	old = max(old, stored-min(stored, maxWriteIDs))
	return min(old, stored-min(stored, minWriteIDs))
}

// forgetIDs deletes old write ids. added is the number of new writes. Each call deletes at most
// about twice as many ids, so that no write waits for a large deletion.
func (r *Replica) forgetIDs(ctx context.Context, tx *sql.Tx, stored, added uint64) error {
	now := time.Now()
	r.ages.mark(now, stored)
	old := r.ages.lastExpired(now, stored)
	if old == 0 {
		return nil
	}
	var first sql.NullInt64
	if err := tx.QueryRowContext(ctx, "SELECT min(seq) FROM writes").Scan(&first); err != nil || !first.Valid {
		return err
	}
	upTo := min(old, uint64(first.Int64)+2*added+100)
	_, err := tx.ExecContext(ctx, "DELETE FROM writes WHERE seq <= ?", int64(upTo))
	return err
}
