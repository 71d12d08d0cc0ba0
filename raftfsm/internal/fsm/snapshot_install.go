package fsm

import (
	"errors"
	"fmt"
	"io"
	"os"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
)

// receive writes the snapshot in r to install.db. It removes the file if the snapshot is
// incomplete.
func (s *snapshotStore) receive(r io.Reader) error {
	file, err := s.createInstallFile()
	if err == nil {
		err = file.ImportSnapshot(r, s.checkMeta, s.withWatchdog)
		err = errors.Join(err, s.withWatchdog("the close of "+s.installPath(), 0, file.Close))
	}
	if err == nil {
		return nil
	}
	if disk.IsFull(err) {
		s.checkpointer.disk.MarkFull()
		err = s.checkpointer.disk.FullError()
	}
	return errors.Join(fmt.Errorf("receive snapshot: %w", err), s.removeInstallFile())
}

// createInstallFile creates the file for a received snapshot.
func (s *snapshotStore) createInstallFile() (file *checkpoint.File, err error) {
	if err := s.removeInstallFile(); err != nil {
		return nil, err
	}
	err = s.withWatchdog("the creation of "+s.installPath(), 0, func() error {
		file, err = checkpoint.Open(s.installPath())
		return err
	})
	return file, err
}

// removeInstallFile removes install.db, the file of a received snapshot, if it exists.
func (s *snapshotStore) removeInstallFile() error {
	path := s.installPath()
	err := s.withWatchdog("the removal of "+path, fileSize(path), func() error { return os.Remove(path) })
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// withWatchdog runs a disk operation under the watchdog, with a timeout that grows with bytes. A
// timeout stops the member, because a hung snapshot install blocks all of raft, even voting.
func (s *snapshotStore) withWatchdog(operation string, bytes int64, call func() error) error {
	return s.checkpointer.withWatchdog(operation, bytes, func() error {
		if s.beforeInstallCall != nil {
			s.beforeInstallCall(operation)
		}
		return call()
	})
}

// fileSize returns the size of a file, or 0 if there is none.
func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// checkMeta rejects a snapshot with an unsupported cluster version before its data is read. It also
// stops the member, because the metasrv leader would resend the snapshot forever.
func (s *snapshotStore) checkMeta(meta *storagepb.ImageMeta) error {
	if s.checkVersion == nil {
		return nil
	}
	err := s.checkVersion(meta.ClusterVersion)
	if err != nil {
		s.fsm.fail(err)
	}
	return err
}

// receivedMeta returns the meta record of the received snapshot.
func (s *snapshotStore) receivedMeta() (meta *storagepb.ImageMeta, err error) {
	path := s.installPath()
	err = s.withWatchdog("a read of "+path, fileSize(path), func() error {
		file, err := checkpoint.Open(path)
		if err != nil {
			return err
		}
		meta, err = file.Meta()
		return errors.Join(err, file.Close())
	})
	return meta, err
}

// checkReceivedSnapshot checks the received file before the install, and removes the file if it
// can't be installed. It refuses a snapshot that is older than the state. That can happen, because
// entries may have been executed since the snapshot arrived.
func (s *snapshotStore) checkReceivedSnapshot() error {
	meta, err := s.receivedMeta()
	if have := s.fsm.Applied.Index(); err == nil && meta.Index < have {
		err = fmt.Errorf("the snapshot has index %d, but this member has applied the entries up to %d", meta.Index, have)
	}
	if err != nil {
		return errors.Join(err, s.removeInstallFile())
	}
	return nil
}

// install replaces the checkpoint by the received file, and loads it. After an error the member
// must stop, because it is unknown which of the two files is in place.
func (s *snapshotStore) install(old *checkpoint.File) (file *checkpoint.File, a *checkpoint.State, err error) {
	path := s.installPath()
	err = s.withWatchdog("the install of "+path, fileSize(path), func() error {
		file, a, err = s.replaceCheckpoint(old)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	s.log.Info("installed snapshot", "index", a.Index(), "revision", a.View.Revision())
	return file, a, nil
}

func (s *snapshotStore) replaceCheckpoint(old *checkpoint.File) (*checkpoint.File, *checkpoint.State, error) {
	file, err := checkpoint.Replace(old, s.installPath())
	if err != nil {
		return nil, nil, err
	}
	a, err := file.Load()
	if err != nil {
		return nil, nil, errors.Join(err, file.Close())
	}
	return file, a, nil
}
