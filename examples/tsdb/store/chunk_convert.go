package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// IsChunked reports whether the replica's file has the format that release 04c172bf can't read.
func (r *Replica) IsChunked() bool {
	t := r.table.Load()
	return t != nil && t.chunked
}

// ReadUnchunkedSnapshot is like ReadSnapshot for a chunked replica, and converts the copy for
// release 04c172bf. It needs free disk space.
func (r *Replica) ReadUnchunkedSnapshot(ctx context.Context, read func(io.Reader) error) error {
	path, err := r.unchunkedSnapshot(ctx)
	if err != nil {
		return fmt.Errorf("convert region %s for a datanode that is not upgraded: %w", r.region, err)
	}
	defer func() { _ = os.Remove(path) }() // the next start deletes leftover files
	return readFile(path, read)
}

// unchunkedSnapshot is like Snapshot for a chunked replica, and converts the copy to format 3.
func (r *Replica) unchunkedSnapshot(ctx context.Context) (path string, err error) {
	const keyAndIndexBytes = 256
	rowBytes := uint64(keyAndIndexBytes + len(r.table.Load().names))
	if err := r.store.folder.CheckRoomForCopy(2*r.Size() + r.State().Rows*rowBytes); err != nil {
		return "", err
	}
	if path, err = r.Snapshot(ctx); err != nil {
		return "", err
	}
	if err := unchunkFile(ctx, path); err != nil {
		return "", errors.Join(err, os.Remove(path))
	}
	return path, nil
}

func unchunkFile(ctx context.Context, path string) (err error) {
	f, err := openFile(path, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.close()) }()
	if _, err := f.writer.ExecContext(ctx, "PRAGMA journal_mode = OFF"); err != nil { // a failed copy is deleted
		return err
	}
	tx, err := f.writer.BeginTx(context.WithoutCancel(ctx), nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // does nothing after the commit
	if err := unchunk(ctx, tx); err != nil {
		return err
	}
	if err := makeLogDense(ctx, tx); err != nil {
		return err
	}
	return tx.Commit()
}

// unchunk gives each column of the current schema an SQLite column.
func unchunk(ctx context.Context, tx *sql.Tx) error {
	meta, err := readMeta(ctx, tx)
	if err != nil {
		return err
	}
	d, err := parseDefinition(meta)
	if err != nil {
		return err
	}
	from, err := newTable(d, true)
	if err != nil {
		return err
	}
	to, err := newTable(from.definition, false)
	if err != nil {
		return err
	}
	if err := stopCapture(ctx, tx); err != nil {
		return err
	}
	if err := execAll(ctx, tx, "DROP INDEX data_time", "ALTER TABLE data RENAME TO old_data", "ALTER TABLE undo RENAME TO old_undo"); err != nil {
		return err
	}
	if err := to.save(ctx, tx); err != nil {
		return err
	}
	values := make([]string, len(from.names))
	for i := range values {
		values[i] = from.valueSQL(i)
	}
	return execAll(ctx, tx,
		"INSERT INTO data SELECT "+commaList(values)+" FROM chunks INDEXED BY chunks_key CROSS JOIN old_data ON chunk = id",
		"INSERT INTO undo SELECT seq, "+commaList(values)+" FROM old_undo CROSS JOIN chunks ON id = chunk",
		"DROP TABLE old_data", "DROP TABLE old_undo", "DROP TABLE chunks", "DROP TABLE emptied_chunks")
}

// makeLogDense rewrites the latest log records without sparse columns, and deletes the committed
// records that then don't fit into the log.
func makeLogDense(ctx context.Context, tx *sql.Tx) error {
	s, err := readState(ctx, tx)
	if err != nil {
		return err
	}
	seq := s.StoredSeq
	for s.LogBytes = 0; seq >= s.LogFirst && (seq > s.Committed || s.LogBytes < maxRetainedBytes); seq-- {
		var data []byte
		rows := &tsdbpb.RowBatch{}
		if err := tx.QueryRowContext(ctx, "SELECT rows FROM log WHERE seq = ?", seq).Scan(&data); err != nil {
			return err
		}
		if err := proto.Unmarshal(data, rows); err != nil {
			return err
		}
		if data, err = proto.Marshal(batch.Dense(rows)); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "UPDATE log SET rows = ? WHERE seq = ?", data, seq); err != nil {
			return err
		}
		s.LogBytes += uint64(len(data))
	}
	s.LogFirst = seq + 1
	return errors.Join(execAll(ctx, tx, fmt.Sprint("DELETE FROM log WHERE seq <= ", seq)), writeState(ctx, tx, s))
}
