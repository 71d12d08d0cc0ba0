package backup

import (
	"context"
	"errors"
)

// Files keeps files of a few megabytes in a folder or a bucket. Their names are paths with slashes.
// It implements tablebackup.Store, and is safe for concurrent use.
type Files interface {
	// Put durably stores a file, as a whole or not at all.
	Put(ctx context.Context, name string, content []byte) error
	// Get returns a file, or fs.ErrNotExist.
	Get(ctx context.Context, name string) ([]byte, error)
	// List returns the names of the entries directly in a folder, without the folder. The names of
	// folders end with a slash, as does folder. A folder that doesn't exist has no entries.
	List(ctx context.Context, folder string) ([]string, error)
	// Delete deletes a file, or an empty folder. It is no error if that doesn't exist.
	Delete(ctx context.Context, name string) error
	// String returns the location.
	String() string
}

// OpenFiles returns the files at a location, which is an existing folder or s3://BUCKET/PREFIX. It
// does not access the location.
func OpenFiles(location string, o Options) (Files, error) {
	store, err := Open(location, o)
	if err != nil {
		return nil, err
	}
	if bucket, ok := store.(*bucketStore); ok {
		return bucketFiles{bucket}, nil
	}
	return folderFiles{&folderStore{dir: location, Options: o}}, nil
}

// classifiedError gives an error a kind, such as fs.ErrPermission, and keeps its text.
type classifiedError struct {
	error
	kind error
}

func (e classifiedError) Is(target error) bool { return errors.Is(e.kind, target) }

func (e classifiedError) Unwrap() error { return e.error }
