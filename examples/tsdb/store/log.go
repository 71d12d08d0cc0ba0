package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

const (
	// maxRetainedWrites and maxRetainedBytes limit the log retained for lagging replicas. The log
	// may exceed them while it is pinned; see PinLogFrom.
	maxRetainedWrites = 20_000
	maxRetainedBytes  = 64 << 20
	// While the log is pinned for a replica copy, it may grow to maxPinnedLogBytes or to
	// 1/pinnedLogFreeSpaceDivisor of the free disk space, whichever is larger.
	maxPinnedLogBytes         = 512 << 20
	pinnedLogFreeSpaceDivisor = 4
)

// Position identifies a log record by leader epoch and sequence number, like Raft's term and index.
// The zero Position precedes the first write.
//
// Two logs that contain the same Position are identical up to it, because only one leader assigns
// sequence numbers in each epoch.
type Position struct{ Epoch, Seq uint64 }

// addRecord does the bookkeeping for a write whose rows are already stored. It saves the write id
// and epoch, and advances the log position in s. If keepInLog is set, it also saves the full record
// for replication.
func addRecord(ctx context.Context, tx *sql.Tx, s *State, record *tsdbpb.LogRecord, keepInLog bool) error {
	seq := int64(record.GetSeq())
	// Use OR REPLACE, because the write id may already exist on a follower. The leader expires ids
	// on its own schedule, and may then accept the same write again.
	if _, err := tx.ExecContext(ctx, "INSERT OR REPLACE INTO writes VALUES (?, ?)", seq, record.GetWriteId()); err != nil {
		return err
	}
	if record.GetEpoch() != s.LogEpoch {
		if _, err := tx.ExecContext(ctx, "INSERT INTO epochs VALUES (?, ?)", seq, int64(record.GetEpoch())); err != nil {
			return err
		}
	}
	if keepInLog {
		data, err := proto.Marshal(record.GetRows())
		if err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "INSERT INTO log VALUES (?, ?, ?, ?)",
			seq, int64(record.GetEpoch()), record.GetWriteId(), data); err != nil {
			return err
		}
		s.LogBytes += uint64(len(data))
	} else {
		s.LogFirst, s.LogBytes = record.GetSeq()+1, 0
	}
	s.StoredSeq, s.LogEpoch = record.GetSeq(), record.GetEpoch()
	s.Rows += uint64(record.GetRows().GetRowCount())
	return nil
}

// compactLog deletes the undo rows of committed writes, expired write ids, and committed log
// records beyond the retention limits.
func (r *Replica) compactLog(ctx context.Context, tx *sql.Tx, before State, s *State) error {
	if t := r.table.Load(); s.Committed > before.Committed && t.hasUndo() {
		if err := t.deleteUndoRows(ctx, tx, 0, int64(s.Committed)); err != nil {
			return err
		}
	}
	if s.StoredSeq != before.StoredSeq {
		if err := r.expireWriteIDs(ctx, tx, s.StoredSeq, s.StoredSeq-min(s.StoredSeq, before.StoredSeq)); err != nil {
			return err
		}
	}
	if s.LogFirst > before.LogFirst {
		// The latest writes were not saved in the log, which leaves a gap. No follower can catch up
		// across a gap, so delete all older records.
		_, err := tx.ExecContext(ctx, "DELETE FROM log WHERE seq < ?", int64(s.LogFirst))
		return err
	}
	return r.trimLog(ctx, tx, s)
}

// trimLog deletes the oldest committed records if the log exceeds its retention limits.
func (r *Replica) trimLog(ctx context.Context, tx *sql.Tx, s *State) error {
	long := func(slack uint64) bool {
		return s.StoredSeq+1-s.LogFirst > maxRetainedWrites+slack*maxRetainedWrites/10 || s.LogBytes > maxRetainedBytes+slack*maxRetainedBytes/10
	}
	last := s.Committed
	if held := r.FirstPinnedSeq(); held > 0 && (s.LogBytes < maxPinnedLogBytes || s.LogBytes < r.store.folder.DiskUsage().Free/pinnedLogFreeSpaceDivisor) {
		last = min(last, held-1)
	}
	if s.LogFirst > s.StoredSeq || s.LogFirst > last || !long(1) { // 10% slack batches deletions
		return nil
	}
	rows, err := tx.QueryContext(ctx, "SELECT seq, length(rows) FROM log WHERE seq <= ? ORDER BY seq", int64(last))
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }() // rows.Err reports any error
	for long(0) && rows.Next() {
		var seq, size int64
		if err := rows.Scan(&seq, &size); err != nil {
			return err
		}
		s.LogFirst = uint64(seq) + 1
		s.LogBytes -= min(s.LogBytes, uint64(max(0, size)))
	}
	if err := errors.Join(rows.Err(), rows.Close()); err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, "DELETE FROM log WHERE seq < ?", int64(s.LogFirst))
	return err
}

