package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/metadb"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// Kind is the storage format of a log. It can't be changed for an existing data folder.
type Kind string

const (
	// Bolt is the format of raft-boltdb: a B-tree in one file, and two syncs per append.
	Bolt Kind = "boltdb"
	// WAL is the format of raft-wal: segment files, and one sync per append.
	WAL Kind = "wal"
)

// KindError is returned if the format of the existing log differs from Config.Kind.
type KindError struct {
	Dir         string
	Have, Asked Kind
}

func (e *KindError) Error() string {
	return fmt.Sprintf("the log in %s has the format %s, not %s. Start the member with the log store %s. The format of a log can't be changed. To get the other format, %s",
		e.Dir, e.Have, e.Asked, e.Have, disk.ReplaceMemberAdvice)
}

// checkKind returns a KindError if dir contains a log that is not of the given kind.
func checkKind(dir string, want Kind) error {
	for _, have := range []Kind{Bolt, WAL} {
		_, err := os.Stat(LockPath(dir, have))
		switch {
		case err == nil && have != want:
			return &KindError{Dir: dir, Have: have, Asked: want}
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return err
		}
	}
	return nil
}

// These are the names of the log in a data folder: a file of raft-boltdb, or a folder of raft-wal.
const (
	BoltName = "raft.db"
	WALName  = "wal"
)

// Path returns the file or the folder of the log in a data folder.
func Path(dir string, kind Kind) string {
	if kind == WAL {
		return filepath.Join(dir, WALName)
	}
	return filepath.Join(dir, BoltName)
}

// LockPath returns the file that a process locks while it uses the log.
func LockPath(dir string, kind Kind) string {
	if kind == WAL {
		return filepath.Join(dir, WALName, metadb.FileName)
	}
	return filepath.Join(dir, BoltName)
}

// Find returns the kind of the log in a data folder. It returns false if there is no log.
func Find(dir string) (Kind, bool, error) {
	for _, kind := range []Kind{Bolt, WAL} {
		_, err := os.Stat(Path(dir, kind))
		if !errors.Is(err, fs.ErrNotExist) {
			return kind, err == nil, err
		}
	}
	return Bolt, false, nil
}
