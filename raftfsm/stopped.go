package raftfsm

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// StoppedMember gives offline access to the data folder of a member that is not running. Package
// offline builds its restore and recovery commands on it.
type StoppedMember struct {
	MemberID string
	// RaftAddr is the address at which other members will dial the member.
	RaftAddr string
	// DataDir is the data folder of the member.
	DataDir  string
	Appliers []state.Applier
	// LogStore is the log format to use when a new data folder is created.
	LogStore logstore.Kind
}

// SavedState is a state that was read from a snapshot or from a stopped member.
type SavedState struct {
	Found // an alias of StateSummary; the field name is part of the API
	state *checkpoint.State
}

// StateSummary summarizes the state that a restore or a recovery starts from.
type StateSummary struct {
	ClusterID, Generation uint64
	// Rehearsal is true if the state comes from a rehearsal of a restore.
	Rehearsal bool
	// Index, Term and Revision identify the last entry that the state includes.
	Index, Term, Revision uint64
	// Keys is the number of keys in the state.
	Keys int
	// Replayed is the number of log entries that were replayed on top of the checkpoint. Some of
	// them may never have been committed.
	Replayed uint64
	// LastAt is when the last replayed entry was appended, by its leader's clock. It is zero if
	// unknown.
	LastAt time.Time
	// Members are the members of the cluster before the restore or recovery.
	Members []Member
	// LogStore is the member's log format. The member must be restarted with the same format.
	LogStore logstore.Kind
	// Warnings are messages for the operator of the restore or recovery. This package leaves the
	// field empty for its callers to fill.
	Warnings []string
}

// ReadSnapshot decodes and verifies the snapshot in r.
func ReadSnapshot(r io.Reader) (*SavedState, error) {
	a, err := checkpoint.ReadSnapshot(r)
	if err != nil {
		return nil, err
	}
	return &SavedState{summarizeState(a), a}, nil
}

// EmptyState returns an empty state with the given cluster id, for rebuilding a cluster whose data
// is lost.
func EmptyState(clusterID uint64) *SavedState {
	a := &checkpoint.State{View: machine.NewEmptyView(clusterID)}
	return &SavedState{summarizeState(a), a}
}

// Create restores a saved state as a new single-member cluster. The data folder must be absent or
// empty. The caller sets Origin, KeepIDs, Adopters and Rehearsal in opts.
func (o StoppedMember) Create(from *SavedState, opts machine.RestoreOptions) error {
	if err := o.CheckEmpty(); err != nil {
		return err
	}
	// Stage the files in a subfolder. The data folder itself can't be replaced by a rename, because
	// it may be a mount point or a symlink.
	tempDir := filepath.Join(o.DataDir, restoreStagingFolder)
	claimed, err := lockRestoreFolder(tempDir)
	if err != nil {
		return err
	}
	defer func() { _ = claimed.Close() }() // releases the lock
	if err := o.writeRestoredDataDir(tempDir, from.state, opts); err != nil {
		return errors.Join(err, os.RemoveAll(tempDir))
	}
	if err := o.CheckEmpty(); err != nil { // a member was started there meanwhile
		return errors.Join(err, os.RemoveAll(tempDir))
	}
	return errors.Join(moveStagedFiles(o.DataDir, tempDir), disk.SyncDir(filepath.Dir(filepath.Clean(o.DataDir))))
}

// CheckEmpty returns an error if the data folder is not empty. It ignores lost+found and the
// staging folder of an interrupted restore.
func (o StoppedMember) CheckEmpty() error {
	dir := o.DataDir
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	restoring := slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() == restoreStagingFolder })
	for _, e := range entries {
		switch name := e.Name(); {
		case name == restoreStagingFolder, name == "lost+found":
		case restoring:
			return fmt.Errorf("%s has files of a restore that is still running or was interrupted. If it was interrupted, empty %s and restore again", dir, dir)
		default:
			return fmt.Errorf("%s is not empty (it has %s). A snapshot can only be restored into an empty folder", dir, name)
		}
	}
	return err
}

// Replace is like Create, but for a member with data. It moves the old files to a subfolder and
// returns the subfolder's path.
func (o StoppedMember) Replace(from *SavedState, opts machine.RestoreOptions) (backupDir string, err error) {
	o.LogStore = from.LogStore
	// Remove the temporary folder that an interrupted Replace may have left. That is safe, because
	// the original files are untouched as long as this folder exists.
	tempDir := filepath.Join(o.DataDir, recoveryTempFolder)
	if err := os.RemoveAll(tempDir); err != nil {
		return "", err
	}
	if err := o.writeRestoredDataDir(tempDir, from.state, opts); err != nil {
		return "", errors.Join(err, os.RemoveAll(tempDir))
	}
	backupDir = filepath.Join(o.DataDir, "before-recovery-"+time.Now().UTC().Format("20060102T150405Z"))
	return backupDir, swapFiles(o.DataDir, tempDir, backupDir)
}

// logKind returns the log format of the member. It returns an error if the folder doesn't belong to
// a member, or is not complete.
func (o StoppedMember) logKind() (logstore.Kind, error) {
	if err := checkNoPendingRestore(o.DataDir); err != nil {
		return "", err
	}
	if err := checkFileTypes(o.DataDir); err != nil {
		return "", err
	}
	kind, there, err := logstore.Find(o.DataDir)
	if err == nil && !there {
		err = fmt.Errorf("%s has no log of a member", o.DataDir)
	}
	return kind, err
}

