package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
)

// tempSuffix marks temporary files, which hold no acknowledged state and can be deleted after a
// crash.
const tempSuffix = ".tmp"

// folder is a data folder that this process has locked.
type folder struct{ *datanode.Folder }

// replicaFiles returns the sorted names of the replica files.
func (f *folder) replicaFiles() ([]string, error) {
	entries, err := os.ReadDir(f.Path())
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
	entries, err := os.ReadDir(f.Path())
	if err != nil {
		return fmt.Errorf("data folder: %w", err)
	}
	for _, e := range entries {
		name := e.Name()
		if !strings.HasPrefix(name, "region-") {
			continue
		}
		leftover := strings.Contains(strings.TrimSuffix(name, pagesums.Suffix), tempSuffix)
		for _, suffix := range sqliteSuffixes {
			if main, ok := strings.CutSuffix(name, suffix); ok {
				_, err := os.Stat(filepath.Join(f.Path(), main))
				leftover = leftover || errors.Is(err, fs.ErrNotExist)
			}
		}
		if leftover {
			if err := os.Remove(filepath.Join(f.Path(), name)); err != nil {
				return fmt.Errorf("data folder: %w", err)
			}
		}
	}
	return nil
}

// sqliteSuffixes lists the suffixes of a database's auxiliary files.
var sqliteSuffixes = []string{"-wal", "-shm", pagesums.Suffix}

// remove deletes a replica's files. The database file goes first, so that a crash can't leave a
// database without its write-ahead log.
func (f *folder) remove(name string) error {
	err := os.Remove(filepath.Join(f.Path(), name))
	for _, suffix := range sqliteSuffixes {
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = os.Remove(filepath.Join(f.Path(), name+suffix))
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete replica file: %w", err)
	}
	return f.sync()
}

// sync makes creations, renames and deletions in the folder durable.
func (f *folder) sync() error { return datanode.SyncDir(f.Path()) }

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
