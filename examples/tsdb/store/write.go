package store

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// valuesPerInsert limits the bound parameters per INSERT. Each write prepares its statement, and a
// longer one takes more time to parse than it saves.
const valuesPerInsert = 200

// Write is a batch of rows with an ID that deduplicates retries. Rows come from BindColumns or
// NextExpiry.
type Write struct {
	ID   []byte
	Rows *tsdbpb.RowBatch
	// EarlierIDs are the ids of earlier requests that had all of these rows.
	EarlierIDs [][]byte
	// Guard, if not nil, limits the changes to stored rows.
	Guard *tsdbpb.WriteGuard
}

// AppendResult is the result of Append.
type AppendResult struct {
	// Seqs holds the sequence number of each input write. A duplicate of a write stored earlier has
	// its original number, which is at most Previous.Seq, or 0 if another region has stored it.
	Seqs []uint64
	// Previous is the position before the new writes.
	Previous Position
	// Records lists the newly stored writes in order, without duplicates.
	Records []*tsdbpb.LogRecord
	// Refusals has an entry for each input write. A refused write has the sequence number 0.
	Refusals []Refusal
	// Conflicts has Refusal.Conflicts of each input write.
	Conflicts [][]uint32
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
			seq, refusal, err := r.appendWrite(ctx, tx, s, w, keepInLog)
			if err != nil {
				return err
			}
			if seq > out.Previous.Seq+uint64(len(out.Records)) {
				out.Records = append(out.Records, &tsdbpb.LogRecord{Seq: seq, Epoch: epoch, WriteId: w.ID, Rows: w.Rows})
			}
			out.Seqs = append(out.Seqs, seq)
			out.Refusals = append(out.Refusals, refusal)
			out.Conflicts = append(out.Conflicts, refusal.Conflicts)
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

func (r *Replica) appendWrite(ctx context.Context, tx *sql.Tx, s *State, w Write, keepInLog bool) (uint64, Refusal, error) {
	if seq, found, err := findWrite(ctx, tx, w); found || err != nil {
		return seq, Refusal{}, err
	}
	if refusal, err := r.table.Load().checkWrite(ctx, tx, w); !refusal.IsZero() || err != nil {
		return 0, refusal, err
	}
	record := &tsdbpb.LogRecord{Seq: s.StoredSeq + 1, Epoch: s.LeaderEpoch, WriteId: w.ID, Rows: w.Rows}
	return record.GetSeq(), Refusal{}, r.storeRecord(ctx, tx, s, record, keepInLog, keepInLog)
}

// storeRecord stores the next log record and advances s. If undoable is set, it also saves the rows
// needed for a rollback.
func (r *Replica) storeRecord(ctx context.Context, tx *sql.Tx, s *State, record *tsdbpb.LogRecord, keepInLog, undoable bool) error {
	if record.GetSeq() != s.StoredSeq+1 || record.GetEpoch() < s.LogEpoch {
		return fmt.Errorf("write %d of epoch %d follows write %d of epoch %d", record.GetSeq(), record.GetEpoch(), s.StoredSeq, s.LogEpoch)
	}
	if !r.IsChunked() { // earlier releases can read the file
		record = DenseRecord(record)
	}
	if err := r.apply(ctx, tx, s, record, undoable); err != nil {
		return err
	}
	return addRecord(ctx, tx, s, record, keepInLog)
}

// DenseRecord returns record with rows that all releases can read.
func DenseRecord(record *tsdbpb.LogRecord) *tsdbpb.LogRecord {
	return &tsdbpb.LogRecord{Seq: record.GetSeq(), Epoch: record.GetEpoch(), WriteId: record.GetWriteId(), Rows: batch.Dense(record.GetRows())}
}

// apply makes the changes of record to the rows.
func (r *Replica) apply(ctx context.Context, tx *sql.Tx, s *State, record *tsdbpb.LogRecord, undoable bool) error {
	if record.GetRows().ExpireBefore != nil {
		return r.expireRows(ctx, tx, s, record, undoable)
	}
	return r.eachSegment(ctx, tx, record.GetRows(), func(p segmentRows) error { return p.store(ctx, tx, record, undoable) })
}

// store stores the rows of p. If undoable is set, it also saves the rows that they overwrite. Time
// series rarely overwrite rows, so it first tries a plain insert and saves rows only on conflict.
func (p segmentRows) store(ctx context.Context, tx *sql.Tx, record *tsdbpb.LogRecord, undoable bool) error {
	columns := p.insertColumns()
	if len(columns) == 0 {
		columns = p.table.names[:1] // the rows have only NULLs
	}
	into := fmt.Sprintf("INTO %s (%s)", p.data, commaList(columns))
	if undoable && p.table.hasPrimaryKey() {
		if err := execAll(ctx, tx, "SAVEPOINT rows"); err != nil {
			return err
		}
		n, err := p.exec(ctx, tx, "INSERT OR IGNORE "+into, columns, "")
		if err != nil {
			return err
		}
		if n == len(p.rows) {
			return execAll(ctx, tx, "RELEASE rows")
		}
		if err := execAll(ctx, tx, "ROLLBACK TO rows", "RELEASE rows"); err != nil {
			return err
		}
		if err := p.saveUndoRows(ctx, tx, record.GetSeq()); err != nil {
			return err
		}
	}
	onConflict := ""
	if record.GetRows().GetMerge() {
		onConflict = p.mergeClause(columns)
	}
	_, err := p.exec(ctx, tx, "INSERT OR REPLACE "+into, columns, onConflict)
	return err
}

// mergeClause returns the clause with which an insert of columns keeps stored values for its NULLs.
func (p segmentRows) mergeClause(columns []string) string {
	if p.table.chunked {
		return mergeChunkedRows
	}
	var assignments []string
	key := p.table.key(p.segment)
	for _, name := range columns {
		if !slices.Contains(key, name) {
			assignments = append(assignments, fmt.Sprintf("%[1]s = coalesce(excluded.%[1]s, %[1]s)", name))
		}
	}
	if len(assignments) == 0 {
		return " ON CONFLICT DO NOTHING"
	}
	return " ON CONFLICT DO UPDATE SET " + commaList(assignments)
}
