package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// truncateLog rolls back all writes after the given sequence number, newest first. It returns
// ErrDiverged if one of them is committed or missing from the log. The replica must then be rebuilt
// from a full copy.
func (r *Replica) truncateLog(ctx context.Context, tx *sql.Tx, s *State, to uint64) error {
	if to < s.Committed {
		return fmt.Errorf("%w: write %d is committed here, and the region leader doesn't have it", ErrDiverged, to+1)
	}
	r.ages.truncate(to)
	for s.StoredSeq > to {
		if err := r.undoLastWrite(ctx, tx, s); err != nil {
			return err
		}
	}
	seq := int64(to)
	for _, table := range []string{"log", "writes"} {
		if _, err := tx.ExecContext(ctx, "DELETE FROM "+table+" WHERE seq > ?", seq); err != nil {
			return err
		}
	}
	if _, err := tx.ExecContext(ctx, "DELETE FROM epochs WHERE first_seq > ?", seq); err != nil {
		return err
	}
	epoch, err := epochAt(ctx, tx, to)
	s.LogEpoch = epoch
	s.LogFirst = min(s.LogFirst, to+1)
	return err
}

// undoLastWrite rolls back the last stored write, restoring any rows that it overwrote.
func (r *Replica) undoLastWrite(ctx context.Context, tx *sql.Tx, s *State) error {
	seq := int64(s.StoredSeq)
	var data []byte
	err := tx.QueryRowContext(ctx, "SELECT rows FROM log WHERE seq = ?", seq).Scan(&data)
	if errors.Is(err, sql.ErrNoRows) {
		return fmt.Errorf("%w: write %d is not kept, so it can't be taken back", ErrDiverged, seq)
	}
	if err != nil {
		return err
	}
	rows := &tsdbpb.RowBatch{}
	if err := proto.Unmarshal(data, rows); err != nil {
		return fmt.Errorf("%w: record %d: %w", ErrDamaged, seq, err)
	}
	t := r.table.Load()
	if err := r.deleteWrittenRows(ctx, tx, rows); err != nil {
		return err
	}
	restored, err := t.restoreUndoRows(ctx, tx, seq)
	if rows.ExpireBefore != nil {
		s.Rows += restored
	}
	s.StoredSeq--
	s.LogBytes -= min(s.LogBytes, uint64(len(data)))
	s.Rows -= min(s.Rows, uint64(rows.GetRowCount()))
	return err
}

// deleteWrittenRows deletes the rows of the last stored write.
func (r *Replica) deleteWrittenRows(ctx context.Context, tx *sql.Tx, rows *tsdbpb.RowBatch) error {
	if !r.table.Load().hasPrimaryKey() {
		_, err := tx.ExecContext(ctx, "DELETE FROM data WHERE rowid IN (SELECT rowid FROM data ORDER BY rowid DESC LIMIT ?)", int64(rows.GetRowCount()))
		return err
	}
	return r.eachSegment(ctx, tx, rows, func(p segmentRows) error {
		_, err := p.remove(ctx, tx)
		return err
	})
}

// remove deletes the stored rows with the keys of p, and counts them.
func (p segmentRows) remove(ctx context.Context, tx *sql.Tx) (int, error) {
	if p.table.chunked { // packRows has created chunks for the rows that are not stored
		if _, err := p.exec(ctx, tx, "INSERT OR IGNORE INTO emptied_chunks", []string{chunkColumn}, ""); err != nil {
			return 0, err
		}
	}
	key := p.table.key(p.segment)
	return p.exec(ctx, tx, "DELETE FROM "+p.data+" WHERE ("+commaList(key)+") IN (SELECT * FROM (", key, "))")
}

// restoreUndoRows brings back the rows that write seq overwrote or deleted, and counts them.
func (t *table) restoreUndoRows(ctx context.Context, tx *sql.Tx, seq int64) (restored uint64, err error) {
	if !t.hasUndo() {
		return 0, nil
	}
	for _, g := range t.segments() {
		statement := fmt.Sprintf("INSERT INTO %s (%s) SELECT %[2]s FROM %s WHERE seq = ?", g.data, commaList(t.undoColumns(g)), g.undo)
		n, err := rowsAffected(tx.ExecContext(ctx, statement, seq))
		if err != nil {
			return 0, err
		}
		restored += n
	}
	return restored, t.deleteUndoRows(ctx, tx, seq, seq)
}

// deleteUndoRows deletes the undo rows of the writes from first to last.
func (t *table) deleteUndoRows(ctx context.Context, tx *sql.Tx, first, last int64) error {
	for _, g := range t.segments() {
		if _, err := tx.ExecContext(ctx, "DELETE FROM "+g.undo+" WHERE seq BETWEEN ? AND ?", first, last); err != nil {
			return err
		}
	}
	return nil
}

// saveUndoRows copies the rows that p will overwrite into the undo table, so that write seq can be
// rolled back.
func (p segmentRows) saveUndoRows(ctx context.Context, tx *sql.Tx, seq uint64) error {
	key, columns := p.table.key(p.segment), commaList(p.table.undoColumns(p.segment))
	var on []string
	for i, name := range key {
		on = append(on, fmt.Sprintf("d.%s = v.column%d", name, i+1))
	}
	_, err := p.exec(ctx, tx, fmt.Sprintf("INSERT OR IGNORE INTO %s (seq, %s) SELECT %d, %s FROM (", p.undo, columns, seq, columns),
		key, fmt.Sprintf(") AS v CROSS JOIN %s AS d ON %s", p.data, strings.Join(on, " AND ")))
	return err
}
