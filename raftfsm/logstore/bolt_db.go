package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/metasrv/metasrv/raftfsm/boltfile"
)

// The buckets of raft-boltdb. logsBucket maps big-endian indexes to entries in MessagePack, and
// stableBucket holds raft's stable store.
const (
	logsBucket   = "logs"
	stableBucket = "conf"
)

const (
	// minPaddedBytes is the size from which an append is followed by padding keys.
	minPaddedBytes = 8 << 10
	// paddingKeys is the largest number of keys in a leaf that bbolt never splits.
	paddingKeys = 4
	// entryOverheadBytes is an upper bound for the size of an encoded entry without its data.
	entryOverheadBytes = 128
)

// boltDB is a DB in the file format of raft-boltdb. Unlike raft-boltdb, it writes each large entry
// only once: see movePadding.
type boltDB struct {
	db                 *bbolt.DB
	encoding, decoding codec.MsgpackHandle
}

// openBoltDB validates and opens the file at path, or creates it.
func openBoltDB(path string) (*boltDB, error) {
	db, err := boltfile.Open(path, logsBucket, stableBucket)
	if err != nil {
		return nil, err
	}
	b := &boltDB{db: db}
	b.encoding.TimeNotBuiltin = true
	err = db.Update(func(tx *bbolt.Tx) error {
		_, logsErr := tx.CreateBucketIfNotExists([]byte(logsBucket))
		_, stableErr := tx.CreateBucketIfNotExists([]byte(stableBucket))
		return errors.Join(logsErr, stableErr)
	})
	if err != nil {
		return nil, errors.Join(boltfile.OpenError(path, err), db.Close())
	}
	return b, nil
}

func (b *boltDB) Close() error { return b.db.Close() }

func (b *boltDB) view(bucket string, read func(*bbolt.Bucket) error) error {
	return b.db.View(func(tx *bbolt.Tx) error { return read(tx.Bucket([]byte(bucket))) })
}

// update runs write in a transaction, and syncs the file. It avoids bbolt.DB.Update, which scans
// the whole file after a panic. That scan can crash the process if the file is damaged.
func (b *boltDB) update(bucket string, write func(*bbolt.Bucket) error) error {
	tx, err := b.db.Begin(true)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // does nothing after Commit
	if err := write(tx.Bucket([]byte(bucket))); err != nil {
		return err
	}
	return tx.Commit()
}

func (b *boltDB) FirstIndex() (uint64, error) { return b.indexAt((*bbolt.Cursor).First) }
func (b *boltDB) LastIndex() (uint64, error)  { return b.indexAt((*bbolt.Cursor).Last) }

// indexAt returns the index in the key that seek finds, or 0 if the log is empty.
func (b *boltDB) indexAt(seek func(*bbolt.Cursor) (key, value []byte)) (index uint64, err error) {
	err = b.view(logsBucket, func(logs *bbolt.Bucket) error {
		if key, _ := seek(logs.Cursor()); key != nil {
			index = binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return index, err
}

func (b *boltDB) GetLog(index uint64, log *raft.Log) error {
	return b.view(logsBucket, func(logs *bbolt.Bucket) error {
		value := logs.Get(bigEndian(index))
		if value == nil {
			return raft.ErrLogNotFound
		}
		return codec.NewDecoder(bytes.NewReader(value), &b.decoding).Decode(log)
	})
}

func (b *boltDB) StoreLog(log *raft.Log) error { return b.StoreLogs([]*raft.Log{log}) }

func (b *boltDB) StoreLogs(entries []*raft.Log) error {
	return b.update(logsBucket, func(logs *bbolt.Bucket) error {
		logs.FillPercent = 1 // keys are only appended, so pages need no space for inserts
		for _, entry := range entries {
			value := make([]byte, 0, len(entry.Data)+entryOverheadBytes)
			if err := codec.NewEncoderBytes(&value, &b.encoding).Encode(entry); err != nil {
				return err
			}
			if err := logs.Put(bigEndian(entry.Index), value); err != nil {
				return err
			}
		}
		if dataBytes(entries) < minPaddedBytes {
			return nil
		}
		return movePadding(logs, entries[0].Index-1, entries[len(entries)-1].Index)
	})
}

// movePadding adds empty padding keys after the entry at index to, so that bbolt splits off a last
// leaf without entries. Each append rewrites the last leaf, which would otherwise hold three or
// four earlier entries of any size. movePadding also deletes the padding after the entry at index
// from, except for the first key, which may share a leaf with that entry.
//
// A padding key is the key of its entry plus one byte. raft-boltdb only decodes the first eight
// bytes of a key, so it finds the same last index, and deletes the padding with the entry.
func movePadding(logs *bbolt.Bucket, from, to uint64) error {
	for i := range byte(paddingKeys) {
		if i > 0 {
			if err := logs.Delete(append(bigEndian(from), i)); err != nil {
				return err
			}
		}
		if err := logs.Put(append(bigEndian(to), i), nil); err != nil {
			return err
		}
	}
	return nil
}

func (b *boltDB) DeleteRange(first, last uint64) error {
	return b.update(logsBucket, func(logs *bbolt.Bucket) error {
		c := logs.Cursor()
		for key, _ := c.Seek(bigEndian(first)); key != nil && binary.BigEndian.Uint64(key) <= last; key, _ = c.Next() {
			if err := c.Delete(); err != nil {
				return err
			}
		}
		return nil
	})
}

func (b *boltDB) Set(key, value []byte) error {
	return b.update(stableBucket, func(stable *bbolt.Bucket) error { return stable.Put(key, value) })
}

// Get returns a value, or raftboltdb.ErrKeyNotFound.
func (b *boltDB) Get(key []byte) (value []byte, err error) {
	err = b.view(stableBucket, func(stable *bbolt.Bucket) error {
		if value = bytes.Clone(stable.Get(key)); value == nil {
			return raftboltdb.ErrKeyNotFound
		}
		return nil
	})
	return value, err
}

func (b *boltDB) SetUint64(key []byte, value uint64) error { return b.Set(key, bigEndian(value)) }

func (b *boltDB) GetUint64(key []byte) (uint64, error) {
	value, err := b.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}

func bigEndian(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
