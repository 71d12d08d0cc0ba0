package store

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// tempFileCounter makes temporary file names unique within this process.
var tempFileCounter atomic.Uint64

// Snapshot writes a consistent copy of the replica's rows and log to the store's folder, and
// returns the file's path. It doesn't block writes. The caller must delete the file; Open deletes
// any that a crash left behind.
func (r *Replica) Snapshot(ctx context.Context) (path string, err error) {
	path = fmt.Sprintf("%s.copy-%d%s", r.path(), tempFileCounter.Add(1), tempSuffix)
	err = r.withFile(func(*sqliteFile) error {
		// Open a separate connection, because VACUUM INTO would block writes on the writer
		// connection, and the reader connections are read-only.
		f, err := openFile(r.path(), false)
		if err != nil {
			return err
		}
		_, err = f.writer.ExecContext(ctx, "VACUUM INTO ?", path)
		return errors.Join(err, f.close())
	})
	if err != nil {
		_ = os.Remove(path)
		return "", fmt.Errorf("copy region %s: %w", r.region, err)
	}
	return path, nil
}

// ReadSnapshot calls read with a consistent copy of the replica's file. It works on a full disk.
func (r *Replica) ReadSnapshot(ctx context.Context, read func(io.Reader) error) error {
	if r.store.LastDiskError() != nil || r.store.folder.DiskUsage().Free < r.Size()+maxStepBytes {
		return r.readInPlace(ctx, read)
	}
	path, err := r.Snapshot(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(path) }() // the next start deletes leftover files
	return readFile(path, read)
}

// readInPlace reads the replica's own file. Meanwhile writes stay in the write-ahead log, because
// SQLite checkpoints nothing that is newer than an open read transaction.
func (r *Replica) readInPlace(ctx context.Context, read func(io.Reader) error) error {
	return r.withFile(func(f *sqliteFile) error {
		tx, err := f.reader.BeginTx(context.WithoutCancel(ctx), &sql.TxOptions{ReadOnly: true})
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // it has changed nothing
		if err := r.pinCheckpoint(ctx, f, tx); err != nil {
			return fmt.Errorf("copy region %s: %w", r.region, err)
		}
		if err := pagesums.Verify(ctx, r.path()); err != nil {
			return err
		}
		return readFile(r.path(), func(file io.Reader) error { return read(inPlaceReader{file, r}) })
	})
}

// inPlaceReader fails before the write-ahead log is too large to be checkpointed.
type inPlaceReader struct {
	file    io.Reader
	replica *Replica
}

func (r inPlaceReader) Read(p []byte) (int, error) {
	if wal, err := os.Stat(r.replica.path() + "-wal"); err == nil && uint64(wal.Size()) > r.replica.store.folder.DiskUsage().Free/2 {
		return 0, errors.New("the writes during the copy would fill the disk")
	}
	return r.file.Read(p)
}

// tryCheckpoint empties the write-ahead log, unless queries keep using it. writeLock is held.
func (f *sqliteFile) tryCheckpoint(ctx context.Context) error {
	_, err := f.writer.ExecContext(ctx, "PRAGMA busy_timeout = 100; PRAGMA wal_checkpoint(TRUNCATE)")
	_, reset := f.writer.ExecContext(context.WithoutCancel(ctx), "PRAGMA "+busyTimeoutPragma)
	return errors.Join(err, reset)
}

// pinCheckpoint empties the write-ahead log, and makes the first read of tx before the next write.
func (r *Replica) pinCheckpoint(ctx context.Context, f *sqliteFile, tx *sql.Tx) error {
	if err := r.writeLock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.writeLock.Release(1)
	if err := f.tryCheckpoint(ctx); err != nil {
		return err
	}
	_, err := readState(ctx, tx)
	return errors.Join(err, checkWALCheckpointed(r.path()))
}

func readFile(path string, read func(io.Reader) error) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(read(file), file.Close())
}

// Flush checkpoints SQLite's write-ahead log into the database file.
func (r *Replica) Flush(ctx context.Context) error {
	if err := r.writeLock.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("flush region %s: %w", r.region, err)
	}
	defer r.writeLock.Release(1)
	return r.withFile(func(f *sqliteFile) error {
		if _, err := f.writer.ExecContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
			return fmt.Errorf("flush region %s: %w", r.region, err)
		}
		return nil
	})
}

// IncomingSnapshot is a snapshot being received from the region leader, to replace a local replica.
type IncomingSnapshot struct {
	replica *Replica
	path    string
	file    *os.File
	// missingWrites counts the writes that are committed in the local replica but absent from the
	// incoming copy.
	missingWrites uint64
}

