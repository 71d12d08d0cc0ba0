package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// folderFiles implements Files in a folder. It creates the folders below that one.
type folderFiles struct{ *folderStore }

func (f folderFiles) path(name string) (string, error) {
	if !filepath.IsLocal(name) {
		return "", fmt.Errorf("%q is outside of %s: %w", name, f.dir, fs.ErrInvalid)
	}
	return filepath.Join(f.dir, filepath.FromSlash(name)), nil
}

// interruptible returns when ctx ends, even if call hangs, as it may on a network drive.
func interruptible[T any](ctx context.Context, call func() (T, error)) (none T, _ error) {
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

func (f folderFiles) Put(ctx context.Context, name string, content []byte) error {
	_, err := interruptible(ctx, func() (struct{}, error) { return struct{}{}, f.put(ctx, name, content) })
	return err
}

func (f folderFiles) Get(ctx context.Context, name string) ([]byte, error) {
	return interruptible(ctx, func() ([]byte, error) { return f.get(name) })
}

func (f folderFiles) List(ctx context.Context, folder string) ([]string, error) {
	return interruptible(ctx, func() ([]string, error) { return f.list(folder) })
}

func (f folderFiles) Delete(ctx context.Context, name string) error {
	_, err := interruptible(ctx, func() (struct{}, error) { return struct{}{}, f.delete(name) })
	return err
}

func (f folderFiles) put(ctx context.Context, name string, content []byte) error {
	target, err := f.path(name)
	if err != nil {
		return err
	}
	if err := f.makeFolder(filepath.Dir(target)); err != nil {
		return f.annotateError(err)
	}
	temp := target + "." + rand.Text()[:8] + ".tmp"
	err = cmp.Or(writeSynced(temp, content), ctx.Err()) // after an interruption, content may have changed
	if err == nil {
		err = os.Rename(temp, target)
	}
	if err != nil {
		_ = os.Remove(temp) // otherwise it goes with its folder
		return f.annotateError(err)
	}
	return syncFolder(filepath.Dir(target))
}

func writeSynced(path string, content []byte) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	err = errors.Join(err, file.Sync())
	disk.DropCache(file) // so a backup doesn't displace what the machine's programs read
	return errors.Join(err, file.Close())
}

// makeFolder durably creates a folder below f.dir. It never creates f.dir, which may be a volume
// that is not mounted.
func (f folderFiles) makeFolder(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == filepath.Clean(f.dir) {
		return err
	}
	parent := filepath.Dir(dir)
	if err := f.makeFolder(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncFolder(parent)
}

func (f folderFiles) get(name string) ([]byte, error) {
	path, err := f.path(name)
	if err != nil {
		return nil, err
	}
	return os.ReadFile(path)
}

func (f folderFiles) list(folder string) ([]string, error) {
	path, err := f.path(folder)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(f.dir)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, f.annotateError(err)
	}
	names := make([]string, len(entries))
	for i, entry := range entries {
		names[i] = entry.Name()
		if isFolder(path, entry) {
			names[i] += "/"
		}
	}
	return names, err
}

// isFolder reports whether an entry of dir is a folder, or a link to one.
func isFolder(dir string, entry fs.DirEntry) bool {
	if entry.Type()&fs.ModeSymlink == 0 {
		return entry.IsDir()
	}
	info, err := os.Stat(filepath.Join(dir, entry.Name()))
	return err == nil && info.IsDir()
}

func (f folderFiles) delete(name string) error {
	path, err := f.path(name)
	if err != nil {
		return err
	}
	err = os.Remove(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return f.annotateError(err)
	case strings.HasSuffix(name, "/"):
		return nil
	}
	return syncFolder(filepath.Dir(path)) // a manifest must not come back after its parts are gone
}

// syncFolder syncs a folder, unless its file system can't, as some network file systems.
func syncFolder(dir string) error {
	err := disk.SyncDir(dir)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}
