package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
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
	if r.table.hasPrimaryKey() {
		err = r.undoUpsert(ctx, tx, seq, rows)
	} else {
		_, err = tx.ExecContext(ctx, "DELETE FROM data WHERE rowid IN (SELECT rowid FROM data ORDER BY rowid DESC LIMIT ?)", int64(rows.GetRowCount()))
	}
	if err != nil {
		return err
	}
	s.StoredSeq--
	s.LogBytes -= min(s.LogBytes, uint64(len(data)))
	s.Rows -= min(s.Rows, uint64(rows.GetRowCount()))
	return nil
}

func (r *Replica) undoUpsert(ctx context.Context, tx *sql.Tx, seq int64, rows *tsdbpb.RowBatch) error {
	err := r.table.forEachKeyChunk(rows, func(values string, keys []any) error {
		_, err := tx.ExecContext(ctx, "DELETE FROM data WHERE ("+r.table.keyColumnList("")+") IN (VALUES "+values+")", keys...)
		return err
	})
	if err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "INSERT INTO data SELECT "+r.table.columnList("")+" FROM undo WHERE seq = ?", seq); err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, "DELETE FROM undo WHERE seq = ?", seq)
	return err
}

// saveUndoRows copies the rows that write seq will overwrite into the undo table, so that the write
// can be rolled back.
func (r *Replica) saveUndoRows(ctx context.Context, tx *sql.Tx, seq uint64, rows *tsdbpb.RowBatch) error {
	return r.table.forEachKeyChunk(rows, func(values string, keys []any) error {
		var on []string
		for i, name := range r.table.keyColumnNames() {
			on = append(on, fmt.Sprintf("d.%s = v.column%d", name, i+1))
		}
		_, err := tx.ExecContext(ctx, "INSERT OR IGNORE INTO undo SELECT ?, "+r.table.columnList("d.")+
			" FROM (VALUES "+values+") AS v CROSS JOIN data AS d ON "+strings.Join(on, " AND "),
			append([]any{int64(seq)}, keys...)...)
		return err
	})
}

// hasPrimaryKey reports whether the table has a primary key, in which case writes are upserts.
func (t *table) hasPrimaryKey() bool { return len(t.schema.GetPrimaryKey()) > 0 }

// keyColumnNames returns the SQL names of the primary key columns.
func (t *table) keyColumnNames() []string {
	var key []string
	for _, name := range t.schema.GetPrimaryKey() {
		key = append(key, sqliteColumnName(t.index[name]))
	}
	return key
}

func (t *table) keyColumnList(prefix string) string {
	return prefix + strings.Join(t.keyColumnNames(), ", "+prefix)
}

// columnList returns a comma-separated list of all SQLite column names, each preceded by prefix.
func (t *table) columnList(prefix string) string {
	var names []string
	for i := range t.schema.GetColumns() {
		names = append(names, prefix+sqliteColumnName(i))
	}
	return strings.Join(names, ", ")
}

// createUndoTableSQL returns the statement that creates the undo table, which holds the rows
// overwritten by uncommitted writes.
func (t *table) createUndoTableSQL() string {
	columns := []string{"seq INTEGER NOT NULL"}
	for i, c := range t.schema.GetColumns() {
		columns = append(columns, sqliteColumnName(i)+" "+sqlTypes[c.GetType()])
	}
	return "CREATE TABLE undo (" + strings.Join(columns, ", ") + ", PRIMARY KEY (seq, " + t.keyColumnList("") + ")) STRICT, WITHOUT ROWID"
}

// forEachKeyChunk calls fn with the primary keys of the rows, in chunks. values is an SQL list of
// placeholders for VALUES, and keys are its arguments.
func (t *table) forEachKeyChunk(rows *tsdbpb.RowBatch, fn func(values string, keys []any) error) error {
	all := t.columnsInSchemaOrder(rows)
	var columns []*tsdbpb.ColumnValues
	for _, name := range t.schema.GetPrimaryKey() {
		columns = append(columns, all[t.index[name]])
	}
	one := "(" + strings.TrimSuffix(strings.Repeat("?,", len(columns)), ",") + ")"
	total := int(rows.GetRowCount())
	chunk := max(1, valuesPerInsert/len(columns))
	for from := 0; from < total; from += chunk {
		to := min(from+chunk, total)
		keys := make([]any, 0, (to-from)*len(columns))
		for row := from; row < to; row++ {
			for _, c := range columns {
				keys = append(keys, toSQL(batch.Value(c, row)))
			}
		}
		if err := fn(strings.TrimSuffix(strings.Repeat(one+",", to-from), ","), keys); err != nil {
			return err
		}
	}
	return nil
}
