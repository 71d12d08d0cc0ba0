package raftfsm

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/raftlog"
)

// openStores opens the files of the member, and checks that they belong together. Then it creates
// the fsm and its flusher.
func (n *Node) openStores() error {
	if err := checkKinds(n.cfg.DataDir); err != nil {
		return err
	}
	if err := removeLeftovers(n.cfg.DataDir); err != nil {
		return err
	}
	if err := n.readMemberFile(); err != nil {
		return err
	}
	store, err := n.openLog()
	if err != nil {
		return err
	}
	n.store = store
	img, err := checkpoint.Open(checkpoint.Path(n.cfg.DataDir))
	if err != nil {
		return err
	}
	from, err := img.Load()
	if err != nil {
		return errors.Join(err, img.Close())
	}
	if err := n.checkVersion(from.View.Position().Version); err != nil {
		return errors.Join(err, img.Close())
	}
	if err := store.Reconcile(from.Index(), from.View.Position().Term); err != nil {
		return errors.Join(err, img.Close())
	}
	// The files must be durable before the member promises anything.
	if err := errors.Join(disk.SyncDir(n.cfg.DataDir), disk.SyncDir(filepath.Dir(n.cfg.DataDir))); err != nil {
		return errors.Join(err, img.Close())
	}
	n.fsm = fsm.New(fsm.Config{
		Dir: n.cfg.DataDir, Appliers: n.cfg.Appliers, CommandVersion: n.cfg.CommandVersion, CheckVersion: n.checkVersion,
		Limits: fsm.Limits{Flush: n.cfg.Timing.Flush, FlushBytes: n.cfg.Timing.FlushBytes, FlushReplay: n.cfg.Timing.FlushReplay},
		Log:    store, AfterCheckpoint: store.NoteEnd, Logger: n.log, Fail: n.fail, Closing: n.ctx.Done(),
		Watchdog: n.watch, Space: n.disk, WrapWrite: n.cfg.Disk, BeforeInstallCall: n.cfg.beforeInstallCall,
	}, img, from)
	store.SetPins(logstore.NewPins(n.cfg.Log.Bytes, n.fsm.EntryBytes, n.disk))
	return nil
}

func (n *Node) openLog() (*logstore.Store, error) {
	c := logstore.Config{
		Kind: cmp.Or(n.cfg.LogStore, logstore.Bolt), Fail: n.fail, Logger: raftlog.New(n.log),
		Watchdog: n.watch, Space: n.disk, Write: n.cfg.Disk, Synced: n.noteWrite, Stop: n.ctx.Done(),
		Wrap: n.cfg.wrapLog, WAL: n.cfg.wal,
	}
	if c.Kind == logstore.Bolt {
		if err := checkLost(logstore.Path(n.cfg.DataDir, c.Kind), checkpoint.Path(n.cfg.DataDir)); err != nil {
			return nil, err
		}
	}
	return logstore.Open(n.cfg.DataDir, c)
}

// noteWrite records a write of entries to this member's disk.
func (n *Node) noteWrite(w logstore.Write) {
	n.lastWrite.Store(&w)
	n.writes.note(w)
	if n.cfg.LogSynced != nil {
		n.cfg.LogSynced(w.Took)
	}
}

// checkLost returns an error if the log is an empty file although there is an image. A member
// writes its log before its first image, so the log must have lost its data.
func checkLost(logPath, imagePath string) error {
	log, err := os.Stat(logPath)
	if err != nil || log.Size() > 0 {
		return nil // Reconcile finds a missing log by the index of the image
	}
	if _, err := os.Stat(imagePath); err != nil {
		return nil // the member ended while it created its files
	}
	return disk.Damaged(logPath, "it is empty")
}

// readMemberFile reads the member file, and checks whether the member may go on.
func (n *Node) readMemberFile() error {
	_, hadLog, err := logstore.Find(n.cfg.DataDir)
	if err != nil {
		return err
	}
	if n.file, err = openMemberFile(n.cfg.DataDir); err != nil {
		return err
	}
	if moved := n.file.Moved; len(moved) > 0 {
		n.moved.Store(&moved)
	}
	if n.file.Ended != "" {
		return EndedError(n.file.Ended)
	}
	return n.checkFounded(hadLog)
}

func exists(path string) (bool, error) {
	_, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// claimLog returns an error if the log belongs to another folder. Such a log has the votes of
// another member, or of this member in another incarnation. If member.json was lost, the folder
// adopts the nonce in its log.
func (n *Node) claimLog() error {
	owner, err := n.store.Claim(n.file.Nonce)
	switch {
	case err != nil || owner == n.file.Nonce:
		return err
	case len(n.file.Founders) == 0 && n.file.ClusterID == 0: // member.json was lost
		return n.editFile(func(f *memberFile) { f.Nonce = owner })
	}
	return disk.Damaged(n.store.Path(), "it belongs to another member, or to an earlier data folder of this member. "+
		"With this log, the member would not know its own votes. Put the right log back, if you still have it")
}
