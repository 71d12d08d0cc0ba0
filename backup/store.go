package backup

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// Store keeps backups. Several members may use one store at the same time.
type Store interface {
	// Save writes a backup and reads it again. The store keeps it only if Verify accepts it.
	// progress is called after each piece of data that was written or read. It may be nil.
	Save(ctx context.Context, name Name, s snapshot.Snapshot, progress func()) (Info, error)
	// List returns all backups, the oldest first. Other files don't count.
	List(ctx context.Context) ([]File, error)
	// Open opens a backup.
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
	// Writer is the name of the member that saves backups. Only one process may use it.
	Writer string
	// MinFree is the free space in bytes that a backup must leave in a folder.
	MinFree uint64
	// DataDir is the data folder of the member. Backups on the same disk are reported, and must
	// leave more space.
	DataDir string
}

func sorted(files []File) []File {
	slices.SortFunc(files, func(a, b File) int { return a.compare(b.Name) })
	return files
}

// checkSaved returns an error if a saved backup is incomplete, or isn't the one that was written.
func checkSaved(r io.Reader, name Name) (Info, error) {
	info, err := Verify(r)
	if err != nil {
		return info, fmt.Errorf("the backup was written, but reading it again failed: %w", err)
	}
	if info.Revision != name.Revision || info.ClusterID != name.ClusterID || info.Incarnation != name.Incarnation {
		return info, fmt.Errorf("the backup was written, but revision %d of cluster %d (incarnation %016x) was read", info.Revision, info.ClusterID, info.Incarnation)
	}
	return info, nil
}

// interruptibleWriter ends a long write when ctx ends.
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

// interruptibleReader ends a long read when ctx ends.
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
