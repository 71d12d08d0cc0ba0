package server

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/metasrv/metasrv/raftfsm"
)

// lockFileName is the name of the lock file in the data directory. See lockFileInfo.
const lockFileName = "metasrv.lock"

// lockFileInfo is the parsed lock file.
type lockFileInfo struct {
	// owner is the id of the member that owns the folder. It never changes.
	owner string
	// pid is the id of the process that last held the lock.
	pid string
	// httpURL is the base URL of the member's HTTP server. It is empty until the server listens.
	httpURL string
	// hasConsole is true if the file has consoleLine.
	hasConsole bool
}

// consoleLine marks the lock file of a folder that only releases with the console have used.
// Earlier releases drop the line.
const consoleLine = "console"

// validateDataDir returns an error if the data directory has no member data and InitialClusterState
// is unset. It does not modify the directory.
func (c *Config) validateDataDir() error {
	if c.DataDir == "" || raftfsm.HasMember(c.DataDir) || c.InitialClusterState != "" {
		return nil
	}
	return c.missingClusterStateError()
}

// dataDir is a data folder that this process has locked.
type dataDir struct {
	path string
	lock *os.File
	// created is true if this process has created the folder.
	created bool
	// predatesConsole is true if a release without the console has used the folder.
	predatesConsole bool
}

// openDataDir creates the data directory if necessary and locks it. It returns an error if another
// process holds the lock or another member owns the data.
func openDataDir(path, memberID string) (*dataDir, error) {
	_, err := os.Stat(path)
	d := &dataDir{path: path, created: errors.Is(err, fs.ErrNotExist)}
	for {
		if err := os.MkdirAll(path, 0o700); err != nil {
			return nil, flagError("data-dir", "create the folder: %v", err)
		}
		name := filepath.Join(path, lockFileName)
		d.lock, err = os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			return nil, flagError("data-dir", "%s can't be written: %v", path, err)
		}
		if err := d.acquire(memberID); err != nil {
			return nil, errors.Join(err, d.lock.Close())
		}
		if d.holdsLockFile() {
			return d, nil
		}
		// Another process removed the lock file after it was opened here, so close it and retry.
		if err := d.lock.Close(); err != nil {
			return nil, err
		}
	}
}

// holdsLockFile reports whether the file that this process locked is still in the directory,
// neither removed nor replaced.
func (d *dataDir) holdsLockFile() bool {
	own, err := d.lock.Stat()
	if err != nil {
		return true
	}
	current, err := os.Stat(d.lock.Name())
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return os.SameFile(own, current)
}

func (d *dataDir) acquire(memberID string) error {
	lock, path := d.lock, d.path
	flockErr := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	content, err := io.ReadAll(lock)
	if err != nil {
		return flagError("data-dir", "read %s: %v", lock.Name(), err)
	}
	last := parseLockFile(string(content))
	switch {
	case errors.Is(flockErr, syscall.EWOULDBLOCK):
		return flagError("data-dir", "%s is in use by process %s (member %s), which holds %s; stop it first, or name another folder",
			path, last.pid, last.owner, lock.Name())
	case flockErr != nil:
		return flagError("data-dir", "lock %s: %v; the folder must be on a local disk", lock.Name(), flockErr)
	case last.owner != "" && last.owner != memberID && raftfsm.HasMember(path):
		return flagError("data-dir", "%s is the folder of member %s, but --member-id is %s: name that member's own folder, or an empty one",
			path, last.owner, memberID)
	}
	content = fmt.Appendf(nil, "member %s\npid %d\n", memberID, os.Getpid())
	if d.predatesConsole = !last.hasConsole && raftfsm.HasMember(path); !d.predatesConsole {
		content = fmt.Appendln(content, consoleLine)
	}
	// Overwrite first, so that a crash or a full disk doesn't leave the file empty.
	if _, err = lock.WriteAt(content, 0); err == nil {
		err = errors.Join(lock.Truncate(int64(len(content))), lock.Sync())
	}
	if err != nil {
		return fmt.Errorf("mark the data folder as taken: %w", err) // err names the file
	}
	return nil
}

func parseLockFile(content string) (c lockFileInfo) {
	for line := range strings.Lines(content) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch key {
		case "member":
			c.owner = value
		case "pid":
			c.pid = value
		case "http":
			c.httpURL = value
		case consoleLine:
			c.hasConsole = true
		}
	}
	return c
}

// recordHTTPURL adds the URL of the HTTP port to the lock file, where CheckAlive finds it.
func (d *dataDir) recordHTTPURL(url string) error { return d.appendLine("http " + url) }

func (d *dataDir) appendLine(line string) error {
	info, err := d.lock.Stat()
	if err == nil {
		_, err = d.lock.WriteAt(fmt.Appendln(nil, line), info.Size())
	}
	if err != nil {
		return fmt.Errorf("record %q: %w", line, err) // err names the file
	}
	return nil
}

// close unlocks the directory. If there is member data, the lock file is kept, because it records
// the owning member. Otherwise close removes what openDataDir created.
func (d *dataDir) close() error {
	if raftfsm.HasMember(d.path) || !d.holdsLockFile() {
		return d.lock.Close()
	}
	err := os.Remove(d.lock.Name())
	if d.created {
		_ = os.Remove(d.path) // it fails if another program has put files there
	}
	return errors.Join(err, d.lock.Close())
}
