package raftfsm

import (
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/bbolt"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// receive writes a snapshot to the install file. It removes the file if the snapshot is not
// complete.
func (s *snapshotStore) receive(r io.Reader) error {
	img, err := s.emptyInstall()
	if err == nil {
		err = fillImage(img.db, r, s.admit, s.watched)
		err = errors.Join(err, s.watched("the close of "+s.installPath(), 0, img.close))
	}
	if err == nil {
		return nil
	}
	if disk.IsFull(err) {
		s.flusher.disk.RanOut()
		err = s.flusher.disk.FullError()
	}
	return errors.Join(fmt.Errorf("receive snapshot: %w", err), s.removeInstall())
}

// emptyInstall creates the file for a received snapshot.
func (s *snapshotStore) emptyInstall() (img *image, err error) {
	if err := s.removeInstall(); err != nil {
		return nil, err
	}
	err = s.watched("the creation of "+s.installPath(), 0, func() error {
		img, err = openImage(s.installPath())
		return err
	})
	return img, err
}

// removeInstall removes the install file if there is one.
func (s *snapshotStore) removeInstall() error {
	path := s.installPath()
	err := s.watched("the removal of "+path, sizeOf(path), func() error { return os.Remove(path) })
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// watched makes a call to the disk that reads or writes a number of bytes. If the call doesn't
// return in time, the member ends, because everything else waits for the call, even votes.
func (s *snapshotStore) watched(what string, bytes int64, call func() error) error {
	return s.flusher.watched(what, bytes, func() error {
		if s.beforeInstallCall != nil {
			s.beforeInstallCall(what)
		}
		return call()
	})
}

// sizeOf returns the size of a file, or 0 if there is none.
func sizeOf(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// admit refuses the snapshot of a cluster whose version this build doesn't know, before its pairs
// are read. Then the member must end. Otherwise the metasrv leader would send the snapshot again
// and again.
func (s *snapshotStore) admit(meta *storagepb.ImageMeta) error {
	if s.checkVersion == nil {
		return nil
	}
	err := s.checkVersion(meta.ClusterVersion)
	if err != nil {
		s.fsm.fail(err)
	}
	return err
}

// installBatch is the number of bytes after which an install commits a transaction.
const installBatch = 16 << 20

// fillImage writes a streamed snapshot to an empty image. It writes the meta record last, after it
// has verified the checksum. So a partly received image is never taken for a complete one.
//
// watched makes the calls to the disk. Reads of r are not among these calls, because they wait for
// the sender.
func fillImage(
	db *bbolt.DB, r io.Reader, admit func(*storagepb.ImageMeta) error, watched func(what string, bytes int64, call func() error) error,
) error {
	var meta *storagepb.ImageMeta
	tx, err := db.Begin(true)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	pending := 0
	commit := func() error {
		return watched("a write to "+db.Path(), int64(pending), func() error { return tx.Commit() })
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
		tx, err = db.Begin(true)
		return err
	}
	begin := func(m *storagepb.ImageMeta) error {
		meta = m
		return admit(m)
	}
	if err := snapshot.Read(r, begin, put); err != nil {
		return err
	}
	if err := machine.CheckHash(meta, hash.At(machine.PositionOf(meta))); err != nil {
		return fmt.Errorf("the data of the snapshot does not match its description: %w", err)
	}
	meta.Keys, meta.ClusterId, meta.ClusterIncarnation, meta.ClusterVersion = 0, 0, 0, 0 // an image has none of these fields
	if err := putMeta(tx, meta); err != nil {
		return err
	}
	return commit()
}

// receivedMeta returns the meta record of the received snapshot.
func (s *snapshotStore) receivedMeta() (meta *storagepb.ImageMeta, err error) {
	path := s.installPath()
	err = s.watched("a read of "+path, sizeOf(path), func() error {
		img, err := openImage(path)
		if err != nil {
			return err
		}
		err = img.view(func(tx *bbolt.Tx) error {
			meta, err = readMeta(tx)
			return err
		})
		return errors.Join(err, img.close())
	})
	return meta, err
}

// checkReceived checks the received file before the install, and removes the file if it can't be
// installed. It refuses a snapshot that is older than the state. That can happen, because entries
// may have been executed since the snapshot arrived.
func (s *snapshotStore) checkReceived() error {
	meta, err := s.receivedMeta()
	if have := s.fsm.current.index(); err == nil && meta.Index < have {
		err = fmt.Errorf("the snapshot has index %d, but this member has applied the entries up to %d", meta.Index, have)
	}
	if err != nil {
		return errors.Join(err, s.removeInstall())
	}
	return nil
}

// install replaces the image by the received file, and loads it. After an error the member must
// end, because it is unknown which of the two files is in place.
func (s *snapshotStore) install(old *image) (img *image, a *applied, err error) {
	path := s.installPath()
	err = s.watched("the install of "+path, sizeOf(path), func() error {
		img, a, err = s.swap(old)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	s.log.Info("installed snapshot", "index", a.index(), "revision", a.view.Revision())
	return img, a, nil
}

func (s *snapshotStore) swap(old *image) (*image, *applied, error) {
	img, err := replaceImage(old, s.installPath())
	if err != nil {
		return nil, nil, err
	}
	a, err := img.load()
	if err != nil {
		return nil, nil, errors.Join(err, img.close())
	}
	return img, a, nil
}

// unwatched makes the calls of offline commands to the disk. It has no time limit, because a person
// waits for the command.
func unwatched(_ string, _ int64, call func() error) error { return call() }
