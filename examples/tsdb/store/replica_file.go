package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fileFormat is the format version of replica files. Version 1 lacks the replication log.
const fileFormat = 2

// changedFileFormat is the format of a replica whose schema has a version.
// Releases e0c9e57 and 254450c would misread it.
const changedFileFormat = 3

// chunkedFileFormat is the format of a chunked file. Release 04c172bf can't read it.
const chunkedFileFormat = 4

func isChunked(meta map[string]any) bool { return meta["format"] == int64(chunkedFileFormat) }

// bookkeepingTablesDDL lists the statements that create a replica's bookkeeping tables. "writes"
// stores write ids for deduplication, "log" stores records for lagging replicas, and "epochs"
// stores each epoch's first sequence number.
var bookkeepingTablesDDL = []string{
	`CREATE TABLE meta (key TEXT PRIMARY KEY, value ANY NOT NULL) STRICT, WITHOUT ROWID`,
	stateTableDDL,
	`CREATE TABLE writes (seq INTEGER PRIMARY KEY, write_id BLOB NOT NULL UNIQUE) STRICT`,
	`CREATE TABLE log (seq INTEGER PRIMARY KEY, epoch INTEGER NOT NULL, write_id BLOB NOT NULL, rows BLOB NOT NULL) STRICT`,
	`CREATE TABLE epochs (first_seq INTEGER PRIMARY KEY, epoch INTEGER NOT NULL UNIQUE) STRICT`,
}

// create creates the replica's file atomically, by writing a temporary file and renaming it.
func (r *Replica) create(ctx context.Context, d *tsdbpb.CreateRegionRequest) error {
	t, err := newTable(d, canBeChunked(d.GetSchema()))
	if err != nil {
		return err
	}
	temporary := r.path() + tempSuffix
	for _, leftover := range append([]string{""}, sqliteSuffixes...) {
		// Delete leftovers of a failed attempt. Ignore errors, because writeNewFile fails if a
		// leftover remains.
		_ = os.Remove(temporary + leftover)
	}
	if err := writeNewFile(ctx, temporary, d, t); err != nil {
		return err
	}
	if err := checkWALCheckpointed(temporary); err != nil {
		return err
	}
	if _, err := os.Lstat(r.path()); err == nil {
		return fmt.Errorf("%w: %s is in the way", ErrExists, r.path())
	}
	if err := os.RemoveAll(r.path() + pagesums.Suffix); err != nil { // of a file that an operator has deleted
		return err
	}
	if err := os.Rename(temporary, r.path()); err != nil {
		return err
	}
	if err := r.store.folder.sync(); err != nil {
		return err
	}
	r.addChecksums(ctx)
	r.table.Store(t)
	r.state = initialState(d)
	return nil
}

func writeNewFile(ctx context.Context, path string, d *tsdbpb.CreateRegionRequest, t *table) (err error) {
	f, err := openFile(path, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.close()) }()
	tx, err := f.writer.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // =
	if err := execAll(ctx, tx, bookkeepingTablesDDL...); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "INSERT INTO meta VALUES ('region_id', ?)", int64(d.GetRoute().GetRegionId())); err != nil {
		return err
	}
	if err := t.save(ctx, tx); err != nil {
		return err
	}
	if err := writeState(ctx, tx, initialState(d)); err != nil {
		return err
	}
	return tx.Commit()
}

// writeIdentity stores the replica id and d in the meta table. d.Table goes under a separate key,
// because older releases reject a definition with unknown fields. If d.Table is nil, any stored
// value is kept.
func writeIdentity(ctx context.Context, tx *sql.Tx, d *tsdbpb.CreateRegionRequest) error {
	if d.GetTable() != nil {
		table, err := proto.Marshal(d.GetTable())
		if err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "INSERT OR REPLACE INTO meta VALUES ('table', ?)", table); err != nil {
			return err
		}
	}
	text, err := protojson.Marshal(withoutTableField(d))
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, "INSERT OR REPLACE INTO meta VALUES ('replica_id', ?), ('definition', ?)",
		int64(d.GetRoute().GetReplicaId()), string(text))
	return err
}

