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
	// fileName is the file with the load history, and tempName is the temporary file of a save.
	fileName, tempName = "loads", "loads.part"
	// The pause between two saves is savePeriod, or longer to keep the mean below meanSaveRate.
	// saveRate limits one save. Both rates are in bytes per second.
	savePeriod, meanSaveRate, saveRate = time.Minute, 512 << 10, 16 << 20
	// syncBytes is the maximum number of bytes that a sync of the raft log may have to wait for.
	syncBytes = 2 << 20
	// pollPeriod is the time between two checks whether the cluster is known.
	pollPeriod = 100 * time.Millisecond
	// lastSaveTimeout limits the save at a graceful shutdown. The previous file stays if it takes
	// longer.
	lastSaveTimeout = time.Second
)

// SetMinFreeDisk changes the free space, in bytes, that the raft log needs.
func (k *Keeper) SetMinFreeDisk(bytes uint64) { k.minFreeDisk.Store(bytes) }

// awaitLoaded waits until the file is read. It returns false if ctx ends first.
func (k *Keeper) awaitLoaded(ctx context.Context) bool {
	select {
	case <-k.loaded:
		return true
	case <-ctx.Done():
		return false
	}
}

// Persist reads the saved history, and then saves it regularly and when ctx ends. If dir is
// empty, the history stays in memory.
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
	defer func() { _ = file.Close() }() // nothing is written through it
	if err := k.Store.Load(ctx, file, info.Size(), origin); err != nil {
		return err
	}
	k.saved, k.size = k.Store.Latest(), info.Size()
	return nil
}

// saveLoads replaces the file if the history has changed. It pauses after each syncBytes bytes.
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

// throttledWriter writes a file, and leaves time and space on the disk for the raft log.
type throttledWriter struct {
	ctx     context.Context
	file    *os.File
	pause   time.Duration
	reserve uint64
	// written and synced count bytes.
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