// ReceiveSnapshot creates a temporary file for an incoming copy that will replace r. The caller
// must call Discard, even after Install.
func (s *Store) ReceiveSnapshot(r *Replica) (*IncomingSnapshot, error) {
	path := fmt.Sprintf("%s.received-%d%s", r.path(), tempFileCounter.Add(1), tempSuffix)
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("copy of region %s: %w", r.region, err)
	}
	return &IncomingSnapshot{replica: r, path: path, file: file}, nil
}

// Write appends data to the copy.
func (c *IncomingSnapshot) Write(p []byte) (int, error) { return c.file.Write(p) }

// Discard deletes the temporary files.
func (c *IncomingSnapshot) Discard() error {
	err := c.file.Close()
	if errors.Is(err, os.ErrClosed) {
		err = nil
	}
	for _, suffix := range append([]string{""}, sqliteSuffixes...) {
		if e := os.Remove(c.path + suffix); e != nil && !errors.Is(e, os.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// Check syncs the received file, and verifies its integrity and region id. It can be slow for a
// large replica.
func (c *IncomingSnapshot) Check(ctx context.Context) error {
	if err := c.checkFile(ctx); err != nil {
		return fmt.Errorf("copy of region %s: %w", c.replica.region, err)
	}
	return nil
}

func (c *IncomingSnapshot) checkFile(ctx context.Context) (err error) {
	if err := errors.Join(c.file.Sync(), c.file.Close()); err != nil {
		return err
	}
	if err := errors.Join(checkSQLiteHeader(c.path), checkSQLiteFileSize(c.path)); err != nil {
		return err
	}
	f, err := openFile(c.path, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.close()) }()
	var result string
	if err := f.writer.QueryRowContext(ctx, "PRAGMA quick_check(1)").Scan(&result); err != nil {
		return err
	}
	if result != "ok" {
		return fmt.Errorf("%w: %s", ErrDamaged, result)
	}
	meta, err := readMeta(ctx, f.writer)
	if err != nil {
		return err
	}
	region, _ := meta["region_id"].(int64)
	if uint64(region) != uint64(c.replica.region) {
		return fmt.Errorf("%w: it is of region %d", ErrDamaged, region)
	}
	return checkFormat(meta)
}

// Install replaces the local replica with the copy, which must have passed Check. It returns the
// new replica, which keeps the old id, role and configuration. epoch is the sending leader's epoch.
//
// Install returns ErrStaleEpoch if the local replica has a newer epoch. It cancels the old
// replica's queries, and waits for its other operations until ctx is done.
func (c *IncomingSnapshot) Install(ctx context.Context, epoch uint64) (*Replica, error) {
	old := c.replica
	s := old.store
	if err := old.writeLock.Acquire(ctx, 1); err != nil { // protects the state that is carried over
		return nil, fmt.Errorf("copy of region %s: %w", old.region, err)
	}
	defer old.writeLock.Release(1)
	if err := c.writeLocalReplicaMetadata(ctx, epoch); err != nil {
		return nil, fmt.Errorf("copy of region %s: %w", old.region, err)
	}
	s.mu.Lock()
	if s.replicas[old.region] != old || s.busyRegions[old.region] {
		s.mu.Unlock()
		return nil, fmt.Errorf("region %s: %w", old.region, ErrNotFound)
	}
	delete(s.replicas, old.region)
	s.busyRegions[old.region] = true
	s.mu.Unlock()
	fresh, err := c.swapReplica(ctx)
	s.mu.Lock()
	delete(s.busyRegions, old.region)
	s.replicas[old.region] = cmp.Or(fresh, old)
	s.mu.Unlock()
	if fresh != nil {
		fresh.addChecksumsInUse(ctx)
	}
	return fresh, err
}

// writeLocalReplicaMetadata writes the local replica's id, role, configuration and definition into
// the received file.
func (c *IncomingSnapshot) writeLocalReplicaMetadata(ctx context.Context, epoch uint64) (err error) {
	own := c.replica.State()
	if epoch < own.LeaderEpoch {
		return fmt.Errorf("%w: %d, the replica has %d", ErrStaleEpoch, epoch, own.LeaderEpoch)
	}
	f, err := openFile(c.path, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.close()) }()
	tx, err := f.writer.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // =
	state, err := readState(ctx, tx)
	if err != nil {
		return err
	}
	if state.LeaderEpoch != epoch {
		return fmt.Errorf("%w: it is of epoch %d, not %d", ErrStaleEpoch, state.LeaderEpoch, epoch)
	}
	// Reject a copy that is behind the local replica within the same epoch. It must be outdated,
	// because a leader never rolls back writes of its own epoch.
	if own.LogEpoch == epoch && own.StoredSeq > state.StoredSeq {
		return fmt.Errorf("%w: it ends at write %d, the replica has %d writes of the same epoch", errOutdatedSnapshot, state.StoredSeq, own.StoredSeq)
	}
	if err := stopCapture(ctx, tx); err != nil { // its changes are for the sender's targets
		return err
	}
	common, err := lastPositionAtMost(ctx, tx, own.LastPosition())
	if err != nil {
		return err
	}
	c.missingWrites = own.Committed - min(own.Committed, common.Seq)
	state.ConfVersion, state.Config, state.Role, state.Demoted, state.EpochStart = own.ConfVersion, own.Config, own.Role, false, 0
	if state.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
		state.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	}
	if err := writeState(ctx, tx, state); err != nil {
		return err
	}
	if err := c.writeDefinition(ctx, tx); err != nil {
		return err
	}
	return tx.Commit()
}

