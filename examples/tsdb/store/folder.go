package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/google/uuid"

	"github.com/metasrv/metasrv"
)

const (
	lockFile     = "LOCK"
	identityFile = "node.json"
	// tempSuffix marks temporary files, which hold no acknowledged state and can be deleted after a
	// crash.
	tempSuffix = ".tmp"
)

// ErrLocked means that another process uses the data folder.
var ErrLocked = errors.New("data folder is in use by another process")

// folderIdentity is the content of node.json. It records which node and cluster the data folder
// belongs to.
type folderIdentity struct {
	Format      int            `json:"format"`
	NodeID      metasrv.NodeID `json:"node_id"`
	StorageUUID string         `json:"storage_uuid"`
	// ClusterID is 0 before the first registration of the node.
	ClusterID uint64 `json:"cluster_id,omitempty"`
}

const identityFormat = 1

// folder is a data folder that this process has locked.
type folder struct {
	path     string
	lock     *os.File
	identity folderIdentity
}

// openFolder locks the data folder and reads its identity file, creating both if necessary. It
// rejects a folder that contains replicas but no identity file.
func openFolder(path string, node metasrv.NodeID) (_ *folder, err error) {
	path, err = filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(path, 0o750); err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}
	lock, err := lockPath(filepath.Join(path, lockFile))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = lock.Close()
		}
	}()
	f := &folder{path: path, lock: lock}
	data, err := os.ReadFile(filepath.Join(path, identityFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return f, f.initIdentity(node)
	case err != nil:
		return nil, fmt.Errorf("data folder: %w", err)
	}
	if err := json.Unmarshal(data, &f.identity); err != nil || f.identity.StorageUUID == "" {
		return nil, fmt.Errorf("data folder %s: %s is damaged: restore it from a copy, or start with an empty folder",
			path, identityFile)
	}
	switch {
	case f.identity.Format != identityFormat:
		return nil, fmt.Errorf("data folder %s has format %d, this program reads format %d",
			path, f.identity.Format, identityFormat)
	case f.identity.NodeID != node:
		return nil, fmt.Errorf("data folder %s belongs to node %s, not to node %s", path, f.identity.NodeID, node)
	}
	return f, nil
}

func lockPath(path string) (*os.File, error) {
	lock, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}
	err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		return lock, nil
	}
	_ = lock.Close()
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, fmt.Errorf("%w: %s", ErrLocked, filepath.Dir(path))
	}
	return nil, fmt.Errorf("lock data folder %s: %w", filepath.Dir(path), err)
}

// initIdentity writes the identity file of a new data folder. It fails if the folder already
// contains replicas.
func (f *folder) initIdentity(node metasrv.NodeID) error {
	names, err := f.replicaFiles()
	if err != nil {
		return err
	}
	if len(names) > 0 {
		return fmt.Errorf("data folder %s holds %d replicas but no %s: restore it from a copy, or start with an empty folder",
			f.path, len(names), identityFile)
	}
	return f.saveIdentity(folderIdentity{Format: identityFormat, NodeID: node, StorageUUID: uuid.NewString()})
}

// saveIdentity replaces the identity file atomically and durably.
func (f *folder) saveIdentity(o folderIdentity) error {
	data, err := json.MarshalIndent(o, "", "  ")
	if err != nil {
		return err
	}
	temporary := filepath.Join(f.path, identityFile+tempSuffix)
	if err := writeSynced(temporary, append(data, '\n')); err != nil {
		return fmt.Errorf("data folder: %w", err)
	}
	if err := os.Rename(temporary, filepath.Join(f.path, identityFile)); err != nil {
		return fmt.Errorf("data folder: %w", err)
	}
	if err := f.sync(); err != nil {
		return err
	}
	f.identity = o
	return nil
}

func writeSynced(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Sync(), file.Close())
}

// replicaFiles returns the sorted names of the replica files.
func (f *folder) replicaFiles() ([]string, error) {
	entries, err := os.ReadDir(f.path)
	if err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}
	var names []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "region-") && strings.HasSuffix(e.Name(), ".db") {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// removeTempFiles deletes the temporary files and orphaned write-ahead logs left by a crash.
func (f *folder) removeTempFiles() error {
	entries, err := os.ReadDir(f.path)
	if err != nil {
		return fmt.Errorf("data folder: %w", err)
	}
	for _, e := range entries {
		name := e.Name()
		if !strings.HasPrefix(name, "region-") {
			continue
		}
		leftover := strings.Contains(name, tempSuffix)
		for _, suffix := range sqliteSuffixes {
			if main, ok := strings.CutSuffix(name, suffix); ok {
				_, err := os.Stat(filepath.Join(f.path, main))
				leftover = leftover || errors.Is(err, fs.ErrNotExist)
			}
		}
		if leftover {
			if err := os.Remove(filepath.Join(f.path, name)); err != nil {
				return fmt.Errorf("data folder: %w", err)
			}
		}
	}
	return nil
}

// sqliteSuffixes lists the suffixes of SQLite's auxiliary files.
var sqliteSuffixes = []string{"-wal", "-shm"}

// remove deletes a replica's files. The database file goes first, so that a crash can't leave a
// database without its write-ahead log.
func (f *folder) remove(name string) error {
	err := os.Remove(filepath.Join(f.path, name))
	for _, suffix := range sqliteSuffixes {
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = os.Remove(filepath.Join(f.path, name+suffix))
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete replica file: %w", err)
	}
	return f.sync()
}

// sync makes creations, renames and deletions in the folder durable.
func (f *folder) sync() error {
	dir, err := os.Open(f.path)
	if err != nil {
		return fmt.Errorf("data folder: %w", err)
	}
	if err := errors.Join(dir.Sync(), dir.Close()); err != nil {
		return fmt.Errorf("data folder %s: %w", f.path, err)
	}
	return nil
}

func (f *folder) close() error { return f.lock.Close() }

// fileName returns the name of a replica's file.
func fileName(region metasrv.RegionID, replica metasrv.ReplicaID) string {
	return fmt.Sprintf("region-%d-%d-%d.db", region.Table(), region.Number(), replica)
}

// parseFileName is the reverse of fileName.
func parseFileName(name string) (metasrv.RegionID, metasrv.ReplicaID, bool) {
	var table, number, replica uint64
	if _, err := fmt.Sscanf(name, "region-%d-%d-%d.db", &table, &number, &replica); err != nil {
		return 0, 0, false
	}
	region := metasrv.NewRegionID(metasrv.TableID(table), uint32(number))
	return region, metasrv.ReplicaID(replica), fileName(region, metasrv.ReplicaID(replica)) == name
}
