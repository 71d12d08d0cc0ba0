package store

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

const (
	// rowsPerExpiry is how many rows one step deletes at most, so that writes wait only briefly.
	rowsPerExpiry = maxInMemorySavepointRows
	// One step writes about 1/stepSpaceDivisor of the free disk space, within these limits.
	minStepBytes, maxStepBytes, stepSpaceDivisor = 512 << 10, 32 << 20, 4
	pageBytes                                    = 4096
	// pagesPerVacuum is how many pages one transaction returns to the file system, at most.
	pagesPerVacuum = 1024
	// A file keeps 1/sparePagesDivisor of its pages free, because new rows soon need them. On a
	// full disk, it keeps none.
	sparePagesDivisor = 10
)

// timeColumn returns the SQLite name of the time index, or "".
func (t *table) timeColumn() string {
	if i, ok := t.index[t.schema.GetTimeIndex()]; ok {
		return t.names[i]
	}
	return ""
}

// cutoff returns the time in nanoseconds before which rows have expired, if rows expire.
func (t *table) cutoff(now time.Time) (int64, bool) {
	ttl := tableschema.TTL(t.schema)
	return now.UnixNano() - int64(ttl), ttl > 0 && t.timeColumn() != ""
}

// NextExpiry returns the rows of a Write that deletes the oldest expired rows, or nil if no row has
// expired. The write is replicated like any other, so no other replica consults its clock.
func (r *Replica) NextExpiry(ctx context.Context, now time.Time) (rows *tsdbpb.RowBatch, err error) {
	err = r.withFile(func(f *sqliteFile) error {
		t := r.table.Load()
		cutoff, expires := t.cutoff(now)
		if !expires {
			return nil
		}
		limit, err := r.rowsPerStep(ctx, f)
		if err != nil {
			return err
		}
		var first, last sql.NullInt64
		var count uint32
		err = f.reader.QueryRowContext(ctx, fmt.Sprintf("SELECT min(t), max(t), count(*) FROM (SELECT %s AS t FROM %s WHERE t < ? ORDER BY t LIMIT ?)",
			t.timeColumn(), t.source()), cutoff, limit+1).Scan(&first, &last, &count)
		switch {
		case count > limit && first != last: // ends between two times, so all layouts delete the same rows
			rows = &tsdbpb.RowBatch{ExpireBefore: &last.Int64}
		case count > limit:
			rows = &tsdbpb.RowBatch{ExpireBefore: proto.Int64(last.Int64 + 1), ExpireLimit: limit}
		case count > 0: // the last step also deletes the rows that earlier steps left in other replicas
			rows = &tsdbpb.RowBatch{ExpireBefore: &cutoff}
		}
		return err
	})
	return rows, err
}

// stepBytes returns how much one transaction of an expiry may write.
func (r *Replica) stepBytes() uint64 {
	return max(minStepBytes, min(maxStepBytes, r.store.folder.DiskUsage().Free/stepSpaceDivisor))
}

// rowsPerStep returns how many rows fit into stepBytes. Each may change a page of the table and a
// page of the index, and is copied for a rollback.
func (r *Replica) rowsPerStep(ctx context.Context, f *sqliteFile) (uint32, error) {
	var used uint64
	err := f.reader.QueryRowContext(ctx, "SELECT (page_count - freelist_count) * ? FROM pragma_page_count, pragma_freelist_count", pageBytes).Scan(&used)
	s := r.State()
	rowBytes := (used - min(used, s.LogBytes)) / max(1, s.Rows)
	return uint32(max(1, min(rowsPerExpiry, r.stepBytes()/(2*pageBytes+2*rowBytes)))), err
}

// expiredRows returns the clauses FROM and WHERE for the rows of g that step deletes. condition
// restricts them further. The choice among rows of one time depends on the layout of the file.
func (t *table) expiredRows(g segment, step *tsdbpb.RowBatch, condition string) string {
	all := fmt.Sprintf("FROM %s WHERE %s < %d AND %s", g.data, t.timeColumn(), step.GetExpireBefore(), condition)
	if step.GetExpireLimit() == 0 {
		return all
	}
	order := slices.Insert(slices.DeleteFunc(t.key(g), func(name string) bool { return name == t.timeColumn() }), 0, t.timeColumn())
	return fmt.Sprintf("FROM %s WHERE (%s) IN (SELECT %[2]s %s ORDER BY %s LIMIT %d)", g.data, commaList(t.key(g)), all, commaList(order), step.GetExpireLimit())
}

