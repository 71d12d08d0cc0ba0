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
	// fileName is the name of the load history file. A save writes tempFileName and then renames
	// it.
	fileName, tempFileName = "loads", "loads.part"
	// savePeriod is the minimum interval between saves. The interval grows for large files, to keep
	// the average write rate below meanSaveBytesPerSec. peakSaveBytesPerSec limits the write rate
	// during a save. Both rates are in bytes per second.
	savePeriod, meanSaveBytesPerSec, peakSaveBytesPerSec = time.Minute, 512 << 10, 16 << 20
	// bytesPerSync is the number of bytes written between fsyncs. It bounds the dirty data that can
	// delay an fsync of the raft log.
	bytesPerSync = 2 << 20
	// clusterIDPollInterval is the polling interval while waiting for the cluster id at startup.
	clusterIDPollInterval = 100 * time.Millisecond
	// finalSaveTimeout is the timeout of the final save at shutdown. On a timeout, the previous
	// file is kept.
	finalSaveTimeout = time.Second
)

// SetMinFreeDisk sets the free disk space, in bytes, that is reserved for the raft log.
func (k *Replicator) SetMinFreeDisk(bytes uint64) { k.minFreeDisk.Store(bytes) }

// awaitLoaded waits until the saved history is loaded. It returns false if ctx is done first.
func (k *Replicator) awaitLoaded(ctx context.Context) bool {
	select {
	case <-k.loaded:
		return true
	case <-ctx.Done():
		return false
	}
}

// Persist loads the history from dir, then saves it periodically and once more when ctx is done. If
// dir is empty, nothing is persisted.
func (k *Replicator) Persist(ctx context.Context, dir string) {
	if k.dir = dir; dir == "" {
		close(k.loaded)
		return
	}
	status := k.member.Status()
	for ; status.ClusterID == 0; status = k.member.Status() {
		if !control.Pause(ctx, clusterIDPollInterval) {
			return
		}
	}
	origin := history.Origin{Cluster: status.ClusterID, Incarnation: status.Incarnation}
	_ = os.Remove(filepath.Join(k.dir, tempFileName)) // a crash may have left it
	if err := k.loadFile(ctx, origin); err != nil && !errors.Is(err, fs.ErrNotExist) && ctx.Err() == nil {
		k.member.Log().Warn("the saved history of loads is ignored", "file", filepath.Join(k.dir, fileName), "error", err)
	}
	close(k.loaded)
	failing := false
	for control.Pause(ctx, max(savePeriod, time.Duration(k.fileSize/meanSaveBytesPerSec)*time.Second)) {
		err := k.saveFile(ctx, origin, bytesPerSync*time.Second/peakSaveBytesPerSec)
		if err != nil && !failing && ctx.Err() == nil {
			k.member.Log().Warn("the history of loads can't be saved", "error", err)
		}
		failing = err != nil
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalSaveTimeout)
	defer cancel()
	if err := k.saveFile(last, origin, 0); err != nil {
		k.member.Log().Info("the latest loads were not saved", "error", err)
	}
}

func (k *Replicator) loadFile(ctx context.Context, origin history.Origin) error {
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
	k.savedSeq, k.fileSize = k.Store.Latest(), info.Size()
	return nil
}

// saveFile atomically rewrites the history file if the history has changed. To throttle the write,
// it sleeps for the given duration after each intermediate fsync.
func (k *Replicator) saveFile(ctx context.Context, origin history.Origin, pause time.Duration) error {
	latest := k.Store.Latest()
	if latest == k.savedSeq {
		return nil
	}
	part := filepath.Join(k.dir, tempFileName)
	file, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	w := &throttledWriter{ctx: ctx, file: file, pause: pause, minFreeBytes: 2 * k.minFreeDisk.Load()}
	if err = errors.Join(k.Store.Save(w, origin), file.Sync(), file.Close()); err == nil {
		err = os.Rename(part, filepath.Join(k.dir, fileName))
	}
	if err != nil {
		return errors.Join(err, os.Remove(part))
	}
	k.savedSeq, k.fileSize = latest, w.written
	return disk.SyncDir(k.dir)
}

// throttledWriter rate-limits writes to a file and fails if disk space is low, to protect the raft
// log on the same disk.
type throttledWriter struct {
	ctx          context.Context
	file         *os.File
	pause        time.Duration
	minFreeBytes uint64
	// written is the number of bytes written, and synced is its value at the last fsync.
	written, synced int64
}

func (w *throttledWriter) Write(p []byte) (int, error) {
	if w.written-w.synced >= bytesPerSync {
		if err := w.file.Sync(); err != nil {
			return 0, err
		}
		w.synced = w.written
		control.Pause(w.ctx, w.pause)
	}
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	if free, err := disk.FreeSpace(filepath.Dir(w.file.Name())); err == nil && free < w.minFreeBytes+uint64(len(p)) {
		return 0, errors.New("the disk has less free space than twice --min-free-disk")
	}
	n, err := w.file.Write(p)
	w.written += int64(n)
	return n, err
}
