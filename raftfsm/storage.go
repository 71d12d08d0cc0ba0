package raftfsm

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/raftlog"
)

// storage holds a member's open files: member.json, the log, and the FSM with its checkpoint.
// Offline commands use it without a Node.
type storage struct {
	cfg  *Config
	log  *slog.Logger
	life *lifecycle

	// watchdog and disk are nil for offline commands.
	watchdog *disk.Watchdog
	disk     *disk.Space
	// These fields are set by the open method.
	file  *memberFile
	store *logstore.Store
	fsm   *fsm.FSM
	// recentWrites has the writes of the latest entries, by their index modulo its length.
	recentWrites [maxEntriesInFlight]atomic.Pointer[logstore.Write]
	writes       writeLatencyTracker
}

// newStorage returns the storage of a running member. It opens no file yet.
func newStorage(cfg *Config, log *slog.Logger, life *lifecycle) *storage {
	space := disk.NewSpace(cfg.MemberID, cfg.DataDir, cfg.MinFreeDisk, log)
	space.Gone = life.fail
	if cfg.freeSpace != nil {
		space.Free = cfg.freeSpace
	}
	return &storage{cfg: cfg, log: log, life: life, disk: space, watchdog: disk.NewWatchdog(cfg.Timing.DiskTimeout, life.fail)}
}

// open opens the files of the member, and checks that they belong together. Then it creates the fsm
// and its checkpointer.
func (st *storage) open() error {
	if err := checkFileTypes(st.cfg.DataDir); err != nil {
		return err
	}
	if err := removeTempFiles(st.cfg.DataDir); err != nil {
		return err
	}
	if err := st.readMemberFile(); err != nil {
		return err
	}
	store, err := st.openLog()
	if err != nil {
		return err
	}
	st.store = store
	file, err := checkpoint.Open(checkpoint.Path(st.cfg.DataDir))
	if err != nil {
		return err
	}
	from, err := file.Load()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	if err := st.cfg.checkVersion(from.View.Position().Version); err != nil {
		return errors.Join(err, file.Close())
	}
	if err := store.Reconcile(from.Index(), from.View.Position().Term); err != nil {
		return errors.Join(err, file.Close())
	}
	// Sync the folders, so that new files are durable before the member votes or acknowledges
	// entries.
	if err := errors.Join(disk.SyncDir(st.cfg.DataDir), disk.SyncDir(filepath.Dir(st.cfg.DataDir))); err != nil {
		return errors.Join(err, file.Close())
	}
	st.fsm = fsm.New(fsm.Config{
		Dir: st.cfg.DataDir, Appliers: st.cfg.Appliers, CommandVersion: st.cfg.CommandVersion, CheckVersion: st.cfg.checkVersion,
		Limits: fsm.CheckpointLimits{Flush: st.cfg.Timing.Flush, FlushBytes: st.cfg.Timing.FlushBytes, FlushReplay: st.cfg.Timing.FlushReplay},
		Log:    store, AfterCheckpoint: store.PersistLastIndex, Logger: st.log, Fail: st.life.fail, Closing: st.life.ctx.Done(),
		Watchdog: st.watchdog, Space: st.disk, WrapWrite: st.cfg.Disk, BeforeInstallCall: st.cfg.beforeInstallCall,
	}, file, from)
	store.SetPins(logstore.NewPins(st.cfg.Log.Bytes, st.fsm.EntryBytes, st.disk))
	return nil
}

func (st *storage) openLog() (*logstore.Store, error) {
	c := logstore.Config{
		Kind: cmp.Or(st.cfg.LogStore, logstore.Bolt), Fail: st.life.fail, Logger: raftlog.New(st.log),
		Watchdog: st.watchdog, Space: st.disk, Write: st.cfg.Disk, Synced: st.recordWrite, Stop: st.life.ctx.Done(),
		Wrap: st.cfg.wrapLog, WAL: st.cfg.wal,
	}
	if c.Kind == logstore.Bolt {
		if err := checkLogNotEmpty(logstore.Path(st.cfg.DataDir, c.Kind), checkpoint.Path(st.cfg.DataDir)); err != nil {
			return nil, err
		}
	}
	return logstore.Open(st.cfg.DataDir, c)
}

// recordWrite records the timing of a log write, for traces, metrics and slow disk detection.
func (st *storage) recordWrite(w logstore.Write) {
	for index := w.First; index <= w.Last; index++ {
		st.recentWrites[index%maxEntriesInFlight].Store(&w)
	}
	st.writes.record(w)
	if st.cfg.LogSynced != nil {
		st.cfg.LogSynced(w.Took)
	}
}

// checkLogNotEmpty returns an error if the log is an empty file although there is a checkpoint. A
// member writes its log before its first checkpoint, so the log must have lost its data.
func checkLogNotEmpty(logPath, imagePath string) error {
	log, err := os.Stat(logPath)
	if err != nil || log.Size() > 0 {
		return nil // Store.Reconcile detects a missing log
	}
	if _, err := os.Stat(imagePath); err != nil {
		return nil // the member stopped while it created its files
	}
	return disk.Damaged(logPath, "it is empty")
}

// readMemberFile reads member.json. It returns an error if the member was removed or has lost its
// log.
func (st *storage) readMemberFile() error {
	_, hadLog, err := logstore.Find(st.cfg.DataDir)
	if err != nil {
		return err
	}
	if st.file, err = openMemberFile(st.cfg.DataDir); err != nil {
		return err
	}
	if st.file.EndReason != "" {
		return MembershipEndedError(st.file.EndReason)
	}
	return st.checkLogExists(hadLog)
}

func exists(path string) (bool, error) {
	_, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// checkLogOwner returns an error if the log belongs to another data folder, and so holds the wrong
// votes. It compares the folder ids (nonces) in the log and in member.json. If member.json was lost
// and recreated, the log's nonce is copied into it.
func (st *storage) checkLogOwner() error {
	owner, err := st.store.LoadOrStoreOwner(st.file.Nonce)
	switch {
	case err != nil || owner == st.file.Nonce:
		return err
	case len(st.file.InitialNonces) == 0 && st.file.ClusterID == 0: // member.json was lost
		return st.file.edit(func(f *memberFile) { f.Nonce = owner })
	}
	return disk.Damaged(st.store.Path(), "it belongs to another member, or to an earlier data folder of this member. "+
		"With this log, the member would not know its own votes. Put the right log back, if you still have it")
}

// checkLogExists returns an error if a member has bootstrapped its cluster before, but has no log.
func (st *storage) checkLogExists(hadLog bool) error {
	if len(st.file.InitialNonces) > 0 && !hadLog {
		return fmt.Errorf("%s says that member %s has bootstrapped its cluster, but its log is missing. Without its log, the member must not vote again. %s",
			st.file.path, st.cfg.MemberID, st.cfg.memberReplacementAdvice(st.cfg.Member.GetRaftAddr()))
	}
	return nil
}

// close closes the files that are open. It writes a last checkpoint unless skipCheckpoint is set.
func (st *storage) close(skipCheckpoint bool) (err error) {
	if st.fsm != nil {
		err = st.fsm.Checkpoints.Close(skipCheckpoint)
	}
	if st.store != nil {
		err = errors.Join(err, st.store.Close())
	}
	return err
}

// writeOf returns the write of the entry at index, or the zero value if it is no longer known.
func (st *storage) writeOf(index uint64) logstore.Write {
	if w := st.recentWrites[index%maxEntriesInFlight].Load(); w != nil && w.First <= index && index <= w.Last {
		return *w
	}
	return logstore.Write{}
}
