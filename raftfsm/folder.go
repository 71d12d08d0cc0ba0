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

// The names in a data folder. Packages logstore and checkpoint name their own files.
const (
	memberFileName = "member.json"
	committedName  = "committed"
)

// fileNames lists everything that a member keeps in its data folder. A restore or a recovery
// replaces all of it.
var fileNames = []string{checkpoint.FileName, logstore.BoltName, logstore.WALName, memberFileName, checkpoint.InstallName, checkpoint.CompactName, committedName}

// markerNames are the names by which a folder with data of a member is recognized. Other programs
// have a folder "wal", too.
var markerNames = []string{memberFileName, logstore.BoltName, checkpoint.FileName, restoringFolder, recoveringFolder}

// HasMember reports whether a data folder has files of a member, even if some of them are missing.
// It returns true if that can't be found out.
func HasMember(dir string) bool {
	return slices.ContainsFunc(markerNames, func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return !errors.Is(err, fs.ErrNotExist)
	})
}

// checkFileTypes returns an error if something in the data folder has the wrong type, such as a
// folder in place of a file. Container runtimes create a folder when they are told to mount a file
// that doesn't exist. The error of the operating system would not explain that.
func checkFileTypes(dir string) error {
	for _, name := range fileNames {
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

// A data folder contains one of these folders until a restore or a recovery has moved all files to
// their places.
const (
	restoringFolder  = "restoring"
	recoveringFolder = "recovering"
)

// lockRestoreFolder creates a folder for the files of a restore. It empties the folder of an
// interrupted restore. While the returned file is open, other processes can't lock the folder.
func lockRestoreFolder(path string) (*os.File, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	// Some network drives can't lock folders.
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

// recoveryTempFolder is the folder in which a recovery prepares its files before it moves any of
// them to their places.
const recoveryTempFolder = recoveringFolder + ".part"

// removeLeftovers removes unfinished files of an earlier process: a partly written checkpoint, and
// the files of an interrupted recovery. The originals stay in place until a single rename, so
// nothing needs the unfinished files. They are removed first, because opening the other files may
// take space. If another process has locked the log, removeLeftovers removes nothing.
func removeLeftovers(dir string) error {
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
	return errors.Join(os.RemoveAll(filepath.Join(dir, checkpoint.InstallName)), os.RemoveAll(filepath.Join(dir, checkpoint.CompactName)), os.RemoveAll(filepath.Join(dir, recoveryTempFolder)))
}

// checkNoPendingRestore returns an error if a restore or a recovery was interrupted. Then files may
// be missing, or may belong to different incarnations of the cluster.
func checkNoPendingRestore(dir string) error {
	restoring, swapped := filepath.Join(dir, restoringFolder), filepath.Join(dir, recoveringFolder)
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

// swapFiles moves the files in dir to kept, and the files in ready to dir.
func swapFiles(dir, ready, kept string) error {
	from := filepath.Join(dir, recoveringFolder)
	if err := os.Mkdir(kept, 0o700); err != nil {
		return err
	}
	if err := errors.Join(os.Rename(ready, from), disk.SyncDir(dir)); err != nil {
		return err
	}
	if err := moveFiles(dir, kept); err != nil {
		return err
	}
	return moveIn(dir, from)
}

// moveIn moves the files from a subfolder of dir to dir, and removes the subfolder. Until it is
// removed, checkNoPendingRestore returns an error.
func moveIn(dir, from string) error {
	if err := moveFiles(from, dir); err != nil {
		return err
	}
	return errors.Join(os.Remove(from), disk.SyncDir(dir))
}

// moveFiles moves the files of a member. When it returns, they are durable in their new folder.
func moveFiles(from, to string) error {
	for _, name := range fileNames {
		err := os.Rename(filepath.Join(from, name), filepath.Join(to, name))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return disk.SyncDir(to)
}
