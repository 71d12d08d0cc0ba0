package replicated

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	logFile, snapshotFile = "log.db", "snapshot"
	tempSnapshotPattern   = "snapshot-*.tmp"
	// firstSnapshotSeq is low, so that even a small test shows a faulty Snapshot or Restore.
	firstSnapshotSeq = 2
	// maxPinnedSnapshots bounds the log that is kept for a follower which never catches up.
	maxPinnedSnapshots = 8
)

func newChecksum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

func (r *replica) snapshotPath() string { return filepath.Join(r.info.Dir, snapshotFile) }

// withTempSnapshot fills and syncs a temporary file, and calls use, which may rename it.
func (r *replica) withTempSnapshot(fill func(io.Writer) error, use func(path string) error) error {
	file, err := os.CreateTemp(r.info.Dir, tempSnapshotPattern)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(file.Name()) }() // the next start removes leftovers
	w := bufio.NewWriter(file)
	if err := cmp.Or(fill(w), w.Flush(), file.Sync(), file.Close()); err != nil {
		return err
	}
	return use(file.Name())
}

// replaceSnapshot makes the file at path the replica's snapshot. r.mu is held.
func (r *replica) replaceSnapshot(path string) error {
	if err := os.Rename(path, r.snapshotPath()); err != nil {
		return err
	}
	return datanode.SyncDir(r.info.Dir)
}

// saveSnapshot writes the applied state to a temporary file for use. r.mu is held.
func (r *replica) saveSnapshot(use func(path string) error) error {
	return r.withTempSnapshot(func(file io.Writer) error {
		sum := newChecksum()
		w := io.MultiWriter(file, sum)
		if _, err := protodelim.MarshalTo(w, &datanodepb.SnapshotHeader{Epoch: r.applied.Epoch, Sequence: r.applied.Seq, Writes: r.writes, Schema: r.schema.Load()}); err != nil {
			return err
		}
		if err := r.machine.Snapshot(w); err != nil {
			return fmt.Errorf("StateMachine.Snapshot: %w", err)
		}
		_, err := file.Write(sum.Sum(nil))
		return err
	}, use)
}

// compact saves a snapshot, and removes the entries before the previous one. A follower keeps
// storing entries meanwhile, so that it stays in sync.
func (r *replica) compact() error {
	r.snapshotMu.Lock()
	defer r.snapshotMu.Unlock()
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.machine == nil {
		return nil
	}
	return r.saveSnapshot(func(path string) error {
		r.filesMu.Lock()
		defer r.filesMu.Unlock()
		if err := r.replaceSnapshot(path); err != nil {
			return err
		}
		previous := r.snapshotSeq
		if r.noteSnapshot(); time.Now().Unix() < r.pinnedUntil.Load() && r.pinnedSnapshots < maxPinnedSnapshots {
			r.pinnedSnapshots++
			return nil
		}
		r.pinnedSnapshots = 0
		return r.log.compact(previous)
	})
}

// noteSnapshot records that the snapshot file has the applied state.
func (r *replica) noteSnapshot() {
	r.snapshotSeq = r.applied.Seq
	if info, err := os.Stat(r.snapshotPath()); err == nil {
		r.snapshotSize.Store(info.Size())
	}
}

// readSnapshot verifies a snapshot file, and calls use with its parts.
func readSnapshot(path string, use func(header *datanodepb.SnapshotHeader, data io.Reader) error) (err error) {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	size, sum := max(0, info.Size()-crc32.Size), newChecksum()
	if _, err := io.CopyN(sum, file, size); err != nil {
		return err
	}
	if stored, err := io.ReadAll(file); err != nil || !bytes.Equal(stored, sum.Sum(nil)) {
		return cmp.Or(err, errors.New("the snapshot has a wrong checksum"))
	}
	header, data := &datanodepb.SnapshotHeader{}, bufio.NewReader(io.NewSectionReader(file, 0, size))
	if err := (protodelim.UnmarshalOptions{MaxSize: size}).UnmarshalFrom(data, header); err != nil {
		return err
	}
	return use(header, data)
}

// loadSnapshot replaces the state machine by the snapshot. It keeps the log only if the log has the
// snapshot's last entry, which also finishes an installation after a crash. r.mu is held.
func (r *replica) loadSnapshot() error {
	return readSnapshot(r.snapshotPath(), func(header *datanodepb.SnapshotHeader, data io.Reader) error {
		if err := r.closeMachine(); err != nil {
			return err
		}
		r.machine, r.applied = r.s.newMachine(r.info), datanode.Position{Epoch: header.GetEpoch(), Seq: header.GetSequence()}
		r.schema.Store(nil)
		r.applySchema(header.GetSchema())
		if err := r.machine.Restore(data); err != nil {
			return fmt.Errorf("StateMachine.Restore: %w", err)
		}
		r.writes, r.writesByID = header.GetWrites(), map[string]*datanodepb.AppliedWrite{}
		for _, w := range r.writes {
			r.writesByID[string(w.GetWriteId())] = w
		}
		r.noteSnapshot()
		if has, err := r.log.has(r.applied); has || err != nil {
			return err
		}
		return r.log.reset(r.applied)
	})
}
