package heartbeat

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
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

// awaitReturn is awaitTakeover for a process that has lost its id in a takeover, and returns with
// the data folder displaced. A datanode with an automatic id gets a temporary error, so that it
// waits for its id, as it does with an empty folder.
func (s *Session) awaitReturn(
	ctx context.Context, arrived time.Time, record *storagepb.NodeRecord, cmd *storagepb.RegisterNode, displaced *storagepb.StorageRecord,
) error {
	waits := cmd.GetInfo().GetLabels()[metasrv.AutoIDLabel] == "true"
	err := s.awaitTakeover(ctx, arrived, record, true)
	if err == nil && waits {
		err = s.checkHasEnded(record, displaced)
	}
	if err == nil {
		err = s.checkNoLastReplica(ctx, record)
	}
	if waits && errors.Is(err, metasrv.ErrNodeIDTaken) {
		return metasrv.ErrNotReady.With("this process waits for its id: %v", err)
	}
	return err
}

// checkHasEnded returns ErrNodeIDTaken while the registered process may only be reconnecting. A
// waiting process retries all the time, so it would use each broken stream and each new term. If
// the id has gone back to an older folder than displaced, that folder keeps it during a restart.
func (s *Session) checkHasEnded(record *storagepb.NodeRecord, displaced *storagepb.StorageRecord) error {
	now := time.Now()
	node, err := s.cfg.Tracker.Node(s.cfg.Viewer.View(), metasrv.NodeID(record.GetPeer().GetId()), now)
	if err != nil || node.State == metasrvpb.NodeState_NODE_STATE_DOWN {
		return err
	}
	hasEnded := node.Heard && (!node.StoppingSince.IsZero() || !node.Connected && s.cfg.Tracker.HasFailed(node.ID, now))
	if hasEnded && displaced.GetGeneration() < record.GetStorageGeneration() {
		return nil
	}
	return metasrv.ErrNodeIDTaken.With("node %d at %s is not down", node.ID, record.GetPeer().GetAddr())
}

// checkNoLastReplica returns ErrNodeIDTaken if the node's current data folder has the last complete
// replica of a region. That region would be lost while another folder has the id.
func (s *Session) checkNoLastReplica(ctx context.Context, record *storagepb.NodeRecord) error {
	if s.cfg.LastCompleteReplica == nil {
		return nil
	}
	id := metasrv.NodeID(record.GetPeer().GetId())
	region, err := s.cfg.LastCompleteReplica(ctx, id)
	if err != nil || region == 0 {
		return err
	}
	return metasrv.ErrNodeIDTaken.With("another process has taken over as node %d, at %s, and has the last complete replica of region %s. "+
		"Keep both data folders, and see: metactl status", id, record.GetPeer().GetAddr(), region)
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
