package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// tempFileCounter numbers the temporary files of this process.
var tempFileCounter atomic.Uint64

// Snapshot writes a consistent copy of the replica to the store's folder and returns its path. The
// copy has the rows and the log. Writes continue meanwhile. The caller must delete the file. After
// a crash, the next start deletes it.
func (r *Replica) Snapshot(ctx context.Context) (path string, err error) {
	path = fmt.Sprintf("%s.copy-%d%s", r.path(), tempFileCounter.Add(1), tempSuffix)
	err = r.use(func(*file) error {
		// Use a separate connection. The writer's connection would block all writes, and the
		// readers' connections may not write.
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

// Flush moves SQLite's write-ahead log into the database file.
func (r *Replica) Flush(ctx context.Context) error {
	if err := r.writing.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("flush region %s: %w", r.region, err)
	}
	defer r.writing.Release(1)
	return r.use(func(f *file) error {
		if _, err := f.writer.ExecContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)"); err != nil {
			return fmt.Errorf("flush region %s: %w", r.region, err)
		}
		return nil
	})
}

// Receiving is an incoming copy of the region leader's replica, which will replace a replica of
// this store.
type Receiving struct {
	replica *Replica
	path    string
	file    *os.File
	// missingWrites is how many committed writes of the replica the copy lacks.
	missingWrites uint64
}

// Receive begins a copy. The caller must call Discard, even after Install.
func (s *Store) Receive(r *Replica) (*Receiving, error) {
	path := fmt.Sprintf("%s.received-%d%s", r.path(), tempFileCounter.Add(1), tempSuffix)
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("copy of region %s: %w", r.region, err)
	}
	return &Receiving{replica: r, path: path, file: file}, nil
}

// Write appends data to the copy.
func (c *Receiving) Write(p []byte) (int, error) { return c.file.Write(p) }

// Discard deletes the temporary files.
func (c *Receiving) Discard() error {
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

// Check returns an error unless the copy is complete, durable, and of the right region. It takes
// long if there are many rows.
func (c *Receiving) Check(ctx context.Context) error {
	if err := c.checkFile(ctx); err != nil {
		return fmt.Errorf("copy of region %s: %w", c.replica.region, err)
	}
	return nil
}

func (c *Receiving) checkFile(ctx context.Context) (err error) {
	if err := errors.Join(c.file.Sync(), c.file.Close()); err != nil {
		return err
	}
	if err := errors.Join(checkHeader(c.path), checkLength(c.path)); err != nil {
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

// Install replaces the replica by the copy, which must have passed Check. epoch is the epoch of the
// leader that sent the copy. Install returns the new replica. It keeps the replica's id, role and
// configuration.
//
// Install returns ErrStaleEpoch if the replica has a newer epoch. It cancels the queries of the old
// replica, and waits for its other uses until ctx ends.
func (c *Receiving) Install(ctx context.Context, epoch uint64) (*Replica, error) {
	old := c.replica
	s := old.store
	if err := old.writing.Acquire(ctx, 1); err != nil { // protects the state that is carried over
		return nil, fmt.Errorf("copy of region %s: %w", old.region, err)
	}
	defer old.writing.Release(1)
	if err := c.rewrite(ctx, epoch); err != nil {
		return nil, fmt.Errorf("copy of region %s: %w", old.region, err)
	}
	s.mu.Lock()
	if s.replicas[old.region] != old || s.changing[old.region] {
		s.mu.Unlock()
		return nil, fmt.Errorf("region %s: %w", old.region, ErrNotFound)
	}
	delete(s.replicas, old.region)
	s.changing[old.region] = true
	s.mu.Unlock()
	fresh, err := c.swap(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.changing, old.region)
	if fresh != nil {
		s.replicas[old.region] = fresh
	} else {
		s.replicas[old.region] = old
	}
	return fresh, err
}

// rewrite gives the copy the identity of the replica: its id, role, configuration and definition.
func (c *Receiving) rewrite(ctx context.Context, epoch uint64) (err error) {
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
	// A leader never undoes writes of its own epoch. If the copy has fewer of them than the
	// replica, the copy is outdated.
	if own.LogEpoch == epoch && own.StoredSeq > state.StoredSeq {
		return fmt.Errorf("%w: it ends at write %d, the replica has %d writes of the same epoch", errOutdatedCopy, state.StoredSeq, own.StoredSeq)
	}
	common, err := commonAt(ctx, tx, own.End())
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
	if err := writeIdentity(ctx, tx, c.replica.definition); err != nil {
		return err
	}
	return tx.Commit()
}

// checkLength returns ErrDamaged if the length of a copy doesn't match its header. SQLite would
// read the missing part of the last page as zeros.
func checkLength(path string) error {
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

// swap puts the copy in the place of the replica's file. If that fails, the old file is served
// again.
func (c *Receiving) swap(ctx context.Context) (*Replica, error) {
	old := c.replica
	if err := old.retire(ctx); err != nil {
		old.serveAgain()
		return nil, err
	}
	err := c.rename()
	fresh := newReplica(old.store, old.region, old.id)
	if e := fresh.load(context.WithoutCancel(ctx)); e != nil {
		fresh.markDamaged(e)
	}
	return fresh, err
}

// rename replaces the file. It changes nothing before the copy is complete and durable. On a full
// disk, some rows of the old replica may be only in SQLite's write-ahead log.
func (c *Receiving) rename() error {
	path := c.replica.path()
	if err := errors.Join(checkMerged(path), checkMerged(c.path)); err != nil {
		return err
	}
	file, err := os.OpenFile(c.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := c.keepFormer(); err != nil {
		return err
	}
	for _, suffix := range sqliteSuffixes { // SQLite would use them for the copy
		if err := os.Remove(path + suffix); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if err := os.Rename(c.path, path); err != nil {
		return err
	}
	return c.replica.store.folder.sync()
}

// superseded is the suffix of a replaced file that has writes that the copy lacks.
const superseded = ".superseded"

// keepFormer keeps the replaced file if it has committed writes that the copy lacks. This happens
// if the region leader was elected on an older copy of its disk. Then the file may be the only
// place that still has these writes.
func (c *Receiving) keepFormer() error {
	path := c.replica.path()
	kept := path + superseded
	// The first kept file has the most writes.
	if _, err := os.Lstat(kept); c.missingWrites == 0 || err == nil {
		return nil
	}
	c.replica.store.logger.Error("the region leader lacks writes that were acknowledged: the replica follows it, and its former file is kept",
		"region_id", c.replica.region, "replica_id", c.replica.id, "writes", c.missingWrites, "file", kept)
	return os.Link(path, kept)
}
