package raftfsm

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// File names in a data folder. Packages logstore and checkpoint define the names of their own
// files.
const (
	memberFileName    = "member.json"
	committedFileName = "committed"
)

// dataDirFileNames lists everything that a member keeps in its data folder. A restore or a recovery
// replaces all of it.
var dataDirFileNames = []string{checkpoint.FileName, logstore.BoltName, logstore.WALName, memberFileName, checkpoint.InstallFileName, checkpoint.CompactFileName, committedFileName}

// dataDirMarkers are the files and folders that identify a member's data folder. "wal" is left out,
// because other programs use that name too.
var dataDirMarkers = []string{memberFileName, logstore.BoltName, checkpoint.FileName, restoreStagingFolder, recoveryStagingFolder, restoredFolder}

// HasMember reports whether dir contains any file of a member. It also returns true if dir can't be
// inspected.
func HasMember(dir string) bool {
	return slices.ContainsFunc(dataDirMarkers, func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return !errors.Is(err, fs.ErrNotExist)
	})
}

// checkFileTypes returns an error if an entry of the data folder has the wrong type, such as a
// folder in place of a file. That happens when a container runtime is told to mount a file that
// doesn't exist. Opening such an entry would fail with a confusing error.
func checkFileTypes(dir string) error {
	for _, name := range dataDirFileNames {
		path := filepath.Join(dir, name)
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			return err
		}
		want, is := "a file", info.Mode().IsRegular()
		if name == logstore.WALName {
			want, is = "a folder", info.IsDir()
		}
		if !is {
			return fmt.Errorf("%s is %s, but must be %s, which the member creates itself. Remove what was put or mounted there. "+
				"If the member has run before, put its own %s back", path, describeFileType(info.Mode()), want, name)
		}
	}
	return nil
}

func describeFileType(mode fs.FileMode) string {
	switch {
	case mode.IsDir():
		return "a folder"
	case mode.IsRegular():
		return "a file"
	}
	return "a special file (" + mode.Type().String() + ")"
}

// Staging folders inside the data folder. Each exists only until its restore or recovery has moved
// all files into place.
const (
	restoreStagingFolder  = "restoring"
	recoveryStagingFolder = "recovering"
)

// lockRestoreFolder creates and locks the staging folder of a restore, and removes any files of an
// interrupted restore from it. Closing the returned file releases the lock.
func lockRestoreFolder(path string) (*os.File, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	// Ignore errors other than EWOULDBLOCK, because some network file systems can't lock folders.
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, errors.Join(fmt.Errorf("another restore is running in %s", filepath.Dir(path)), dir.Close())
	}
	names, err := dir.Readdirnames(0)
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(filepath.Join(path, name)))
	}
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return dir, nil
}

// recoveryTempFolder is the folder in which a recovery writes its new files before moving them into
// place.
const recoveryTempFolder = recoveryStagingFolder + ".part"

// removeTempFiles removes the temporary files of an interrupted snapshot install, compaction or
// recovery. That is safe, because the originals stay in place until an atomic rename. Call it
// before opening the other files, which may need the disk space. It does nothing if another process
// has locked the log.
func removeTempFiles(dir string) error {
	kind, there, err := logstore.Find(dir)
	if err != nil || !there {
		return err
	}
	path := logstore.LockPath(dir, kind)
	log, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // opening the log reports the problem
	}
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	switch err := syscall.Flock(int(log.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); {
	case errors.Is(err, syscall.EWOULDBLOCK):
		return nil
	case err != nil:
		return fmt.Errorf("lock %s: %w", path, err)
	}
	return errors.Join(os.RemoveAll(filepath.Join(dir, checkpoint.InstallFileName)), os.RemoveAll(filepath.Join(dir, checkpoint.CompactFileName)), os.RemoveAll(filepath.Join(dir, recoveryTempFolder)))
}

// checkNoPendingRestore returns an error if a restore or a recovery in dir was interrupted, because
// the files may be incomplete or a mix of old and new.
func checkNoPendingRestore(dir string) error {
	restoring, swapped := filepath.Join(dir, restoreStagingFolder), filepath.Join(dir, recoveryStagingFolder)
	switch there, err := exists(restoring); {
	case err != nil:
		return err
	case there:
		return fmt.Errorf("%s exists, so a restore is still running or was interrupted. If it was interrupted, empty %s and run metasrv restore again", restoring, dir)
	}
	if there, err := exists(swapped); err != nil || !there {
		return err
	}
	return fmt.Errorf("%s exists, so a recovery was interrupted while it replaced files. Move the files in the newest folder before-recovery-… "+
		"back into %s, and replace the files that have the same names. Then remove %s, and run metasrv recover again", swapped, dir, swapped)
}

// swapFiles moves the member's files from dir to backupDir, and replaces them with the files in
// newDir.
func swapFiles(dir, newDir, backupDir string) error {
	from := filepath.Join(dir, recoveryStagingFolder)
	if err := os.Mkdir(backupDir, 0o700); err != nil {
		return err
	}
	if err := errors.Join(os.Rename(newDir, from), disk.SyncDir(dir)); err != nil {
		return err
	}
	if err := moveFiles(dir, backupDir); err != nil {
		return err
	}
	return moveStagedFiles(dir, from)
}

// moveStagedFiles moves the member's files from the staging folder into dir, and removes the
// staging folder. checkNoPendingRestore fails as long as that folder exists.
func moveStagedFiles(dir, from string) error {
	if err := moveFiles(from, dir); err != nil {
		return err
	}
	return errors.Join(os.Remove(from), disk.SyncDir(dir))
}

// moveFiles moves a member's files from one folder to another, and syncs the destination.
func moveFiles(from, to string) error {
	for _, name := range dataDirFileNames {
		err := os.Rename(filepath.Join(from, name), filepath.Join(to, name))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return disk.SyncDir(to)
}
