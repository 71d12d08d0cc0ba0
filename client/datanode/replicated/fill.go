package replicated

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/router/partition"
)

// Splitter is a StateMachine whose regions can be split and merged.
type Splitter interface {
	// CopyKeys adds the keys of from for which keep returns true. from has the receiver's type and
	// schema. It must stay unchanged, and is closed later, so the two may share only immutable
	// values. Like Apply, CopyKeys must be deterministic.
	CopyKeys(from StateMachine, keep func(key string) bool) error
}

// sourcesDir has a folder for each source, with a hard link to its snapshot and a copy of its log.
func (r *replica) sourcesDir() string { return filepath.Join(r.info.Dir, "sources") }

func (r *replica) sourceDir(i int) string { return filepath.Join(r.sourcesDir(), strconv.Itoa(i)) }

// Fill implements datanode.Filler. It only copies files, so a rollback has no state to undo.
func (r *replica) Fill(ctx context.Context, sources []datanode.Replica, keys *partition.Keys) error {
	if _, err := keys.Contains(frontend.Key("")...); err != nil {
		return fmt.Errorf("the table is not partitioned by its key: %w", err)
	}
	for i := range sources { // Filled counts the folders
		if err := os.MkdirAll(r.sourceDir(i), 0o750); err != nil {
			return err
		}
	}
	for i, s := range sources {
		source, dir := s.(*replica), r.sourceDir(i)
		err := source.copyLog(ctx, dir)
		if errors.Is(err, errNotInLog) || errors.Is(err, fs.ErrNotExist) {
			if err = errors.Join(source.linkSnapshot(dir), datanode.SyncDir(r.sourcesDir()), datanode.SyncDir(r.info.Dir)); err == nil {
				err = source.copyLog(ctx, dir)
			}
		}
		if err != nil {
			return fmt.Errorf("copy region %s: %w", source.info.Region, err)
		}
	}
	return nil
}

// linkSnapshot replaces the files in dir by r's snapshot, and a log that begins there. The log
// exists only while it fits the snapshot.
func (r *replica) linkSnapshot(dir string) error {
	logPath, snapshotPath := filepath.Join(dir, logFile), filepath.Join(dir, snapshotFile)
	for _, path := range []string{logPath, logPath + ".tmp", snapshotPath} {
		if err := errors.Join(os.RemoveAll(path), datanode.SyncDir(dir)); err != nil {
			return err
		}
	}
	r.mu.RLock()
	r.filesMu.Lock()
	start, _, err := r.log.read(r.snapshotSeq, 0, 0)
	err = errors.Join(err, os.Link(r.snapshotPath(), snapshotPath))
	r.filesMu.Unlock()
	r.mu.RUnlock()
	if err != nil {
		return err
	}
	log, err := openLog(logPath+".tmp", true)
	if err != nil {
		return err
	}
	if err := errors.Join(log.reset(start), log.db.Close(), datanode.SyncDir(dir)); err != nil {
		return err
	}
	return errors.Join(os.Rename(logPath+".tmp", logPath), datanode.SyncDir(dir))
}

// copyLog appends r's entries to the log in dir. It returns errNotInLog if r lacks that log's end.
func (r *replica) copyLog(ctx context.Context, dir string) error {
	r.pinLog(sendTimeout)
	return withLog(dir, func(log *entryLog) error {
		for last := r.LogEnd().Seq; ctx.Err() == nil; {
			previous, entries, err := r.log.read(log.end.Load().Seq, last, batchBytes)
			if err == nil && previous != *log.end.Load() {
				err = errNotInLog
			}
			if err != nil || len(entries) == 0 {
				return err
			}
			if err := log.replaceAfter(previous, entries); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
}

// withLog calls use with the log in dir, or returns fs.ErrNotExist.
func withLog(dir string, use func(*entryLog) error) error {
	path := filepath.Join(dir, logFile)
	if _, err := os.Stat(path); err != nil {
		return err
	}
	log, err := openLog(path, false)
	if err != nil {
		return err
	}
	return errors.Join(use(log), log.db.Close())
}

// Filled implements datanode.Filler.
func (r *replica) Filled() (ends []datanode.Position, err error) {
	dirs, err := os.ReadDir(r.sourcesDir())
	for i := 0; i < len(dirs) && err == nil; i++ {
		err = withLog(r.sourceDir(i), func(log *entryLog) error {
			ends = append(ends, *log.end.Load())
			return nil
		})
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return ends, err
}
