package fsm

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"

	"github.com/hashicorp/raft"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
)

// snapshotStore implements raft.SnapshotStore. The checkpoint serves as this member's only stored
// snapshot, so raft keeps the log after the checkpoint's index and replays it at startup.
//
// Snapshots for lagging members are streamed from the in-memory state. A received snapshot is
// written to a separate file, which replaces the checkpoint in FSM.Restore.
type snapshotStore struct {
	fsm          *FSM
	checkpointer *Checkpointer
	dir          string
	// checkVersion returns an error for cluster versions that this build doesn't support.
	checkVersion func(cluster uint32) error
	// checkSender is called before a snapshot at index is received from the metasrv leader. An
	// error rejects the snapshot.
	checkSender func(index uint64) error
	log         *slog.Logger
	// beforeInstallCall lets tests simulate a disk that hangs.
	beforeInstallCall func(operation string)
}

const (
	localSnapshotID   = "image"
	installSnapshotID = "install"
)

func (s *snapshotStore) checkpointPath() string { return checkpoint.Path(s.dir) }
func (s *snapshotStore) installPath() string    { return filepath.Join(s.dir, checkpoint.InstallFileName) }

// List returns the metadata of the checkpoint as the only snapshot, or nothing if the checkpoint is
// empty.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	if s.checkpointer.flushedIndex.Load() == 0 {
		return nil, nil
	}
	s.checkpointer.mu.Lock()
	defer s.checkpointer.mu.Unlock()
	meta, err := s.checkpointer.file.Meta()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", s.checkpointPath(), err)
	}
	return []*raft.SnapshotMeta{raftMeta(localSnapshotID, meta, 0)}, nil
}

func raftMeta(id string, meta *storagepb.ImageMeta, size int64) *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version:            raft.SnapshotVersionMax,
		ID:                 id,
		Index:              meta.Index,
		Term:               meta.Term,
		Configuration:      checkpoint.ConfigurationOf(meta),
		ConfigurationIndex: meta.ConfigurationIndex,
		Size:               size,
	}
}

// Open streams the current state as a snapshot for another member. For the id of a received
// snapshot it returns only the metadata, because FSM.Restore installs the received file directly.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if id == installSnapshotID {
		meta, err := s.receivedMeta()
		if err != nil {
			return nil, nil, errors.Join(err, s.removeInstallFile())
		}
		return raftMeta(id, meta, 0), io.NopCloser(emptyReader{}), nil
	}
	snap := checkpoint.SnapshotOf(s.fsm.Applied.Load())
	r, w := io.Pipe()
	go func() { w.CloseWithError(snap.Write(w)) }() // exits when the reader is closed
	return raftMeta(id, snap.Meta, snap.Size()), r, nil
}

type emptyReader struct{}

func (emptyReader) Read([]byte) (int, error) { return 0, io.EOF }

// Create returns a sink for a snapshot. Raft also creates a sink for the member's own snapshot, but
// writes nothing to it.
func (s *snapshotStore) Create(_ raft.SnapshotVersion, index, _ uint64, _ raft.Configuration, _ uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if s.checkSender != nil && index > s.fsm.Applied.Index() {
		if err := s.checkSender(index); err != nil {
			return nil, err
		}
	}
	return &snapshotSink{store: s, index: index}, nil
}

// snapshotSink writes a received snapshot to the install file.
type snapshotSink struct {
	store *snapshotStore
	index uint64
	pipe  *io.PipeWriter
	done  chan error
}

// ID returns the id of the snapshot. A sink that received no data belongs to a local snapshot,
// which has the id of the checkpoint.
func (s *snapshotSink) ID() string {
	if s.pipe == nil {
		return localSnapshotID
	}
	return installSnapshotID
}

// Write receives the next bytes. It refuses a snapshot that is older than the member's state.
func (s *snapshotSink) Write(p []byte) (int, error) {
	if s.pipe == nil {
		if have := s.store.fsm.Applied.Index(); s.index < have {
			return 0, fmt.Errorf("refused a snapshot of index %d, because this member has applied the entries up to %d", s.index, have)
		}
		r, w := io.Pipe()
		s.pipe, s.done = w, make(chan error, 1)
		go func() {
			err := s.store.receive(r)
			_ = r.CloseWithError(err)
			s.done <- err
		}()
	}
	return s.pipe.Write(p)
}

// Close verifies the received snapshot. The snapshot is durable if Close returns no error.
func (s *snapshotSink) Close() error {
	if s.pipe == nil {
		return nil
	}
	_ = s.pipe.Close()
	return <-s.done
}

// Cancel discards the received data.
func (s *snapshotSink) Cancel() error {
	if s.pipe == nil {
		return nil
	}
	_ = s.pipe.CloseWithError(errors.New("snapshot cancelled"))
	<-s.done //nolint:errcheck // it failed because it was cancelled
	return nil
}
