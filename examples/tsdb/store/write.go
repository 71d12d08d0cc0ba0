package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// valuesPerInsert limits the bound parameters per INSERT. SQLite's own limit is 32,766.
const valuesPerInsert = 1_000

// Write is a batch of rows with an ID that deduplicates retries. Rows must have passed batch.Check.
type Write struct {
	ID   []byte
	Rows *tsdbpb.RowBatch
}

// AppendResult is the result of Append.
type AppendResult struct {
	// Seqs holds the sequence number of each input write. A duplicate of a write stored earlier has
	// its original number, which is at most Previous.Seq.
	Seqs []uint64
	// Previous is the position before the new writes.
	Previous Position
	// Records lists the newly stored writes in order, without duplicates.
	Records []*tsdbpb.LogRecord
}

// Append atomically stores writes on the region leader, and assigns each new write the next
// sequence number. If keepInLog is set, the writes are retained for replication and can be rolled
// back until committed. committed is the last committed sequence number.
//
// Append returns ErrStaleEpoch unless the replica leads in the given epoch.
func (r *Replica) Append(ctx context.Context, epoch uint64, writes []Write, keepInLog bool, committed uint64) (*AppendResult, error) {
	var out *AppendResult
	work := r.store.processor.Begin()
	defer work.End(ctx)
	largest := 0
	for _, w := range writes {
		largest = max(largest, int(w.Rows.GetRowCount()))
	}
	err := r.update(ctx, largest, func(tx *sql.Tx, s *State) error {
		if !s.Leads() || s.LeaderEpoch != epoch {
			return fmt.Errorf("%w: the replica doesn't lead in epoch %d any more, it is at epoch %d", ErrStaleEpoch, epoch, s.LeaderEpoch)
		}
		s.Committed = max(s.Committed, min(committed, s.StoredSeq))
		out = &AppendResult{Previous: s.LastPosition()}
		for _, w := range writes {
			seq, err := r.appendWrite(ctx, tx, s, w, keepInLog)
			if err != nil {
				return err
			}
			if seq > out.Previous.Seq+uint64(len(out.Records)) {
				out.Records = append(out.Records, &tsdbpb.LogRecord{Seq: seq, Epoch: epoch, WriteId: w.ID, Rows: w.Rows})
			}
			out.Seqs = append(out.Seqs, seq)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("write to region %s: %w", r.region, err)
	}
	r.recordWriteLoad(out.Records)
	return out, nil
}

// recordWriteLoad adds records to the replica's write load statistics.
func (r *Replica) recordWriteLoad(records []*tsdbpb.LogRecord) {
	for _, record := range records {
		r.units.Wrote(proto.Size(record.GetRows()))
	}
}

func (r *Replica) appendWrite(ctx context.Context, tx *sql.Tx, s *State, w Write, keepInLog bool) (uint64, error) {
	var stored int64
	err := tx.QueryRowContext(ctx, "SELECT seq FROM writes WHERE write_id = ?", w.ID).Scan(&stored)
	if err == nil {
		return uint64(stored), nil
	}
	if !errors.Is(err, sql.ErrNoRows) {
		return 0, err
	}
	record := &tsdbpb.LogRecord{Seq: s.StoredSeq + 1, Epoch: s.LeaderEpoch, WriteId: w.ID, Rows: w.Rows}
	return record.GetSeq(), r.storeRecord(ctx, tx, s, record, keepInLog, keepInLog)
}

// storeRecord stores the next log record and advances s. If undoable is set, it also saves the rows
// needed for a rollback.
func (r *Replica) storeRecord(ctx context.Context, tx *sql.Tx, s *State, record *tsdbpb.LogRecord, keepInLog, undoable bool) error {
	if record.GetSeq() != s.StoredSeq+1 || record.GetEpoch() < s.LogEpoch {
		return fmt.Errorf("write %d of epoch %d follows write %d of epoch %d", record.GetSeq(), record.GetEpoch(), s.StoredSeq, s.LogEpoch)
	}
	if err := r.storeRows(ctx, tx, record, undoable); err != nil {
		return err
	}
	return addRecord(ctx, tx, s, record, keepInLog)
}

// storeRows stores record's rows. If undoable is set, it also saves the rows that they overwrite.
// Time series rarely overwrite rows, so it first tries a plain insert and saves rows only on
// conflict.
func (r *Replica) storeRows(ctx context.Context, tx *sql.Tx, record *tsdbpb.LogRecord, undoable bool) error {
	if !undoable || !r.table.hasPrimaryKey() {
		_, err := r.insertRows(ctx, tx, record.GetRows(), insertOrReplace)
		return err
	}
	if _, err := tx.ExecContext(ctx, "SAVEPOINT rows"); err != nil {
		return err
	}
	n, err := r.insertRows(ctx, tx, record.GetRows(), insertOrIgnore)
	if err != nil {
		return err
	}
	if n != uint64(record.GetRows().GetRowCount()) {
		if _, err := tx.ExecContext(ctx, "ROLLBACK TO rows"); err != nil {
			return err
		}
		if err := r.saveUndoRows(ctx, tx, record.GetSeq(), record.GetRows()); err != nil {
			return err
		}
		if _, err := r.insertRows(ctx, tx, record.GetRows(), insertOrReplace); err != nil {
			return err
		}
	}
	_, err = tx.ExecContext(ctx, "RELEASE rows")
	return err
}

// insertRows inserts rows with verb (insertOrReplace or insertOrIgnore), and returns the number
// inserted.
func (r *Replica) insertRows(ctx context.Context, tx *sql.Tx, rows *tsdbpb.RowBatch, verb string) (stored uint64, err error) {
	columns := r.table.columnsInSchemaOrder(rows)
	total := int(rows.GetRowCount())
	chunk := max(1, min(total, valuesPerInsert/len(columns)))
	var many *sql.Stmt
	for from := 0; from < total; from += chunk {
		to := min(from+chunk, total)
		args := rowArgs(columns, from, to)
		var result sql.Result
		if to-from < chunk {
			result, err = tx.ExecContext(ctx, r.table.insertSQL(verb, to-from), args...)
		} else {
			if many == nil {
				if many, err = tx.PrepareContext(ctx, r.table.insertSQL(verb, chunk)); err != nil {
					return 0, err
				}
				defer func() { _ = many.Close() }() // only the commit's error matters
			}
			result, err = many.ExecContext(ctx, args...)
		}
		if err != nil {
			return 0, err
		}
		n, err := result.RowsAffected()
		if err != nil {
			return 0, err
		}
		stored += uint64(max(0, n))
	}
	return stored, nil
}

func rowArgs(columns []*tsdbpb.ColumnValues, from, to int) []any {
	args := make([]any, 0, (to-from)*len(columns))
	for row := from; row < to; row++ {
		for _, c := range columns {
			var v any
			if c != nil {
				v = toSQL(batch.Value(c, row))
			}
			args = append(args, v)
		}
	}
	return args
}