func withoutTableField(d *tsdbpb.CreateRegionRequest) *tsdbpb.CreateRegionRequest {
	d = proto.CloneOf(d)
	d.Table = nil
	d.Route.SchemaVersion = 0 // earlier releases reject the field
	return d
}

// checkWALCheckpointed returns an error if the closed database at path still has a non-empty
// write-ahead log. SQLite checkpoints on close, but fails silently if the disk is full.
func checkWALCheckpointed(path string) error {
	if info, err := os.Stat(path + "-wal"); err == nil && info.Size() > 0 {
		return fmt.Errorf("%s could not be merged into the file: the disk may be full", info.Name())
	}
	return nil
}

// checkSQLiteHeader returns ErrDamaged unless the file starts with the SQLite header. Without this
// check, SQLite would initialize an empty file as a new database.
func checkSQLiteHeader(path string) error {
	const magic = "SQLite format 3\x00"
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	head := make([]byte, len(magic))
	_, err = io.ReadFull(f, head)
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if string(head) != magic {
		return fmt.Errorf("%w: it is no SQLite file", ErrDamaged)
	}
	return nil
}

// checkFormat returns ErrFormat if the format version in meta is unsupported, and ErrDamaged if it
// is missing or invalid.
func checkFormat(meta map[string]any) error {
	format, ok := meta["format"].(int64)
	switch {
	case !ok || format < 1:
		return fmt.Errorf("%w: it doesn't say of which version it is", ErrDamaged)
	case format < fileFormat || format > chunkedFileFormat:
		return fmt.Errorf("%w: it is of version %d, this program reads version %d to %d; start the version of tsdb that reads it, or, where other "+
			"replicas of the region are in sync, delete it: metasrv has the replica rebuilt from them", ErrFormat, format, fileFormat, chunkedFileFormat)
	}
	return nil
}

// load reads the identity and the state of the replica from its file.
func (r *Replica) load(ctx context.Context) error {
	if err := checkSQLiteHeader(r.path()); err != nil {
		return err
	}
	return r.withFile(func(f *sqliteFile) error {
		meta, err := readMeta(ctx, f.writer)
		if err != nil {
			return err
		}
		if err := checkFormat(meta); err != nil {
			return err
		}
		d, err := parseDefinition(meta)
		if err != nil {
			return err
		}
		region, _ := meta["region_id"].(int64)
		id, _ := meta["replica_id"].(int64)
		if err := checkDefinition(d); err != nil {
			return fmt.Errorf("%w: its definition is wrong: %w", ErrDamaged, err)
		}
		if uint64(region) != uint64(r.region) || uint64(id) != uint64(r.id) ||
			d.GetRoute().GetRegionId() != uint64(r.region) || d.GetRoute().GetReplicaId() != uint64(r.id) {
			return fmt.Errorf("%w: it holds replica %d of region %s", ErrDamaged, id, metasrv.RegionID(region))
		}
		t, err := newTable(d, isChunked(meta))
		if err != nil {
			return err
		}
		state, err := readState(ctx, f.writer)
		if err != nil {
			return err
		}
		r.table.Store(t)
		r.ages.addSample(time.Now(), state.StoredSeq)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.state = state
		r.rowsSinceCount = 1 // count once, because the stored number is only an upper bound
		return nil
	})
}

// parseDefinition returns the definition that writeIdentity has stored.
func parseDefinition(meta map[string]any) (*tsdbpb.CreateRegionRequest, error) {
	text, _ := meta["definition"].(string)
	d := &tsdbpb.CreateRegionRequest{}
	if err := protojson.Unmarshal([]byte(text), d); err != nil {
		return nil, fmt.Errorf("%w: its definition can't be read: %w", ErrDamaged, err)
	}
	if table, stored := meta["table"].([]byte); stored {
		d.Table = &metasrvpb.Table{}
		if err := proto.Unmarshal(table, d.Table); err != nil {
			return nil, fmt.Errorf("%w: its table can't be read: %w", ErrDamaged, err)
		}
	}
	return d, nil
}