// withStorage opens the member's files, calls fn, and closes them.
func (o StoppedMember) withStorage(fn func(*storage) error) (err error) {
	cfg := Config{MemberID: o.MemberID, DataDir: o.DataDir, Appliers: o.Appliers, LogStore: o.LogStore, Member: &storagepb.MemberRecord{RaftAddr: o.RaftAddr}}
	cfg.setDefaults()
	cfg.Timing.FlushBytes = math.MaxInt / 2 // disable backpressure, because no checkpoints are written offline
	st := &storage{cfg: &cfg, log: cfg.Logger, life: newLifecycle(cfg.Logger)}
	defer st.life.cancel()
	defer func() { err = errors.Join(err, st.close(true)) }()
	if err := st.open(); err != nil {
		return err
	}
	return fn(st)
}

// Read returns the member's state after replaying its whole log. The state's index and term are
// raised to the member's last log index and current term, so that the recovered cluster reuses
// neither. SavedState.Found reports the original values.
func (o StoppedMember) Read() (saved *SavedState, err error) {
	if o.LogStore, err = o.logKind(); err != nil {
		return nil, err
	}
	err = o.withStorage(func(st *storage) error {
		a, found, err := st.replayLog()
		found.LogStore = o.LogStore
		saved = &SavedState{found, a}
		return err
	})
	if err != nil {
		return nil, err
	}
	return saved, nil
}

func (st *storage) replayLog() (a *checkpoint.State, found StateSummary, err error) {
	from := st.fsm.Applied.Index()
	last, err := st.store.LastIndex()
	if err != nil {
		return nil, found, err
	}
	var entry raft.Log
	for i := from + 1; i <= last && st.life.err() == nil; i++ {
		entry = raft.Log{}
		if err := st.replayEntry(i, &entry); err != nil {
			return nil, found, err
		}
	}
	if err := st.life.err(); err != nil {
		return nil, found, err
	}
	a = st.fsm.Applied.Load()
	found = summarizeState(a)
	found.LastAt, found.Replayed = entry.AppendedAt, max(last, from)-from
	term, err := st.store.GetUint64(logstore.KeyCurrentTerm)
	if err != nil {
		return nil, found, err
	}
	pos := a.View.Position()
	pos.Index, pos.Term = max(pos.Index, last), max(pos.Term, term)
	return &checkpoint.State{View: a.View.WithPosition(pos), Configuration: a.Configuration, ConfigurationIndex: a.ConfigurationIndex}, found, nil
}

// replayEntry reads the log entry at index into entry and applies it.
func (st *storage) replayEntry(index uint64, entry *raft.Log) error {
	if err := st.store.GetLog(index, entry); err != nil {
		return err
	}
	switch entry.Type {
	case raft.LogCommand:
		st.fsm.Apply(entry)
	case raft.LogConfiguration:
		st.fsm.StoreConfiguration(index, raft.DecodeConfiguration(entry.Data))
	}
	return nil
}

func summarizeState(a *checkpoint.State) StateSummary {
	pos, cluster := a.View.Position(), machine.Cluster(a.View)
	found := StateSummary{
		ClusterID: cluster.GetClusterId(), Generation: cluster.GetGeneration(), Rehearsal: machine.IsRehearsal(a.View),
		Index: pos.Index, Term: pos.Term, Revision: pos.Revision, Keys: a.View.Len(),
	}
	for _, s := range a.Configuration.Servers {
		record, known := machine.Member(a.View, string(s.ID))
		if !known {
			record = &storagepb.MemberRecord{Id: string(s.ID), RaftAddr: string(s.Address)}
		}
		found.Members = append(found.Members, Member{Record: record, Voter: isVoter(s)})
	}
	return found
}

// writeRestoredDataDir writes the files of a restored single-member cluster to dir. It fills in the
// new incarnation id, the member, the former voters and the time in opts.
func (o StoppedMember) writeRestoredDataDir(dir string, from *checkpoint.State, opts machine.RestoreOptions) error {
	opts.Incarnation, opts.Member = randomID(), o.MemberID
	for _, s := range from.Configuration.Servers {
		if isVoter(s) {
			opts.Voters = append(opts.Voters, string(s.ID))
		}
	}
	// The restored cluster's id counters are derived from the wall clock, one id per tick. Wait for
	// the next tick before returning, so that an immediate second restore doesn't reuse the same
	// ids.
	const tick = time.Second / time.Duration(state.TableIDRate)
	now := time.Now()
	defer time.Sleep(time.Until(now.Truncate(tick).Add(tick)))
	opts.WallTimeMs = now.UnixMilli()
	view, err := machine.Restore(from.View, opts)
	if err != nil {
		return err
	}
	pos := view.Position()
	a := &checkpoint.State{
		View: view, ConfigurationIndex: pos.Index,
		Configuration: raft.Configuration{Servers: []raft.Server{{
			Suffrage: raft.Voter, ID: raft.ServerID(o.MemberID), Address: raft.ServerAddress(o.RaftAddr),
		}}},
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := checkpoint.Create(checkpoint.Path(dir), a, checkpoint.CallWithoutTimeout); err != nil {
		return err
	}
	if err := o.createEmptyLog(dir, pos.Term); err != nil {
		return err
	}
	file, err := openMemberFile(dir)
	if err != nil {
		return err
	}
	file.ClusterID, file.Incarnation = machine.ClusterID(view), opts.Incarnation
	return errors.Join(file.save(), disk.SyncDir(filepath.Dir(dir)))
}

// createEmptyLog creates an empty log in dir, with term as raft's current term.
func (o StoppedMember) createEmptyLog(dir string, term uint64) error {
	store, err := logstore.Open(dir, logstore.Config{Kind: cmp.Or(o.LogStore, logstore.Bolt), Fail: func(error) {}, Logger: hclog.NewNullLogger()})
	if err != nil {
		return err
	}
	return errors.Join(store.SetUint64(logstore.KeyCurrentTerm, term), store.Close())
}
