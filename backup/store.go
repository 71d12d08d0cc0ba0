package backup

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// Store is a folder or bucket that holds backups. Several members may use one store concurrently.
type Store interface {
	// Save writes a backup, reads it back, and keeps it only if Verify accepts it. progress, if not
	// nil, is called after each chunk is written or read.
	Save(ctx context.Context, name Name, s snapshot.Snapshot, progress func()) (Info, error)
	// List returns all backups, oldest first. It ignores files that are not named like backups.
	List(ctx context.Context) ([]File, error)
	// Open opens the named backup for reading.
	Open(ctx context.Context, name Name) (io.ReadCloser, error)
	// Remove removes a backup. It is not an error if the backup is gone already.
	Remove(ctx context.Context, name Name) error
	// String returns the location of the store.
	String() string
}

// File is a backup in a store.
type File struct {
	Name
	Bytes int64
}

// Options configures a store.
type Options struct {
	// Writer is the name of the member that saves backups. It is part of temporary file names, so
	// it must be unique per process.
	Writer string
	// MinFree is the free space in bytes that a backup must leave in a folder.
	MinFree uint64
	// DataDir is the member's data folder. If backups share its disk, a warning is logged, and each
	// backup must leave a multiple of MinFree.
	DataDir string
	// InstanceRole says whether a bucket without other credentials may query the instance metadata
	// service. If it is nil, only METASRV_BACKUP_INSTANCE_ROLE=true allows that.
	InstanceRole *bool
}

func sortByTime(files []File) []File {
	slices.SortFunc(files, func(a, b File) int { return a.compare(b.Name) })
	return files
}

// verifySavedBackup verifies the backup read from r, and checks that its cluster and revision match
// name.
func verifySavedBackup(r io.Reader, name Name) (Info, error) {
	info, err := Verify(r)
	if err != nil {
		return info, fmt.Errorf("the backup was written, but reading it again failed: %w", err)
	}
	if info.Revision != name.Revision || info.ClusterID != name.ClusterID || info.Incarnation != name.Incarnation {
		return info, fmt.Errorf("the backup was written, but revision %d of cluster %d (incarnation %016x) was read", info.Revision, info.ClusterID, info.Incarnation)
	}
	return info, nil
}

// interruptibleWriter is an io.Writer that fails once ctx is done.
type interruptibleWriter struct {
	ctx context.Context
	w   io.Writer
	// progress is called after each write. It may be nil.
	progress func()
}

func (i interruptibleWriter) Write(p []byte) (int, error) {
	if err := context.Cause(i.ctx); err != nil {
		return 0, err
	}
	n, err := i.w.Write(p)
	if i.progress != nil {
		i.progress()
	}
	return n, err
}

// interruptibleReader is an io.Reader that fails once ctx is done.
type interruptibleReader struct {
	ctx context.Context
	r   io.Reader
	// progress is called after each read. It may be nil.
	progress func()
}

func (i interruptibleReader) Read(p []byte) (int, error) {
	if err := context.Cause(i.ctx); err != nil {
		return 0, err
	}
	n, err := i.r.Read(p)
	if i.progress != nil {
		i.progress()
	}
	return n, err
}
