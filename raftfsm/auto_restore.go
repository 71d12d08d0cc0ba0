package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// A running member restores into a subfolder, so that it responds to probes and peers meanwhile. It
// polls its peers once more, commits the restore by renaming the subfolder, and stops. The next
// Open moves the files into place. A kill before the rename leaves an empty member.

const (
	restoredFolder     = "restored-at-start"
	restoredTempFolder = restoredFolder + ".part"
	// restoreRetryInterval is the time between two attempts of a restore that fails.
	restoreRetryInterval = 10 * time.Second
)

// ErrRestored is the error of a Node whose AutoConfig.Restore has succeeded. The caller must close
// the Node and open it again.
var ErrRestored = errors.New("the cluster was restored, and the member must be opened again")

// RestoreTarget tells AutoConfig.Restore what to create.
type RestoreTarget struct {
	// Dir is the data folder to create.
	Dir string
	// RaftAddr is the advertised address of the member.
	RaftAddr string
	// ClusterID is the cluster that the member or one of its peers expects, or 0.
	ClusterID uint64
	// Nonce identifies the member's empty data folder. It stays the same if the process is killed.
	Nonce uint64
}

// tryRestore takes the next step of the restore. All peers have just confirmed that they are empty.
func (a *autoStarter) tryRestore(ctx context.Context, expected uint64) (joinWait, error) {
	dir := a.cfg.DataDir
	temp := filepath.Join(dir, restoredTempFolder)
	if a.restoreStaged {
		if err := errors.Join(os.Rename(temp, filepath.Join(dir, restoredFolder)), disk.SyncDir(dir)); err != nil {
			return joinWait{}, err
		}
		return joinWait{}, ErrRestored
	}
	running := joinWait{reason: "its restore to finish", command: awaitJoinCommand}
	if a.restoreErr == nil {
		a.waitReason.Store(&running)
	}
	if time.Since(a.restoreFailedAt) >= restoreRetryInterval {
		a.restoreErr = a.cfg.Auto.Restore(ctx, RestoreTarget{Dir: temp, RaftAddr: a.self.raftAddr(), ClusterID: expected, Nonce: a.file.Nonce})
		if a.restoreErr == nil {
			a.restoreStaged = true
			return running, nil
		}
		a.restoreFailedAt = time.Now()
	}
	return joinWait{reason: "a usable --restore-from: " + a.restoreErr.Error()}, os.RemoveAll(temp)
}

// waitForRestoreBy describes the wait for the first initial member, whose response is first.
func waitForRestoreBy(first *peerpb.HistoryResponse) joinWait {
	id, empty := first.GetMemberId(), first.GetEmpty()
	if !empty.GetRestores() {
		return joinWait{reason: fmt.Sprintf("a restore by member %s, which lacks the --restore-from of other members. Restart it with that setting", id)}
	}
	return joinWait{reason: fmt.Sprintf("a restore by member %s, which waits for %s", id, empty.GetWaitsFor()), command: empty.GetCommand()}
}

// installRestoredFiles replaces the files of an empty member with the files of a committed restore,
// and discards an uncommitted restore. It can be repeated after a crash.
func installRestoredFiles(dir string) error {
	if err := os.RemoveAll(filepath.Join(dir, restoredTempFolder)); err != nil {
		return err
	}
	from := filepath.Join(dir, restoredFolder)
	entries, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name()))) // a rename can't replace a folder
	}
	if err != nil {
		return err
	}
	return moveStagedFiles(dir, from)
}
