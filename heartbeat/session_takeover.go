package heartbeat

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// awaitTakeover waits until the node's previously registered process is gone. It returns
// ErrNodeIDTaken if that process still sends heartbeats. Calls are serialized, so of two competing
// new processes only one can take over.
//
// otherStorage means that the new process uses a different data folder, which would make the node's
// replicas unavailable. In that case two missed heartbeats are not enough: the old process must
// disconnect or leave the LIVE state.
func (s *Session) awaitTakeover(ctx context.Context, arrived time.Time, record *storagepb.NodeRecord, otherStorage bool) error {
	id, incarnation := metasrv.NodeID(record.GetPeer().GetId()), metasrv.Incarnation(record.GetIncarnation())
	runs, err := s.cfg.Tracker.nodes.IsRunning(ctx, id, incarnation, arrived, otherStorage)
	if runs {
		return errNodeIDTaken(record, otherStorage)
	}
	return err
}

// errNodeIDTaken returns the ErrNodeIDTaken for a process whose node id is in use by a running
// process.
func errNodeIDTaken(record *storagepb.NodeRecord, otherStorage bool) error {
	storage := ""
	if otherStorage {
		storage = ", with other storage"
	}
	return metasrv.ErrNodeIDTaken.With(
		"another process runs as node %d, at %s%s. Start this process with a node id of its own, or stop the other process first",
		record.GetPeer().GetId(), record.GetPeer().GetAddr(), storage)
}

// lockTakeover acquires the node's takeover lock, so that only one session at a time can replace
// the registered process.
func (s *Session) lockTakeover(ctx context.Context, id metasrv.NodeID) error {
	lock := s.cfg.Tracker.registrar.TakeoverLock(id)
	select {
	case lock <- struct{}{}:
		s.takeoverLock = lock
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// unlockTakeover releases the takeover lock, if this session holds it.
func (s *Session) unlockTakeover() {
	if s.takeoverLock != nil {
		<-s.takeoverLock
		s.takeoverLock = nil
	}
}

// claimAddress marks the datanode's registered address as in use by this session.
func (s *Session) claimAddress() {
	s.releaseAddress()
	if s.hasManagedReplicas() {
		s.addr = s.peer.GetAddr()
		s.cfg.Tracker.addresses.Claim(s.addr, s.stream)
	}
}

func (s *Session) releaseAddress() { s.cfg.Tracker.addresses.Release(s.addr, s.stream) }
