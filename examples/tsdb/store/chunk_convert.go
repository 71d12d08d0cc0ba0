package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/dustin/go-humanize"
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
		return fmt.Errorf("convert region %s for a datanode that is not upgraded: %w; upgrade that datanode, or free disk space here", r.region, err)
	}
	defer func() { _ = os.Remove(path) }() // the next start deletes leftover files
	return readFile(path, read)
}

// unchunkedSnapshot is like Snapshot for a chunked replica, and converts the copy to format 3.
func (r *Replica) unchunkedSnapshot(ctx context.Context) (path string, err error) {
	needed, err := r.conversionBytes(ctx)
	if err != nil {
		return "", err
	}
	if err := r.store.folder.CheckRoomForCopy(needed); err != nil {
		return "", fmt.Errorf("the copy takes about %s: %w", humanize.IBytes(needed), err)
	}
	if path, err = r.Snapshot(ctx); err != nil {
		return "", err
	}
	if err := unchunkFile(ctx, path); err != nil {
		return "", errors.Join(err, os.Remove(path))
	}
	return path, nil
}

// conversionBytes estimates the disk space for unchunkedSnapshot from the latest chunks. The copy
// has both layouts for a while. In the new one, the table and its time index have each row's key.
func (r *Replica) conversionBytes(ctx context.Context) (uint64, error) {
	const sampledChunks = 1000
	t, chunkBytes := r.table.Load(), 0.0
	statement := fmt.Sprintf("SELECT coalesce(avg(2 * (%s) + length(shared_strings)), 0) FROM (SELECT * FROM chunks ORDER BY id DESC LIMIT %d)",
		joinColumns(t.chunkKey(), "octet_length(%[1]s)", " + "), sampledChunks)
	err := r.withFile(func(f *sqliteFile) error { return f.reader.QueryRowContext(ctx, statement).Scan(&chunkBytes) })
	return 2*r.Size() + r.State().Rows*(uint64(chunkBytes)+uint64(len(t.names))), err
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
	if err := from.unchunkRows(ctx, tx, "data", "chunks INDEXED BY chunks_key CROSS JOIN old_data ON chunk = id"); err != nil {
		return err
	}
	if err := from.unchunkRows(ctx, tx, "undo", "old_undo CROSS JOIN chunks ON id = chunk", "seq"); err != nil {
		return err
	}
	return execAll(ctx, tx, "DROP TABLE old_data", "DROP TABLE old_undo", "DROP TABLE chunks", "DROP TABLE emptied_chunks")
}

// unchunkRows inserts the rows of the join source into the SQLite table target, which has the given
// leading columns before those of the schema. SQL would unpack each row once for each column.
func (t *table) unchunkRows(ctx context.Context, tx *sql.Tx, target, source string, leading ...string) error {
	all, err := t.projectAll()
	if err != nil {
		return err
	}
	insert, err := tx.PrepareContext(ctx, "INSERT INTO "+target+" VALUES (?"+strings.Repeat(", ?", len(leading)+len(all.columns)-1)+")")
	if err != nil {
		return err
	}
	defer func() { _ = insert.Close() }() // only the commit's error matters
	var args []any
	return forEachRow(ctx, tx, "SELECT "+commaList(append(leading, all.selected...))+" FROM "+source, nil, func(stored []any) error {
		row, err := all.decode(stored[len(leading):])
		if err != nil {
			return err
		}
		args = append(args[:0], stored[:len(leading)]...)
		for _, v := range row {
			args = append(args, toSQL(v))
		}
		// With a context that can end, the driver starts a goroutine for each statement.
		_, err = insert.ExecContext(context.WithoutCancel(ctx), args...)
		return err
	})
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
