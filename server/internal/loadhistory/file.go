package loadhistory

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/history"
)

const (
	// fileName is the name of the load history file. A save writes tempName and then renames it.
	fileName, tempName = "loads", "loads.part"
	// Saves are at least savePeriod apart, and further if needed to keep the average write rate
	// below meanSaveRate. saveRate limits the write rate during a save. Both rates are in bytes per
	// second.
	savePeriod, meanSaveRate, saveRate = time.Minute, 512 << 10, 16 << 20
	// syncBytes is the number of bytes written between fsyncs. It bounds the dirty data that can
	// delay an fsync of the raft log.
	syncBytes = 2 << 20
	// pollPeriod is the polling interval while waiting for the cluster id at startup.
	pollPeriod = 100 * time.Millisecond
	// lastSaveTimeout is the timeout of the final save at shutdown. On a timeout, the previous file
	// is kept.
	lastSaveTimeout = time.Second
)

// SetMinFreeDisk sets the free disk space, in bytes, that is reserved for the raft log.
func (k *Keeper) SetMinFreeDisk(bytes uint64) { k.minFreeDisk.Store(bytes) }

// awaitLoaded waits until the saved history is loaded. It returns false if ctx is done first.
func (k *Keeper) awaitLoaded(ctx context.Context) bool {
	select {
	case <-k.loaded:
		return true
	case <-ctx.Done():
		return false
	}
}

// Persist loads the history from dir, then saves it periodically and once more when ctx is done. If
// dir is empty, nothing is persisted.
func (k *Keeper) Persist(ctx context.Context, dir string) {
	if k.dir = dir; dir == "" {
		close(k.loaded)
		return
	}
	status := k.member.Status()
	for ; status.ClusterID == 0; status = k.member.Status() {
		if !control.Pause(ctx, pollPeriod) {
			return
		}
	}
	origin := history.Origin{Cluster: status.ClusterID, Incarnation: status.Incarnation}
	_ = os.Remove(filepath.Join(k.dir, tempName)) // a crash may have left it
	if err := k.readLoads(ctx, origin); err != nil && !errors.Is(err, fs.ErrNotExist) && ctx.Err() == nil {
		k.member.Log().Warn("the saved history of loads is ignored", "file", filepath.Join(k.dir, fileName), "error", err)
	}
	close(k.loaded)
	failing := false
	for control.Pause(ctx, max(savePeriod, time.Duration(k.size/meanSaveRate)*time.Second)) {
		err := k.saveLoads(ctx, origin, syncBytes*time.Second/saveRate)
		if err != nil && !failing && ctx.Err() == nil {
			k.member.Log().Warn("the history of loads can't be saved", "error", err)
		}
		failing = err != nil
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastSaveTimeout)
	defer cancel()
	if err := k.saveLoads(last, origin, 0); err != nil {
		k.member.Log().Info("the latest loads were not saved", "error", err)
	}
}

func (k *Keeper) readLoads(ctx context.Context, origin history.Origin) error {
	path := filepath.Join(k.dir, fileName)
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return errors.New("it is not a file")
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // the file is read-only
	if err := k.Store.Load(ctx, file, info.Size(), origin); err != nil {
		return err
	}
	k.saved, k.size = k.Store.Latest(), info.Size()
	return nil
}

// saveLoads atomically rewrites the history file if the history has changed. It sleeps for pause
// after every syncBytes bytes.
func (k *Keeper) saveLoads(ctx context.Context, origin history.Origin, pause time.Duration) error {
	latest := k.Store.Latest()
	if latest == k.saved {
		return nil
	}
	part := filepath.Join(k.dir, tempName)
	file, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	w := &throttledWriter{ctx: ctx, file: file, pause: pause, reserve: 2 * k.minFreeDisk.Load()}
	if err = errors.Join(k.Store.Save(w, origin), file.Sync(), file.Close()); err == nil {
		err = os.Rename(part, filepath.Join(k.dir, fileName))
	}
	if err != nil {
		return errors.Join(err, os.Remove(part))
	}
	k.saved, k.size = latest, w.written
	return disk.SyncDir(k.dir)
}

// throttledWriter rate-limits writes to a file and fails if disk space is low, to protect the raft
// log on the same disk.
type throttledWriter struct {
	ctx     context.Context
	file    *os.File
	pause   time.Duration
	reserve uint64
	// written is the number of bytes written, and synced is its value at the last fsync.
	written, synced int64
}

func (w *throttledWriter) Write(p []byte) (int, error) {
	if w.written-w.synced >= syncBytes {
		if err := w.file.Sync(); err != nil {
			return 0, err
		}
		w.synced = w.written
		control.Pause(w.ctx, w.pause)
	}
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	if free, err := disk.FreeSpace(filepath.Dir(w.file.Name())); err == nil && free < w.reserve+uint64(len(p)) {
		return 0, errors.New("the disk has less free space than twice --min-free-disk")
	}
	n, err := w.file.Write(p)
	w.written += int64(n)
	return n, err
}
