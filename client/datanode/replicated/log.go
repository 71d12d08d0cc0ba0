package replicated

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// batchBytes is the size at which a read of the log stops.
const batchBytes = 1 << 20

var (
	logBucket = []byte("log")
	// errNotInLog means that an entry was compacted, or is beyond the end of the log.
	errNotInLog = errors.New("the entry is not in the log")
)

// entryLog is the log of a replica: a bbolt bucket of entries by their big-endian numbers. It is
// never empty. The first entry is in a snapshot, and only its epoch counts.
type entryLog struct {
	db  *bolt.DB
	end atomic.Pointer[datanode.Position]
}

func keyOf(seq uint64) []byte { return binary.BigEndian.AppendUint64(nil, seq) }

// openLog opens a log. Unless create is set, a missing or empty file is an error.
func openLog(path string, create bool) (l *entryLog, err error) {
	l = &entryLog{}
	if l.db, err = bolt.Open(path, 0o600, &bolt.Options{Timeout: time.Second, FreelistType: bolt.FreelistMapType}); err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Base(path), err)
	}
	l.db.AllocSize = batchBytes
	if create {
		err = l.reset(datanode.Position{})
	} else {
		err = l.db.View(func(tx *bolt.Tx) error {
			if tx.Bucket(logBucket) == nil {
				return errors.New("its entries are lost")
			}
			entry := &datanodepb.Entry{}
			key, value := tx.Bucket(logBucket).Cursor().Last()
			err := proto.Unmarshal(value, entry)
			l.end.Store(&datanode.Position{Epoch: entry.GetEpoch(), Seq: binary.BigEndian.Uint64(key)})
			return err
		})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", filepath.Base(path), err), l.db.Close())
	}
	return l, nil
}

// read returns the position of entry after, and a batch of the following entries up to last.
func (l *entryLog) read(after, last uint64, maxBytes int) (previous datanode.Position, entries []*datanodepb.Entry, err error) {
	err = l.db.View(func(tx *bolt.Tx) error {
		for seq, size := after, 0; seq == after || seq <= last && size < maxBytes; seq++ {
			value, entry := tx.Bucket(logBucket).Get(keyOf(seq)), &datanodepb.Entry{}
			if value == nil {
				return errNotInLog
			}
			if err := proto.Unmarshal(value, entry); err != nil {
				return err
			}
			if seq == after {
				previous = datanode.Position{Epoch: entry.GetEpoch(), Seq: seq}
			} else {
				entries, size = append(entries, entry), size+len(value)
			}
		}
		return nil
	})
	return previous, entries, err
}

// has reports whether the log has the entry at p.
func (l *entryLog) has(p datanode.Position) (bool, error) {
	found, _, err := l.read(p.Seq, 0, 0)
	if errors.Is(err, errNotInLog) {
		return false, nil
	}
	return found == p, err
}

// replaceAfter replaces all entries after previous.
func (l *entryLog) replaceAfter(previous datanode.Position, entries []*datanodepb.Entry) error {
	if len(entries) == 0 && previous == *l.end.Load() {
		return nil
	}
	return l.update(previous.Seq+1, previous, entries)
}

// reset removes all entries, and lets the log go on after start.
func (l *entryLog) reset(start datanode.Position) error {
	return l.update(0, datanode.Position{Seq: start.Seq - 1}, []*datanodepb.Entry{{Epoch: start.Epoch}}) // may wrap around
}

// update removes the entries from deleteFrom on, and adds entries after end.
func (l *entryLog) update(deleteFrom uint64, end datanode.Position, entries []*datanodepb.Entry) error {
	err := l.db.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(logBucket)
		if err != nil {
			return err
		}
		b.FillPercent, err = 1, deleteRange(b, deleteFrom, math.MaxUint64)
		for _, entry := range entries {
			end = datanode.Position{Epoch: entry.GetEpoch(), Seq: end.Seq + 1}
			value, failed := proto.Marshal(entry)
			err = cmp.Or(err, failed, b.Put(keyOf(end.Seq), value))
		}
		return err
	})
	if err != nil { // bbolt doesn't always wrap the errno
		return fmt.Errorf("%w: %w", datanode.ErrStorageFailed, err)
	}
	l.end.Store(&end)
	return nil
}

// compact removes the entries before seq.
func (l *entryLog) compact(seq uint64) error {
	return l.db.Update(func(tx *bolt.Tx) error { return deleteRange(tx.Bucket(logBucket), 0, seq) })
}

func deleteRange(b *bolt.Bucket, from, to uint64) error {
	first, _ := b.Cursor().Seek(keyOf(from))
	if first == nil {
		return nil
	}
	for seq := binary.BigEndian.Uint64(first); seq < to && b.Get(keyOf(seq)) != nil; seq++ {
		if err := b.Delete(keyOf(seq)); err != nil {
			return err
		}
	}
	return nil
}
