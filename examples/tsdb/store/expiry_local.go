package store

import (
	"context"
	"fmt"
	"time"

	"database/sql"
)

// ExpireLocally makes one step of NextExpiry without a log record, and reports whether it has
// deleted a row. It is for a replica on a full disk, which can neither lead nor follow.
func (r *Replica) ExpireLocally(ctx context.Context, now time.Time) (deleted bool, err error) {
	step, err := r.NextExpiry(ctx, now)
	if step == nil {
		return false, err
	}
	err = r.updateInLittleSpace(ctx, func(tx *sql.Tx, s *State) error {
		t, condition := r.table.Load(), "true"
		if !t.hasPrimaryKey() { // a rollback finds its rows by counting from the end
			n, err := countUncommittedRows(ctx, tx, s)
			if err != nil {
				return err
			}
			condition = fmt.Sprintf("rowid NOT IN (SELECT rowid FROM data ORDER BY rowid DESC LIMIT %d)", n)
		}
		cutoff, expires := t.cutoff(now)
		if step.ExpireBefore = new(min(cutoff, step.GetExpireBefore())); !expires {
			return nil
		}
		n, err := r.deleteExpired(ctx, tx, step, condition, 0)
		s.Rows, deleted = s.Rows-min(s.Rows, n), n > 0
		return err
	})
	return deleted && err == nil, err
}

func countUncommittedRows(ctx context.Context, tx *sql.Tx, s *State) (n uint64, err error) {
	rows, err := tx.QueryContext(ctx, "SELECT seq, epoch, write_id, rows FROM log WHERE seq > ?", int64(s.Committed))
	if err != nil {
		return 0, err
	}
	defer func() { _ = rows.Close() }() // rows.Err reports any error
	for rows.Next() {
		record, _, err := scanRecord(rows)
		if err != nil {
			return 0, err
		}
		n += uint64(record.GetRows().GetRowCount())
	}
	return n, rows.Err()
}

// updateInLittleSpace is update. On a nearly full disk, it first empties the write-ahead log, which
// would grow by megabytes before SQLite does that.
func (r *Replica) updateInLittleSpace(ctx context.Context, fn func(*sql.Tx, *State) error) error {
	if r.stepBytes() < maxStepBytes && r.writeLock.Acquire(ctx, 1) == nil {
		_ = r.withFile(func(f *sqliteFile) error { return f.tryCheckpoint(ctx) }) // the update may still fit
		r.writeLock.Release(1)
	}
	return r.update(ctx, 0, fn)
}
