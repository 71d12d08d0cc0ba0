package shared

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/fsync"
)

const (
	// tempFolder holds files until they are complete. No key begins with a dot.
	tempFolder = ".tmp"
	// maxTempAge is the age at which a temporary file counts as left behind by a crash.
	maxTempAge = 24 * time.Hour
	// folderPageSize is the maximum number of objects that one List returns.
	folderPageSize = 1000
)

// folderStore has a file for each object. It never removes a folder, so that it can't race with a
// creation in another process.
type folderStore struct {
	root string
	// durable has the folders whose own entries are known to be synced.
	durable sync.Map
}

// OpenFolder returns a Store in a folder, which it creates if needed. Several processes may use the
// folder at the same time. Its file system must support hard links.
func OpenFolder(dir string) (Store, error) {
	if dir == "" {
		return nil, errors.New("name the folder of the store")
	}
	root, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	s := &folderStore{root: root}
	if err := s.makeFolder(filepath.Join(root, tempFolder)); err != nil {
		return nil, fmt.Errorf("open the store: %w", err)
	}
	s.removeOldTempFiles()
	return s, nil
}

// Location resolves symbolic links, so that all paths to the folder give the same result.
func (s *folderStore) Location() string {
	resolved, _ := filepath.EvalSymlinks(s.root)
	return cmp.Or(resolved, s.root)
}

// removeOldTempFiles ignores errors, because another process may remove the same files.
func (s *folderStore) removeOldTempFiles() {
	entries, _ := os.ReadDir(filepath.Join(s.root, tempFolder))
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > maxTempAge {
			_ = os.Remove(filepath.Join(s.root, tempFolder, e.Name()))
		}
	}
}

// makeFolder durably creates dir. Within the store, it also syncs an entry that exists, because the
// process that made the entry may not have synced it yet.
func (s *folderStore) makeFolder(dir string) error {
	if _, ok := s.durable.Load(dir); ok {
		return nil
	}
	if _, err := os.Stat(dir); err == nil && len(dir) <= len(s.root) {
		return nil
	}
	parent := filepath.Dir(dir)
	if err := s.makeFolder(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := fsync.Dir(parent); err != nil {
		return err
	}
	s.durable.Store(dir, true)
	return nil
}

// file returns the path of an object, or the error of ctx.
func (s *folderStore) file(ctx context.Context, key string) (string, error) {
	if !fs.ValidPath(key) || strings.HasPrefix(key, ".") {
		return "", fmt.Errorf("%q is not a valid key", key)
	}
	return filepath.Join(s.root, filepath.FromSlash(key)), ctx.Err()
}

func (s *folderStore) Create(ctx context.Context, key string, data []byte) error {
	file, err := s.file(ctx, key)
	if err != nil {
		return err
	}
	temp, err := os.CreateTemp(filepath.Join(s.root, tempFolder), "")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(temp.Name()) }() // OpenFolder removes what is left
	_, err = temp.Write(data)
	if err := errors.Join(err, temp.Sync(), temp.Close(), s.makeFolder(filepath.Dir(file))); err != nil {
		return err
	}
	// Unlike a rename, a link fails if its name exists.
	linkErr := os.Link(temp.Name(), file)
	if linkErr != nil && !errors.Is(linkErr, fs.ErrExist) {
		return linkErr
	}
	// An object that exists may be from a failed attempt of the caller, who then relies on it.
	if err := fsync.Dir(filepath.Dir(file)); err != nil {
		return err
	}
	if linkErr != nil {
		return fmt.Errorf("%s: %w", file, ErrExists)
	}
	return nil
}

func (s *folderStore) Get(ctx context.Context, key string) ([]byte, error) {
	file, err := s.file(ctx, key)
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return data, err
	}
	if err := s.checkMounted(); err != nil {
		return nil, err
	}
	return nil, fmt.Errorf("%s: %w", file, ErrNotFound)
}

// checkMounted returns an error if the store itself is gone, which must not look like an empty one.
func (s *folderStore) checkMounted() error {
	_, err := os.Stat(filepath.Join(s.root, tempFolder))
	return err
}

func (s *folderStore) List(ctx context.Context, prefix, after string) ([]Object, error) {
	var keys []string
	err := fs.WalkDir(os.DirFS(s.root), path.Dir(prefix), func(key string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case key == tempFolder, e.IsDir() && len(key) >= len(prefix) && key != "." && !strings.HasPrefix(key, prefix):
			return fs.SkipDir
		case e.Type().IsRegular() && strings.HasPrefix(key, prefix) && key > after:
			keys = append(keys, key)
		}
		return ctx.Err()
	})
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", s.root, err)
	}
	slices.Sort(keys)
	var page []Object
	for i := 0; i < len(keys) && len(page) < folderPageSize; i++ {
		switch info, err := os.Stat(filepath.Join(s.root, keys[i])); {
		case err == nil:
			page = append(page, Object{Key: keys[i], Size: info.Size()})
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	if len(page) == 0 && len(keys) > 0 && ctx.Err() == nil {
		return s.List(ctx, prefix, after) // newer objects may have replaced the deleted ones
	}
	if len(page) > 0 && len(page) == len(keys) {
		page[len(page)-1].Last = true
	}
	return page, cmp.Or(ctx.Err(), s.checkMounted())
}

func (s *folderStore) Delete(ctx context.Context, keys []string) error {
	folders := map[string]bool{}
	for _, key := range keys {
		file, err := s.file(ctx, key)
		if err != nil {
			return err
		}
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		folders[filepath.Dir(file)] = true
	}
	for dir := range folders {
		if err := fsync.Dir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return s.checkMounted()
}