// PinLogFrom protects the log records from seq onward against trimming, within a disk space limit.
// A seq of 0 removes the pin.
func (r *Replica) PinLogFrom(seq uint64) { r.firstPinnedSeq.Store(seq) }

// FirstPinnedSeq returns the first sequence number that PinLogFrom protects from trimming, or 0.
func (r *Replica) FirstPinnedSeq() uint64 { return r.firstPinnedSeq.Load() }

// epochAt returns the epoch of log record seq, or 0 if seq is 0.
func epochAt(ctx context.Context, q querier, seq uint64) (uint64, error) {
	p, err := lastPositionAtMost(ctx, q, Position{Epoch: 1<<63 - 1, Seq: seq})
	return p.Epoch, err
}

// lastPositionAtMost returns the last log position with Seq <= p.Seq and Epoch <= p.Epoch.
func lastPositionAtMost(ctx context.Context, q querier, p Position) (Position, error) {
	var first, epoch int64
	err := q.QueryRowContext(ctx, "SELECT first_seq, epoch FROM epochs WHERE first_seq <= ? AND epoch <= ? ORDER BY first_seq DESC LIMIT 1",
		int64(p.Seq), int64(p.Epoch)).Scan(&first, &epoch)
	if errors.Is(err, sql.ErrNoRows) {
		return Position{}, nil
	}
	if err != nil {
		return Position{}, err
	}
	var next sql.NullInt64
	if err := q.QueryRowContext(ctx, "SELECT min(first_seq) FROM epochs WHERE first_seq > ?", first).Scan(&next); err != nil {
		return Position{}, err
	}
	found := Position{Epoch: uint64(epoch), Seq: p.Seq}
	if next.Valid {
		found.Seq = min(found.Seq, uint64(next.Int64)-1)
	}
	return found, nil
}

// LastCommonPosition returns the last position at which the local log may match another log that
// contains p. That is the last local position with Seq <= p.Seq and Epoch <= p.Epoch.
func (r *Replica) LastCommonPosition(ctx context.Context, p Position) (found Position, err error) {
	err = r.withFile(func(f *sqliteFile) error {
		found, err = lastPositionAtMost(ctx, f.reader, p)
		return err
	})
	if err != nil {
		return Position{}, fmt.Errorf("read log of region %s: %w", r.region, err)
	}
	return Position{Epoch: found.Epoch, Seq: min(found.Seq, r.State().StoredSeq)}, nil
}

// MaxLogRecords limits how many records ReadLog returns for one replication message. A follower
// reports progress only after storing the whole message, so a very long message would make it look
// stalled.
const MaxLogRecords = 512

// ReadLog returns the records starting at sequence number first, and the position preceding them.
// Their total size is at most maxBytes, unless the first record alone is larger. It returns no
// records if first is not in the log.
func (r *Replica) ReadLog(ctx context.Context, first uint64, maxBytes int) (records []*tsdbpb.LogRecord, previous Position, err error) {
	err = r.withFile(func(f *sqliteFile) error {
		epoch, err := epochAt(ctx, f.reader, first-1)
		if err != nil {
			return err
		}
		previous = Position{Epoch: epoch, Seq: first - 1}
		rows, err := f.reader.QueryContext(ctx, "SELECT seq, epoch, write_id, rows FROM log WHERE seq >= ? ORDER BY seq LIMIT ?",
			int64(first), MaxLogRecords)
		if err != nil {
			return err
		}
		defer func() { _ = rows.Close() }() // rows.Err reports any error
		for size := 0; rows.Next(); {
			record, n, err := scanRecord(rows)
			if err != nil {
				return err
			}
			if record.GetSeq() != first+uint64(len(records)) || len(records) > 0 && size+n > maxBytes {
				return nil
			}
			records, size = append(records, record), size+n
		}
		return rows.Err()
	})
	if err != nil {
		return nil, Position{}, fmt.Errorf("read log of region %s: %w", r.region, err)
	}
	return records, previous, nil
}

func scanRecord(rows *sql.Rows) (*tsdbpb.LogRecord, int, error) {
	var seq, epoch int64
	var data []byte
	record := &tsdbpb.LogRecord{Rows: &tsdbpb.RowBatch{}}
	if err := rows.Scan(&seq, &epoch, &record.WriteId, &data); err != nil {
		return nil, 0, err
	}
	record.Seq, record.Epoch = uint64(seq), uint64(epoch)
	if err := proto.Unmarshal(data, record.GetRows()); err != nil {
		return nil, 0, fmt.Errorf("%w: record %d: %w", ErrDamaged, seq, err)
	}
	return record, len(data), nil
}
