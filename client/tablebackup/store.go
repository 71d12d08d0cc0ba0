package tablebackup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/internal/sleep"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// partBytes is the size of the files with a region's snapshot.
	partBytes = 4 << 20
	// partNameFormat has the numbers of the region and of the part, the Unix time, and a checksum.
	// The time shows whether a backup still runs. The checksum keeps a late request from replacing
	// a part.
	partNameFormat = "%d-%d-%d-%s"
	partSuffix     = ".part"
	// parallelDeletes is the number of files that are deleted at a time.
	parallelDeletes = 16
	// A request to the store is made storeAttempts times. Its timeout and the pause after it begin
	// with these values, and double each time.
	storeAttempts     = 6
	firstStoreTimeout = time.Minute
	firstStorePause   = time.Second
)

// ErrDamaged means that a file of a backup is missing, or differs from what was written.
var ErrDamaged = errors.New("the backup is damaged")

// Store keeps files whose names are paths with slashes. It must be safe for concurrent use. A call
// that fails is repeated, unless its error is fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid or a
// full disk.
type Store interface {
	// Put durably stores a file, as a whole or not at all. It must not keep content.
	Put(ctx context.Context, name string, content []byte) error
	// Get returns a file, or fs.ErrNotExist.
	Get(ctx context.Context, name string) ([]byte, error)
	// List returns the names of the entries directly in a folder, without the folder. The names of
	// folders end with a slash, as does folder. A folder that doesn't exist has no entries.
	List(ctx context.Context, folder string) ([]string, error)
	// Delete deletes a file, or an empty folder. It is no error if that doesn't exist.
	Delete(ctx context.Context, name string) error
	// String returns the location of the store.
	String() string
}

// FileError is an error of the store, or about one of its files.
type FileError struct {
	// Path is the store's location, followed by the name of the file.
	Path string
	Err  error
}

func (e *FileError) Error() string {
	if strings.Contains(e.Err.Error(), e.Path) {
		return e.Err.Error()
	}
	return fmt.Sprintf("%s: %v", e.Path, e.Err)
}

func (e *FileError) Unwrap() error { return e.Err }

// files is a Store whose calls are repeated, and return a FileError.
type files struct{ store Store }

func (f files) errorFor(name string, err error) error {
	return &FileError{Path: strings.TrimSuffix(strings.TrimSuffix(f.store.String(), "/")+"/"+name, "/"), Err: err}
}

func (f files) damaged(name, format string, args ...any) error {
	return f.errorFor(name, fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...)))
}

func (f files) call(ctx context.Context, name string, request func(context.Context) error) error {
	for attempt := 0; ; attempt++ {
		limited, cancel := context.WithTimeout(ctx, firstStoreTimeout<<attempt)
		err := request(limited)
		cancel()
		if err == nil {
			return nil
		}
		if isPermanent(err) || attempt+1 == storeAttempts || !sleep.For(ctx, firstStorePause<<attempt) {
			return f.errorFor(name, err)
		}
	}
}

func isPermanent(err error) bool {
	permanent := []error{fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid, syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.ENOTDIR}
	return slices.ContainsFunc(permanent, func(target error) bool { return errors.Is(err, target) })
}

func (f files) put(ctx context.Context, name string, content []byte) error {
	return f.call(ctx, name, func(ctx context.Context) error { return f.store.Put(ctx, name, content) })
}

func (f files) get(ctx context.Context, name string) (content []byte, err error) {
	err = f.call(ctx, name, func(ctx context.Context) (err error) {
		content, err = f.store.Get(ctx, name)
		return err
	})
	return content, err
}

func (f files) list(ctx context.Context, folder string) (names []string, err error) {
	err = f.call(ctx, "", func(ctx context.Context) (err error) {
		names, err = f.store.List(ctx, folder)
		return err
	})
	return names, err
}

func (f files) delete(ctx context.Context, name string) error {
	return f.call(ctx, name, func(ctx context.Context) error { return f.store.Delete(ctx, name) })
}

// deleteFolder deletes a folder that has only files.
func (f files) deleteFolder(ctx context.Context, folder string) error {
	names, err := f.list(ctx, folder)
	if err != nil {
		return err
	}
	if err := f.deleteAll(ctx, folder, names); err != nil {
		return err
	}
	return f.delete(ctx, folder)
}

func (f files) deleteAll(ctx context.Context, folder string, names []string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelDeletes)
	for _, name := range names {
		group.Go(func() error { return f.delete(ctx, folder+name) })
	}
	return group.Wait()
}

func checksum(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

// getPart returns a part of the backup in folder, if it is intact. One bad read doesn't prove
// damage.
func (f files) getPart(ctx context.Context, folder string, part *datanodepb.BackupPart) ([]byte, error) {
	content, err := f.getPartOnce(ctx, folder, part)
	if errors.Is(err, ErrDamaged) {
		return f.getPartOnce(ctx, folder, part)
	}
	return content, err
}

func (f files) getPartOnce(ctx context.Context, folder string, part *datanodepb.BackupPart) ([]byte, error) {
	name := folder + part.GetName()
	content, err := f.get(ctx, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, f.damaged(name, "the file is missing")
	case err != nil:
		return nil, err
	case uint64(len(content)) != part.GetSizeBytes():
		return nil, f.damaged(name, "the file has %d bytes instead of %d", len(content), part.GetSizeBytes())
	case checksum(content) != part.GetSha256():
		return nil, f.damaged(name, "the file has a wrong checksum")
	}
	return content, nil
}

// timeOfPart returns when a part was written, or the zero time for another name.
func timeOfPart(name string) time.Time {
	var seconds int64
	if _, err := fmt.Sscanf(name, partNameFormat, new(uint32), new(int), &seconds, new(string)); err != nil {
		return time.Time{}
	}
	return time.Unix(seconds, 0)
}

// partWriter stores the snapshot of a region in parts.
type partWriter struct {
	files  files
	folder string
	region *datanodepb.RegionBackup
	buffer []byte
}

func (w *partWriter) write(ctx context.Context, data []byte) error {
	if len(w.buffer)+len(data) > partBytes {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	if len(w.buffer) > 0 && cap(w.buffer) < partBytes { // only a small region keeps a small buffer
		w.buffer = append(make([]byte, 0, partBytes), w.buffer...)
	}
	w.buffer = append(w.buffer, data...)
	return nil
}

func (w *partWriter) flush(ctx context.Context) error {
	if len(w.buffer) == 0 {
		return nil
	}
	sum := checksum(w.buffer)
	name := fmt.Sprintf(partNameFormat+partSuffix, uint32(w.region.GetRegionId()), len(w.region.GetParts()), time.Now().Unix(), sum[:16])
	if err := w.files.put(ctx, w.folder+name, w.buffer); err != nil {
		return err
	}
	w.region.Parts = append(w.region.Parts, &datanodepb.BackupPart{Name: name, SizeBytes: uint64(len(w.buffer)), Sha256: sum})
	w.buffer = w.buffer[:0]
	return nil
}
