package store

import (
	"errors"
	"strings"

	"modernc.org/sqlite"
	sqlitelib "modernc.org/sqlite/lib"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
)

// These sentinel errors are returned wrapped with the region or file name. Test for them with
// errors.Is.
var (
	// ErrNotFound means that the replica is not in this store.
	ErrNotFound = datanode.ErrNotFound
	// ErrExists means that the store has another replica of the region, or the same replica with
	// another definition.
	ErrExists = datanode.ErrExists
	// ErrDamaged means that the replica's file can't be read. Restore the file, or drop the
	// replica.
	ErrDamaged = errors.New("replica file is damaged")
	// ErrFormat means that the replica's file has a format version that this release can't read.
	ErrFormat = errors.New("replica file is of another version")
	// ErrStaleEpoch means that the sender's leader_epoch is older than the replica's.
	ErrStaleEpoch = datanode.ErrStaleEpoch
	// ErrDiverged means that the replica has writes that the region leader lacks, and that can't be
	// undone. The replica needs a copy of the leader's replica.
	ErrDiverged = errors.New("replica has diverged from the region leader")
	// errOutdatedSnapshot means that the replica has newer writes than the copy that should replace
	// it.
	errOutdatedSnapshot = errors.New("copy is outdated")
	// ErrOtherCluster means that the data folder belongs to another cluster.
	ErrOtherCluster = datanode.ErrOtherCluster
	// ErrLocked means that another process uses the data folder.
	ErrLocked = datanode.ErrLocked
	// ErrDiskNotWritable means that the disk of the data folder is full, read-only or broken.
	ErrDiskNotWritable = datanode.ErrDiskNotWritable
)

// isCorruptionError reports whether err indicates a corrupt file, which a retry can't fix.
func isCorruptionError(err error) bool {
	if errors.Is(err, ErrDamaged) || errors.Is(err, pagesums.ErrMismatch) || isChecksumError(err) {
		return true
	}
	e, ok := errors.AsType[*sqlite.Error](err)
	if !ok {
		return false
	}
	primary := e.Code() & 0xff
	return primary == sqlitelib.SQLITE_CORRUPT || primary == sqlitelib.SQLITE_NOTADB ||
		strings.Contains(e.Error(), invalidPackedMessage) // SQLite keeps only the text of a function's error
}
