package checkpoint

import (
	"errors"
	"fmt"
	"io"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// SnapshotOf returns a state in the format for backups and other members.
func SnapshotOf(a *State) snapshot.Snapshot {
	meta := a.meta()
	meta.Keys = uint64(a.View.Len())
	meta.ClusterVersion = a.View.Position().Version
	cluster := machine.Cluster(a.View)
	meta.ClusterId, meta.ClusterIncarnation = cluster.GetClusterId(), cluster.GetIncarnation()
	return snapshot.Snapshot{Meta: meta, Pairs: a.View.Ascend("", "")}
}

// ReadSnapshot returns the state in a snapshot.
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
		View:          read.At(machine.PositionOf(meta)),
		Configuration: ConfigurationOf(meta), ConfigurationIndex: meta.ConfigurationIndex,
	}
	if err := machine.CheckHash(meta, a.View.Hash()); err != nil {
		return nil, fmt.Errorf("%w: %w", snapshot.ErrDamaged, err)
	}
	return a, nil
}

// Create writes a state to a new checkpoint. watched makes the calls to the disk.
func Create(path string, a *State, watched DiskCall) error {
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
	err = file.Fill(r, func(*storagepb.ImageMeta) error { return nil }, watched)
	_ = r.Close()
	<-written
	return errors.Join(err, file.Close())
}

// DiskCall runs a call to the disk that reads or writes a number of bytes. It may enforce a
// timeout. what describes the call in errors.
type DiskCall func(what string, bytes int64, call func() error) error

// Unwatched is the DiskCall of offline commands. It has no time limit, because a person waits for
// the command.
func Unwatched(_ string, _ int64, call func() error) error { return call() }

// installBatch is the number of bytes after which an install commits a transaction.
const installBatch = 16 << 20

// Fill writes a streamed snapshot to an empty file. It writes the meta record last, after it has
// verified the checksum. So a partly received checkpoint is never taken for a complete one.
//
// watched makes the calls to the disk. Reads of r are not among these calls, because they wait for
// the sender.
func (f *File) Fill(r io.Reader, checkMeta func(*storagepb.ImageMeta) error, watched DiskCall) error {
	var meta *storagepb.ImageMeta
	tx, err := f.db.Begin(true)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	pending := 0
	commit := func() error {
		return watched("a write to "+f.db.Path(), int64(pending), func() error { return tx.Commit() })
	}
	var hash machine.Hasher
	put := func(key, value []byte) error {
		hash.Add(key, value)
		b := tx.Bucket(stateBucket)
		b.FillPercent = 0.9 // keys come in order
		if err := b.Put(key, value); err != nil {
			return err
		}
		if pending += len(key) + len(value); pending < installBatch {
			return nil
		}
		if err := commit(); err != nil {
			return err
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
	if err := machine.CheckHash(meta, hash.At(machine.PositionOf(meta))); err != nil {
		return fmt.Errorf("the data of the snapshot does not match its description: %w", err)
	}
	meta.Keys, meta.ClusterId, meta.ClusterIncarnation, meta.ClusterVersion = 0, 0, 0, 0 // a checkpoint has none of these fields
	if err := putMeta(tx, meta); err != nil {
		return err
	}
	return commit()
}
