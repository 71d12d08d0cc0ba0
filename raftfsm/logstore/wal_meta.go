package logstore

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"github.com/metasrv/metasrv/raftfsm/boltfile"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// The keys in the WAL's metadata file: the segment list, its checksum, and the persisted last log
// index. Early releases stored only the segment list.
var (
	walSegmentListKey = []byte(metadb.MetaKey)
	walChecksumKey    = []byte("metasrv.Sum")
	walLastIndexKey   = []byte("metasrv.Noted")
)

// walMeta is raft-wal's metadata store, which holds the segment list and raft's term and vote. It
// also stores a checksum and the last log index, to detect damage.
type walMeta struct {
	db *bbolt.DB
	// onError is called if the segment list can't be written. It is needed because raft-wal only
	// logs such errors during segment rotation.
	onError func(error)
	// wrapWrite, if not nil, wraps each write. Only tests set it.
	wrapWrite func(write func() error) error

	mu sync.Mutex
	// list is the persisted segment list. persistedLastIndex is the persisted last log index; a
	// shorter log is damaged.
	list               types.PersistentState
	persistedLastIndex uint64
	// lastIndexCap is an upper bound for the last log index that CommitState persists. It is
	// lowered during a truncation, so that the shorter log is not mistaken for a damaged one.
	lastIndexCap uint64
}

// openWALMeta opens or creates the WAL's metadata file in dir.
func openWALMeta(dir string) (*walMeta, error) {
	path := filepath.Join(dir, metadb.FileName)
	if err := boltfile.Check(path, metadb.MetaBucket, metadb.StableBucket); err != nil {
		return nil, err
	}
	switch info, err := os.Stat(path); {
	case err == nil && info.Size() == 0:
		return nil, disk.Damaged(path, "it is empty") // raft-wal creates the file atomically, so it is never empty
	case errors.Is(err, fs.ErrNotExist):
		made := &metadb.BoltMetaDB{}
		if _, err := made.Load(dir); err != nil { // creates the file
			return nil, errors.Join(err, made.Close())
		}
		if err := made.Close(); err != nil {
			return nil, err
		}
	}
	options := boltfile.Options()
	options.InitialMmapSize = 0 // the file stays small
	db, err := bbolt.Open(path, 0o600, options)
	if err != nil {
		return nil, err
	}
	m := &walMeta{db: db, lastIndexCap: math.MaxUint64}
	if err := disk.RecoverAsDamaged(path, func() error { return m.db.View(m.read) }); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return m, nil
}

// read loads the segment list and the persisted last index, and verifies their checksums.
func (m *walMeta) read(tx *bbolt.Tx) error {
	path := m.db.Path()
	bucket := tx.Bucket([]byte(metadb.MetaBucket))
	list, sum, persistedLastIndex := bucket.Get(walSegmentListKey), bucket.Get(walChecksumKey), bucket.Get(walLastIndexKey)
	keys := 0
	for _, v := range [][]byte{list, sum, persistedLastIndex} {
		if v != nil {
			keys++
		}
	}
	switch {
	case keys != bucket.Stats().KeyN:
		return disk.Damaged(path, "it has unknown keys")
	case list == nil && keys > 0:
		return disk.Damaged(path, "the list of segments is missing")
	case list == nil:
		return nil
	case sum != nil && (len(sum) != crc32.Size || binary.BigEndian.Uint32(sum) != crc32.Checksum(list, castagnoli)),
		sum == nil && persistedLastIndex != nil:
		return disk.Damaged(path, "the checksum of the list of segments is wrong")
	}
	if persistedLastIndex != nil {
		value, ok := stripValueChecksum(walLastIndexKey, persistedLastIndex)
		if !ok || len(value) != 8 {
			return disk.Damaged(path, "the checksum of %s is wrong", walLastIndexKey)
		}
		m.persistedLastIndex = binary.BigEndian.Uint64(value)
	}
	if err := json.Unmarshal(list, &m.list); err != nil {
		return disk.Damaged(path, "the list of segments: %v", err)
	}
	return nil
}

// Load implements types.MetaStore.
func (m *walMeta) Load(string) (types.PersistentState, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.list, nil
}

// CommitState implements types.MetaStore.
func (m *walMeta) CommitState(list types.PersistentState) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.commit(list, min(m.persistedLastIndex, m.lastIndexCap))
	if err != nil && m.onError != nil {
		m.onError(err)
	}
	return err
}

// persistLastIndex persists index as the last log index, unless a higher one is stored.
func (m *walMeta) persistLastIndex(index uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if index <= m.persistedLastIndex {
		return nil
	}
	return m.commit(m.list, index)
}

// commit persists the segment list and the last log index. The caller must hold m.mu.
func (m *walMeta) commit(list types.PersistentState, persistedLastIndex uint64) error {
	encoded, err := json.Marshal(list)
	if err != nil {
		return fmt.Errorf("encode the list of segments: %w", err)
	}
	err = m.update(metadb.MetaBucket, func(bucket *bbolt.Bucket) error {
		return errors.Join(
			bucket.Put(walSegmentListKey, encoded),
			bucket.Put(walChecksumKey, binary.BigEndian.AppendUint32(nil, crc32.Checksum(encoded, castagnoli))),
			bucket.Put(walLastIndexKey, valueWithChecksum(walLastIndexKey, uint64Bytes(persistedLastIndex))))
	})
	if err == nil {
		m.list, m.persistedLastIndex = list, persistedLastIndex
	}
	return err
}

// setLastIndexCap caps the last log index that CommitState persists. math.MaxUint64 removes the
// cap.
func (m *walMeta) setLastIndexCap(ceiling uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastIndexCap = ceiling
}

// segmentsAndLastIndex returns the persisted segment list and last log index.
func (m *walMeta) segmentsAndLastIndex() (types.PersistentState, uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.list, m.persistedLastIndex
}

// GetStable implements types.MetaStore.
func (m *walMeta) GetStable(key []byte) (value []byte, err error) {
	err = m.db.View(func(tx *bbolt.Tx) error {
		if v := tx.Bucket([]byte(metadb.StableBucket)).Get(key); v != nil {
			value = append([]byte{}, v...)
		}
		return nil
	})
	return value, err
}

// SetStable implements types.MetaStore.
func (m *walMeta) SetStable(key, value []byte) error {
	return m.update(metadb.StableBucket, func(bucket *bbolt.Bucket) error { return bucket.Put(key, value) })
}

func (m *walMeta) update(bucket string, change func(*bbolt.Bucket) error) error {
	write := func() error {
		return disk.RecoverAsDamaged(m.db.Path(), func() error {
			return m.db.Update(func(tx *bbolt.Tx) error { return change(tx.Bucket([]byte(bucket))) })
		})
	}
	if m.wrapWrite != nil {
		return m.wrapWrite(write)
	}
	return write()
}

// Close implements types.MetaStore. The file stays open, because raft-wal may be opened again.
func (*walMeta) Close() error { return nil }

func (m *walMeta) close() error { return m.db.Close() }
