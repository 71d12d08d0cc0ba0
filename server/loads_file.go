package server

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/history"
)

const (
	// loadsName is the file with the history of loads, and loadsPart is its unfinished successor.
	loadsName, loadsPart = "loads", "loads.part"
	// The pause between two saves is savePeriod, or longer to keep the mean below meanSaveRate.
	// saveRate limits one save. Both rates are in bytes per second.
	savePeriod, meanSaveRate, saveRate = time.Minute, 512 << 10, 16 << 20
	// saveSync is the most bytes that a sync of the raft log may have to wait for.
	saveSync = 2 << 20
	// lastSaveTime limits the save at an orderly stop. The previous file stays if it takes longer.
	lastSaveTime = time.Second
)

// loadsFile keeps the history of loads in the data folder. Its errors never stop the member.
type loadsFile struct {
	// floor is Config.MinFreeDisk. A save leaves twice as much free.
	floor atomic.Uint64
	// read is closed when the history has what the file had.
	read chan struct{}
	// saved is the number of the last record in the file, and size is the size of the file.
	saved uint64
	size  int64
}

// await waits until the file is read. It returns false if ctx ends first.
func (f *loadsFile) await(ctx context.Context) bool {
	select {
	case <-f.read:
		return true
	case <-ctx.Done():
		return false
	}
}

// keepLoads reads the saved history, and then saves it regularly and when ctx ends.
func (s *Server) keepLoads(ctx context.Context) {
	f := &s.services.pastFile
	if _, ok := s.services.member.Node.(*raftfsm.Node); !ok { // simulated nodes have no disk
		close(f.read)
		return
	}
	f.floor.Store(s.cfg.MinFreeDisk)
	status := s.services.member.Status()
	for ; status.ClusterID == 0; status = s.services.member.Status() {
		if !control.Pause(ctx, healthPeriod) {
			return
		}
	}
	origin := history.Origin{Cluster: status.ClusterID, Incarnation: status.Incarnation}
	_ = os.Remove(filepath.Join(s.cfg.DataDir, loadsPart)) // a crash may have left it
	if err := s.readLoads(ctx, origin); err != nil && !errors.Is(err, fs.ErrNotExist) && ctx.Err() == nil {
		s.cfg.Logger.Warn("the saved history of loads is ignored", "file", filepath.Join(s.cfg.DataDir, loadsName), "error", err)
	}
	close(f.read)
	failing := false
	for control.Pause(ctx, max(savePeriod, time.Duration(f.size/meanSaveRate)*time.Second)) {
		err := s.saveLoads(ctx, origin, saveSync*time.Second/saveRate)
		if err != nil && !failing && ctx.Err() == nil {
			s.cfg.Logger.Warn("the history of loads can't be saved", "error", err)
		}
		failing = err != nil
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastSaveTime)
	defer cancel()
	if err := s.saveLoads(last, origin, 0); err != nil {
		s.cfg.Logger.Info("the latest loads were not saved", "error", err)
	}
}

func (s *Server) readLoads(ctx context.Context, origin history.Origin) error {
	path := filepath.Join(s.cfg.DataDir, loadsName)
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
	if err := s.services.past.Load(ctx, file, info.Size(), origin); err != nil {
		return err
	}
	s.services.pastFile.saved, s.services.pastFile.size = s.services.past.Latest(), info.Size()
	return nil
}

// saveLoads replaces the file if the history has changed. It pauses after each saveSync bytes.
func (s *Server) saveLoads(ctx context.Context, origin history.Origin, pause time.Duration) error {
	f, latest := &s.services.pastFile, s.services.past.Latest()
	if latest == f.saved {
		return nil
	}
	part := filepath.Join(s.cfg.DataDir, loadsPart)
	file, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	w := &gentleWriter{ctx: ctx, file: file, pause: pause, reserve: 2 * f.floor.Load()}
	if err = errors.Join(s.services.past.Save(w, origin), file.Sync(), file.Close()); err == nil {
		err = os.Rename(part, filepath.Join(s.cfg.DataDir, loadsName))
	}
	if err != nil {
		return errors.Join(err, os.Remove(part))
	}
	f.saved, f.size = latest, w.written
	return disk.SyncDir(s.cfg.DataDir)
}

// gentleWriter writes a file, and leaves time and space on the disk for the raft log.
type gentleWriter struct {
	ctx     context.Context
	file    *os.File
	pause   time.Duration
	reserve uint64
	// written and synced count bytes.
	written, synced int64
}

func (w *gentleWriter) Write(p []byte) (int, error) {
	if w.written-w.synced >= saveSync {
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