// writeDefinition gives the received file the local replica's definition. The file keeps its base
// schema, and gets the newer of the two current schemas.
func (c *IncomingSnapshot) writeDefinition(ctx context.Context, tx *sql.Tx) error {
	meta, err := readMeta(ctx, tx)
	if err != nil {
		return err
	}
	received, err := parseDefinition(meta)
	if err != nil {
		return err
	}
	d := proto.CloneOf(c.replica.Definition())
	d.Schema = received.GetSchema()
	if received.GetTable().GetSchema().GetVersion() > d.GetTable().GetSchema().GetVersion() {
		d.Table = received.GetTable()
	}
	t, err := newTable(d, isChunked(meta))
	if err != nil {
		return err
	}
	return t.save(ctx, tx)
}

// checkSQLiteFileSize returns ErrDamaged if the file's size doesn't match its header. SQLite itself
// would silently read a truncated last page as zeros.
func checkSQLiteFileSize(path string) error {
	const pageSizeAt, pagesAt, headerSize = 16, 28, 100
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	head := make([]byte, headerSize)
	_, err = io.ReadFull(f, head)
	info, e := f.Stat()
	if err := errors.Join(err, e, f.Close()); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	pageSize, pages := int64(binary.BigEndian.Uint16(head[pageSizeAt:])), int64(binary.BigEndian.Uint32(head[pagesAt:]))
	if pageSize == 1 { // SQLite's code for 64 KiB
		pageSize = 1 << 16
	}
	if info.Size() != pageSize*pages {
		return fmt.Errorf("%w: it has %d bytes, its header says %d pages of %d", ErrDamaged, info.Size(), pages, pageSize)
	}
	return nil
}

// swapReplica replaces the replica's file with the received file and loads it. If the replacement
// fails, the old file is served again.
func (c *IncomingSnapshot) swapReplica(ctx context.Context) (*Replica, error) {
	old := c.replica
	if err := old.drainAndClose(ctx); err != nil {
		old.cancelClose()
		return nil, err
	}
	err := c.replaceFile()
	fresh := newReplica(old.store, old.region, old.id)
	if e := fresh.load(context.WithoutCancel(ctx)); e != nil {
		fresh.markDamaged(e)
	}
	return fresh, err
}

// replaceFile syncs the received file and moves it over the replica's file. The write-ahead logs of
// both files are discarded, so it first checks that they are empty. On a full disk, they may still
// contain rows.
func (c *IncomingSnapshot) replaceFile() error {
	path := c.replica.path()
	if err := errors.Join(checkWALCheckpointed(path), checkWALCheckpointed(c.path)); err != nil {
		return err
	}
	file, err := os.OpenFile(c.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := c.backUpReplacedFile(); err != nil {
		return err
	}
	for _, suffix := range sqliteSuffixes { // or SQLite would apply them to the new file
		if err := os.Remove(path + suffix); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if err := c.replica.store.folder.sync(); err != nil { // the old checksums must not outlast their file
		return err
	}
	if err := os.Rename(c.path, path); err != nil {
		return err
	}
	return c.replica.store.folder.sync()
}

// supersededSuffix is the suffix under which a replaced file is preserved if it contains committed
// writes that its replacement lacks.
const supersededSuffix = ".superseded"

// backUpReplacedFile keeps a backup of the old file if the incoming snapshot lacks some of its
// committed writes. Those writes may exist nowhere else. This happens if a replica restored from an
// old disk image was elected leader.
func (c *IncomingSnapshot) backUpReplacedFile() error {
	path := c.replica.path()
	kept := path + supersededSuffix
	// Never overwrite an already preserved file, because the earliest one contains the most writes.
	if _, err := os.Lstat(kept); c.missingWrites == 0 || err == nil {
		return nil
	}
	c.replica.store.logger.Error("the region leader lacks writes that were acknowledged: the replica follows it, and its former file is kept",
		"region_id", c.replica.region, "replica_id", c.replica.id, "writes", c.missingWrites, "file", kept)
	return os.Link(path, kept)
}
