package checkpoint

import (
	"errors"
	"fmt"
	"io"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// SnapshotOf returns the given state as a snapshot, for a backup or for a lagging member.
func SnapshotOf(a *State) snapshot.Snapshot {
	meta := a.meta()
	meta.Keys = uint64(a.View.Len())
	meta.ClusterVersion = a.View.Position().Version
	cluster := machine.Cluster(a.View)
	meta.ClusterId, meta.ClusterIncarnation = cluster.GetClusterId(), cluster.GetIncarnation()
	return snapshot.Snapshot{Meta: meta, Pairs: a.View.Ascend("", "")}
}

// ReadSnapshot decodes the snapshot in r and verifies its hash.
func ReadSnapshot(r io.Reader) (*State, error) {
	var meta *storagepb.ImageMeta
	var err error
	read := machine.NewView(machine.Position{}, func(yield func(string, []byte) bool) {
		err = snapshot.Read(r, func(m *storagepb.ImageMeta) error { meta = m; return nil }, func(key, value []byte) error {
			if !yield(string(key), value) {
				return errors.New("not reached")
			}
			return nil
		})
	})
	if err != nil {
		return nil, err
	}
	if need := read.ClusterVersion(); need > machine.EntryVersion {
		return nil, &machine.TooOldError{Need: need, Known: machine.EntryVersion}
	}
	a := &State{
		View:          read.WithPosition(machine.PositionOf(meta)),
		Configuration: ConfigurationOf(meta), ConfigurationIndex: meta.ConfigurationIndex,
	}
	if err := machine.CheckHash(meta, a.View.Hash()); err != nil {
		return nil, fmt.Errorf("%w: %w", snapshot.ErrDamaged, err)
	}
	return a, nil
}

// Create writes the given state to a new checkpoint at path. diskCall wraps each bbolt commit.
func Create(path string, a *State, diskCall DiskCallWrapper) error {
	file, err := Open(path)
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		w.CloseWithError(SnapshotOf(a).Write(w))
	}()
	err = file.ImportSnapshot(r, func(*storagepb.ImageMeta) error { return nil }, diskCall)
	_ = r.Close()
	<-written
	return errors.Join(err, file.Close())
}

// DiskCallWrapper wraps a disk operation, for example to enforce a timeout. operation describes it
// in errors, and bytes is the amount that it reads or writes.
type DiskCallWrapper func(operation string, bytes int64, call func() error) error

// CallWithoutTimeout is a DiskCallWrapper without a timeout. It is for offline commands, which the
// operator can interrupt.
func CallWithoutTimeout(_ string, _ int64, call func() error) error { return call() }

// A snapshot is written in small bbolt transactions, because a large sync delays all other syncs on
// the disk. The size doubles after each slow commit, so that a disk with slow syncs needs few.
const (
	minInstallBatchBytes, maxInstallBatchBytes = 1 << 20, 16 << 20
	slowCommitTime                             = 250 * time.Millisecond
)

// ImportSnapshot writes the snapshot in r to f, which must be empty. It writes the meta record
// last, after verifying the checksum, so a partial checkpoint is never mistaken for a complete one.
//
// diskCall wraps each bbolt commit, to enforce the disk timeout. Reads from r have no such timeout,
// because their duration depends on the sender.
func (f *File) ImportSnapshot(r io.Reader, checkMeta func(*storagepb.ImageMeta) error, diskCall DiskCallWrapper) error {
	var meta *storagepb.ImageMeta
	tx, err := f.db.Begin(true)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	pending, batchBytes := 0, minInstallBatchBytes
	commit := func() error {
		return diskCall("a write to "+f.db.Path(), int64(pending), func() error { return tx.Commit() })
	}
	var hash machine.Hasher
	put := func(key, value []byte) error {
		hash.Add(key, value)
		b := tx.Bucket(stateBucket)
		b.FillPercent = 0.9 // pack pages densely, because keys arrive sorted
		if err := b.Put(key, value); err != nil {
			return err
		}
		if pending += len(key) + len(value); pending < batchBytes {
			return nil
		}
		began := time.Now()
		if err := commit(); err != nil {
			return err
		}
		if time.Since(began) > slowCommitTime {
			batchBytes = min(2*batchBytes, maxInstallBatchBytes)
		}
		pending = 0
		tx, err = f.db.Begin(true)
		return err
	}
	begin := func(m *storagepb.ImageMeta) error {
		meta = m
		return checkMeta(m)
	}
	if err := snapshot.Read(r, begin, put); err != nil {
		return err
	}
	if err := machine.CheckHash(meta, hash.SumAt(machine.PositionOf(meta))); err != nil {
		return fmt.Errorf("the data of the snapshot does not match its description: %w", err)
	}
	meta.Keys, meta.ClusterId, meta.ClusterIncarnation, meta.ClusterVersion = 0, 0, 0, 0 // only snapshots use these fields
	if err := putMeta(tx, meta); err != nil {
		return err
	}
	return commit()
}