// expireRows applies a record with expire_before. If undoable is set, it saves the deleted rows.
func (r *Replica) expireRows(ctx context.Context, tx *sql.Tx, s *State, record *tsdbpb.LogRecord, undoable bool) error {
	var undoSeq uint64
	if undoable {
		undoSeq = record.GetSeq()
	}
	n, err := r.deleteExpired(ctx, tx, record.GetRows(), "true", undoSeq)
	s.Rows -= min(s.Rows, n)
	return err
}

// deleteExpired applies a batch with expire_before to the rows that meet condition, and counts
// them. Unless undoSeq is 0, it saves them for a rollback of that write.
func (r *Replica) deleteExpired(ctx context.Context, tx *sql.Tx, step *tsdbpb.RowBatch, condition string, undoSeq uint64) (deleted uint64, err error) {
	t, rest := r.table.Load(), proto.CloneOf(step)
	for _, g := range t.segments() {
		expired := t.expiredRows(g, rest, condition)
		if undoSeq > 0 {
			columns := commaList(t.undoColumns(g))
			if err := execAll(ctx, tx, fmt.Sprintf("INSERT INTO %s (seq, %s) SELECT %d, %s %s", g.undo, columns, undoSeq, columns, expired)); err != nil {
				return 0, err
			}
		}
		n, err := rowsAffected(tx.ExecContext(ctx, "DELETE "+expired))
		if err != nil {
			return 0, err
		}
		if deleted += n; step.GetExpireLimit() > 0 { // the segments share the limit, so all layouts keep pace
			if rest.ExpireLimit -= uint32(n); rest.GetExpireLimit() == 0 {
				break
			}
		}
	}
	return deleted, r.deleteEmptyChunks(ctx, tx)
}

// FreeExpiredSpace deletes log records whose rows have all expired, and shrinks the file. A file
// that an earlier release created can't shrink, and reuses its free pages.
func (r *Replica) FreeExpiredSpace(ctx context.Context, now time.Time) error {
	if err := r.trimExpiredLog(ctx, now); err != nil {
		return err
	}
	if err := r.freeEmptyChunks(ctx); err != nil {
		return err
	}
	for shrunk := false; ; shrunk = true {
		var spare bool
		err := r.withFile(func(f *sqliteFile) error {
			return f.reader.QueryRowContext(ctx, "SELECT auto_vacuum > 0 AND freelist_count > iif(?, 0, page_count / ?) "+
				"FROM pragma_auto_vacuum, pragma_freelist_count, pragma_page_count", r.store.LastDiskError() != nil, sparePagesDivisor).Scan(&spare)
		})
		if err != nil || !spare && !shrunk {
			return err
		}
		if !spare {
			return r.closeFileIfIdle() // checkpoints; otherwise later writes do
		}
		err = r.updateInLittleSpace(ctx, func(tx *sql.Tx, _ *State) error {
			return execAll(ctx, tx, fmt.Sprintf("PRAGMA incremental_vacuum(%d)", min(pagesPerVacuum, r.stepBytes()/(2*pageBytes))))
		})
		if err != nil {
			return err
		}
	}
}

// trimExpiredLog deletes the oldest records, as far as they are committed, not pinned, and expired.
func (r *Replica) trimExpiredLog(ctx context.Context, now time.Time) error {
	const readBytes = 1 << 20
	for {
		state := r.State()
		records, _, err := r.ReadLog(ctx, state.LogFirst, readBytes)
		first, bytes := state.LogFirst, uint64(0)
		for _, record := range records {
			if pinned := r.FirstPinnedSeq(); first > state.Committed || pinned > 0 && first >= pinned || !r.table.Load().hasExpired(record.GetRows(), now) {
				break
			}
			first, bytes = first+1, bytes+uint64(proto.Size(record.GetRows()))
		}
		if first == state.LogFirst {
			return err
		}
		err = r.updateInLittleSpace(ctx, func(_ *sql.Tx, s *State) error {
			if s.LogFirst == state.LogFirst {
				s.LogFirst, s.LogBytes = first, s.LogBytes-min(s.LogBytes, bytes) // compactLog deletes them
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
}

// hasExpired reports whether all rows of a log record have expired.
func (t *table) hasExpired(rows *tsdbpb.RowBatch, now time.Time) bool {
	cutoff, expires := t.cutoff(now)
	for _, c := range rows.GetColumns() {
		if expires && c.GetName() == t.schema.GetTimeIndex() {
			return len(c.GetNulls()) == 0 && !slices.ContainsFunc(c.GetTimestamps(), func(at int64) bool { return at >= cutoff })
		}
	}
	return rows.GetRowCount() == 0
}
