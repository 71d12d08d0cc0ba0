package checkpoint

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/boltfile"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// The names of checkpoint files in a data folder.
const (
	FileName        = "state.db"
	InstallFileName = "install.db" // a snapshot that is being received
	CompactFileName = "compact.db" // a checkpoint that is being compacted
)

// Path returns the path of the checkpoint in a data folder.
func Path(dir string) string { return filepath.Join(dir, FileName) }

var (
	stateBucket     = []byte("state")
	metaBucket      = []byte("meta")
	metaKey         = []byte("image")
	metaChecksumKey = []byte("image.crc32c")
)

// File is an open checkpoint: a bbolt file that holds a copy of the state and the log index at
// which the copy was taken.
type File struct {
	db *bbolt.DB
}

// Open opens a checkpoint file, or creates an empty one.
func Open(path string) (*File, error) {
	db, err := boltfile.Open(path, string(stateBucket), string(metaBucket))
	if err != nil {
		return nil, err
	}
	if err := createBuckets(db); err != nil {
		return nil, errors.Join(fmt.Errorf("prepare %s: %w", path, err), db.Close())
	}
	return &File{db: db}, nil
}

// createBuckets creates the buckets of a new checkpoint. It skips the write if they exist, so that
// an existing checkpoint opens even on a full disk.
func createBuckets(db *bbolt.DB) error {
	ready := false
	err := db.View(func(tx *bbolt.Tx) error {
		ready = tx.Bucket(stateBucket) != nil && tx.Bucket(metaBucket) != nil
		return nil
	})
	if err != nil || ready {
		return err
	}
	return db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{stateBucket, metaBucket} {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return err
			}
		}
		return nil
	})
}

// Load reads the whole checkpoint in one transaction.
func (f *File) Load() (*State, error) {
	a := &State{}
	err := f.view(func(tx *bbolt.Tx) error {
		meta, err := readMeta(tx)
		if err != nil {
			return err
		}
		a.Configuration, a.ConfigurationIndex = ConfigurationOf(meta), meta.ConfigurationIndex
		a.View = machine.NewView(machine.PositionOf(meta), func(yield func(string, []byte) bool) {
			c := tx.Bucket(stateBucket).Cursor()
			for k, v := c.First(); k != nil; k, v = c.Next() {
				if !yield(string(k), slices.Clone(v)) {
					return
				}
			}
		})
		if err := machine.CheckHash(meta, a.View.Hash()); err != nil {
			return disk.Damaged(f.db.Path(), "%v", err)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.db.Path(), err)
	}
	return a, nil
}

// view runs fn in a read transaction. It returns disk.ErrDamaged if the data is unreadable.
func (f *File) view(fn func(*bbolt.Tx) error) error {
	path := f.db.Path()
	return disk.RecoverAsDamaged(path, func() error { return f.db.View(fn) })
}

// readMeta returns the meta record, or an empty record if nothing was written yet.
func readMeta(tx *bbolt.Tx) (*storagepb.ImageMeta, error) {
	path, b := tx.DB().Path(), tx.Bucket(metaBucket)
	encoded, sum := b.Get(metaKey), b.Get(metaChecksumKey)
	if encoded == nil {
		if key, _ := tx.Bucket(stateBucket).Cursor().First(); key != nil || sum != nil {
			return nil, disk.Damaged(path, "its meta record is missing")
		}
		return &storagepb.ImageMeta{}, nil
	}
	// Accept a missing checksum, because older releases didn't write one.
	if sum != nil && !bytes.Equal(sum, metaChecksum(encoded)) {
		return nil, disk.Damaged(path, "the checksum of its meta record is wrong")
	}
	return snapshot.DecodeMeta(encoded)
}

func putMeta(tx *bbolt.Tx, meta *storagepb.ImageMeta) error {
	encoded := state.Encode(meta)
	b := tx.Bucket(metaBucket)
	return errors.Join(b.Put(metaKey, encoded), b.Put(metaChecksumKey, metaChecksum(encoded)))
}

func metaChecksum(encoded []byte) []byte {
	return binary.BigEndian.AppendUint32(nil, crc32.Checksum(encoded, crc32.MakeTable(crc32.Castagnoli)))
}

// Write updates the checkpoint to the given state. changedKeys must list all keys changed since the
// last Write, because no other keys are written. On success the checkpoint is durable. After an
// error it is unchanged, unless the sync failed.
func (f *File) Write(s *State, changedKeys []string) error {
	slices.Sort(changedKeys)
	return disk.RecoverAsDamaged(f.db.Path(), func() error {
		tx, err := f.db.Begin(true)
		if err != nil {
			return err
		}
		// Don't use db.Update. After a panic on damaged data, its rollback rescans the file in
		// another goroutine, where a second panic can't be recovered.
		defer func() { _ = tx.Rollback() }()
		b := tx.Bucket(stateBucket)
		for _, key := range changedKeys {
			value, exists := s.View.Get(key)
			var err error
			if exists {
				err = b.Put([]byte(key), value)
			} else {
				err = b.Delete([]byte(key))
			}
			if err != nil {
				return fmt.Errorf("key %q: %w", key, err)
			}
		}
		if err := putMeta(tx, s.meta()); err != nil {
			return err
		}
		return tx.Commit()
	})
}

// Size returns the size of the file.
func (f *File) Size() int64 {
	info, err := os.Stat(f.db.Path())
	if err != nil {
		return 0
	}
	return info.Size()
}

// Close closes the file.
func (f *File) Close() error { return f.db.Close() }

// Path returns the path of the file.
func (f *File) Path() string { return f.db.Path() }

// GrowthStep returns the increment, in bytes, by which bbolt grows the file.
func (f *File) GrowthStep() int64 { return int64(f.db.AllocSize) }

// Meta returns the meta record, or an empty record if nothing was written yet.
func (f *File) Meta() (meta *storagepb.ImageMeta, err error) {
	err = f.view(func(tx *bbolt.Tx) error {
		meta, err = readMeta(tx)
		return err
	})
	return meta, err
}

// Replace closes the checkpoint old, replaces its file with the file at newPath, and opens the
// result. After an error it is unknown which of the two files is in place.
func Replace(old *File, newPath string) (*File, error) {
	path := old.db.Path()
	if err := old.Close(); err != nil {
		return nil, err
	}
	if err := os.Rename(newPath, path); err != nil {
		return nil, err
	}
	if err := disk.SyncDir(filepath.Dir(path)); err != nil {
		return nil, err
	}
	return Open(path)
}
