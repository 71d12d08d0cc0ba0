package heartbeat

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/admission"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// register updates the node's record from req, and makes this stream the node's current stream. It
// proposes a command only if the record changes.
func (s *Session) register(ctx context.Context, arrived time.Time, req *metasrvpb.HeartbeatRequest) error {
	cmd, err := s.registerCommand(arrived, req)
	if err != nil {
		return err
	}
	view, reported := s.cfg.Viewer.View(), cmd.Info
	if s.stream == nil {
		if err := checkRehearsal(view, req); err != nil {
			s.cfg.Tracker.warnings.warn(s.log, "a node was refused", slog.String("error", err.Error()))
			return err
		}
	}
	if err := s.checkSharedStore(view, cmd, arrived); err != nil {
		return err
	}
	cmd.Info = registry.InfoForVersion(reported, view.ClusterVersion())
	id := metasrv.NodeID(cmd.GetPeer().GetId())
	value, _ := view.Get(registry.NodeKey(id))
	if s.stream != nil && bytes.Equal(value, s.encodedRecord) && s.isRegistrationUnchanged(cmd) {
		return nil
	}
	if s.stream == nil && s.started {
		if err := s.cfg.Tracker.checkRestoredStorage(view, req); err != nil {
			s.cfg.Tracker.warnings.warn(s.log, "a datanode was refused", slog.String("error", err.Error()))
			return err
		}
	}
	record, err := s.proposeRegistration(ctx, arrived, value, cmd)
	if err != nil {
		return err
	}
	if s.stream == nil || s.record.Incarnation != record.Incarnation {
		if err := s.connect(id, record); err != nil {
			return err
		}
	}
	s.peer, s.info, s.reportedInfo = cmd.Peer, cmd.Info, reported
	s.record, s.encodedRecord = record, state.Encode(record)
	s.claimAddress()
	return nil
}

// checkRehearsal keeps the nodes of a rehearsal and of the original cluster apart. Its errors are
// temporary, because the node's other endpoints may lead to the right cluster.
func checkRehearsal(view state.View, req *metasrvpb.HeartbeatRequest) error {
	id := req.GetPeer().GetId()
	switch rehearsal := machine.IsRehearsal(view); {
	case rehearsal == req.GetRehearsal():
		return nil
	case !rehearsal:
		return metasrv.ErrNotReady.With("node %d or its shared store belongs to a rehearsal of a restore, but this cluster is no rehearsal. "+
			"Check the node's endpoints", id)
	case req.GetNode().GetSharedStoreId() != 0:
		return metasrv.ErrNotReady.With("this cluster is a rehearsal of a restore, so node %d needs a copy of its shared store. "+
			`Write the word "rehearsal" into the object store-location of the copy, and start the node again`, id)
	case req.Rehearsal != nil:
		return metasrv.ErrNotReady.With("this cluster is a rehearsal of a restore, but node %d belongs to the original cluster. Check the node's endpoints", id)
	}
	return nil
}

// checkSharedStore refuses a datanode whose shared store the cluster can't use.
func (s *Session) checkSharedStore(view state.View, cmd *storagepb.RegisterNode, now time.Time) error {
	store, location := cmd.Info.GetSharedStoreId(), cmd.Info.GetSharedStoreLocation()
	switch {
	case store == 0 && (location != "" || registry.HasSharedAbility(cmd.Info)):
		return metasrv.InvalidArgument("node.shared_store_id", "is 0, but the node names a location, or has ABILITY_SHARED_STORAGE")
	case store != 0 && view.ClusterVersion() < SharedStorageMinVersion:
		return metasrv.ErrNotReady.With("datanodes with a shared store need cluster version %d, but the cluster has version %d. "+
			"A new cluster reaches it by itself. In an older one, upgrade all members", SharedStorageMinVersion, view.ClusterVersion())
	case location == "" || s.stream != nil || !s.started:
		return nil
	}
	nodes, err := s.cfg.Tracker.Nodes(view, now)
	for _, n := range nodes {
		info := n.Record.GetInfo()
		runs := n.State == metasrvpb.NodeState_NODE_STATE_LIVE && n.Connected && uint64(n.ID) != cmd.GetPeer().GetId()
		if other := info.GetSharedStoreLocation(); runs && info.GetSharedStoreId() == store && other != "" && other != location {
			return metasrv.InvalidArgument("node.shared_store_location", "is %.200q, but node %d uses that store at %.200q. "+
				"One is a copy, which lacks later writes. Give all datanodes the same location", location, n.ID, other)
		}
	}
	return err
}

// registerCommand returns the REGISTER_NODE command for a heartbeat.
func (s *Session) registerCommand(arrived time.Time, req *metasrvpb.HeartbeatRequest) (*storagepb.RegisterNode, error) {
	cmd := &storagepb.RegisterNode{
		Peer: req.GetPeer(), Info: req.GetNode(), Incarnation: req.GetIncarnation(), WallTimeMs: arrived.UnixMilli(),
	}
	if s.stream == nil {
		s.started = cmd.Incarnation == 0
		cmd.Legacy = cmd.Info == nil && s.started
		return cmd, nil
	}
	if cmd.Peer == nil {
		cmd.Peer = s.peer
	}
	if cmd.Peer.Id != s.peer.Id {
		return nil, metasrv.InvalidArgument("peer.id", "must not change from %d to %d on one stream", s.peer.Id, cmd.Peer.Id)
	}
	if cmd.Info == nil {
		cmd.Info = s.reportedInfo
	}
	cmd.Legacy = cmd.Info == nil
	switch {
	case s.stream.Legacy:
		cmd.Incarnation = 0
	case cmd.Incarnation == 0, cmd.Incarnation == s.lostIncarnation:
		// The node sent this request before it learned its incarnation, so use the incarnation that
		// this session registered.
		cmd.Incarnation = s.record.Incarnation
	}
	return cmd, nil
}

// isRegistrationUnchanged reports whether cmd would leave s.record unchanged.
func (s *Session) isRegistrationUnchanged(cmd *storagepb.RegisterNode) bool {
	if cmd.Peer.GetAddr() != s.peer.GetAddr() || cmd.Legacy != s.record.Legacy {
		return false
	}
	return cmd.Legacy || cmd.Incarnation == s.record.Incarnation && (cmd.Info == s.info || proto.Equal(cmd.Info, s.info))
}

// proposeRegistration validates and commits the registration cmd, and returns the node's new
// record. value is the node's encoded record, read without a barrier. A stale read is safe:
// incarnations only increase, so an incarnation that value shows as superseded really is.
func (s *Session) proposeRegistration(ctx context.Context, arrived time.Time, value []byte, cmd *storagepb.RegisterNode) (*storagepb.NodeRecord, error) {
	id := metasrv.NodeID(cmd.GetPeer().GetId())
	var record *storagepb.NodeRecord
	if value == nil {
		if err := registry.CheckNotRemoved(s.cfg.Viewer.View(), id); err != nil {
			return nil, err
		}
		if s.stream == nil && cmd.GetInfo().GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
			// This frontend has no record, for example after garbage collection, so register it as
			// a new process. That is safe, because frontends serve no regions.
			s.lostIncarnation, cmd.Incarnation = cmd.Incarnation, 0
		}
	} else {
		var err error
		if record, err = registry.DecodeNode(registry.NodeKey(id), value); err != nil {
			return nil, err
		}
		// Fail if another process has taken over the node id, because an open stream must not take
		// it back.
		if s.stream != nil && record.Incarnation > s.record.Incarnation {
			return nil, registry.StaleIncarnationError(id, s.stream.Incarnation, metasrv.Incarnation(record.Incarnation))
		}
	}
	if s.stream == nil && registry.IsIncarnationLostInRestore(s.cfg.Viewer.View(), record, cmd) {
		s.lostIncarnation, cmd.Incarnation = cmd.Incarnation, 0
	}
	next, fresh, err := registry.NextNodeRecord(record, cmd, s.cfg.Viewer.View().ClusterVersion())
	if err != nil {
		return nil, err
	}
	if next == record {
		return record, nil
	}
	isFrontend := RoleOf(next) == metasrvpb.NodeRole_NODE_ROLE_FRONTEND // nobody dials frontends
	if addr := cmd.GetPeer().GetAddr(); addr != record.GetPeer().GetAddr() && !isFrontend {
		if err := admission.CheckAddr(id, addr); err != nil {
			return nil, err
		}
		if err := s.cfg.Tracker.addresses.AwaitFreeAddress(ctx, arrived, cmd); err != nil {
			return nil, err
		}
	}
	storageChanged := fresh && registry.HasStorageChanged(record, cmd)
	// A process with a different data folder must not displace a live node. awaitTakeover below
	// enforces that only for new streams, so check open streams here.
	if storageChanged && s.stream != nil && s.cfg.Tracker.nodes.IsConnectedAndLive(id, arrived) {
		return nil, errNodeIDTaken(record, storageChanged)
	}
	if fresh && record != nil && s.stream == nil {
		if s.takeoverLock == nil {
			if err := s.lockTakeover(ctx, id); err != nil {
				return nil, err
			}
			value, _ = s.cfg.Viewer.View().Get(registry.NodeKey(id)) // reread: another process may have registered meanwhile
			return s.proposeRegistration(ctx, arrived, value, cmd)
		}
		if displaced := registry.DisplacedStorage(record, cmd); displaced != nil {
			err = s.awaitReturn(ctx, arrived, record, cmd, displaced)
		} else {
			err = s.awaitTakeover(ctx, arrived, record, storageChanged)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := s.cfg.Tracker.registrar.Quota.Admit(s.cfg.Viewer.View(), arrived, id, value, proto.Size(next)); err != nil {
		return nil, err
	}
	return s.commitRegistration(ctx, record, cmd, storageChanged)
}

// commitRegistration proposes cmd, and returns the node's new record. record is the current record,
// or nil.
func (s *Session) commitRegistration(ctx context.Context, record *storagepb.NodeRecord, cmd *storagepb.RegisterNode, storageChanged bool) (_ *storagepb.NodeRecord, err error) {
	id := metasrv.NodeID(cmd.GetPeer().GetId())
	if storageChanged {
		release := s.withholdWriterLeaseDuringRegistration(cmd)
		defer func() { release(err) }()
	}
	proposal := state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, Payload: cmd}
	if record != nil {
		// Set PlannedTerm, which lets the command through even while client writes are refused.
		// Failover keeps running during that time, so a restarted node must be able to re-register,
		// or it would lose its regions.
		proposal.PlannedTerm = s.cfg.Tracker.term
	}
	delays := &s.cfg.Tracker.pacer.Delays
	defer delays.End(delays.Begin())
	out, err := s.cfg.Proposer.Propose(ctx, proposal)
	if err != nil {
		return nil, err
	}
	result := &storagepb.RegisterNodeResult{}
	if err := out.Decode(result); err != nil {
		return nil, metasrv.ErrInternal.With("registration of node %d: %v", id, err)
	}
	if storageChanged && record.GetInfo().GetSharedStoreId() == 0 {
		s.warnOfStorageChange(id, record, result.GetNode())
	}
	return result.GetNode(), nil
}

// warnOfStorageChange logs that the node has registered with a different data folder.
func (s *Session) warnOfStorageChange(id metasrv.NodeID, before, now *storagepb.NodeRecord) {
	message := "node registered with other storage, so its earlier replicas are missing"
	if slices.Contains(EarlierStorages(before), now.GetInfo().GetStorageUuid()) {
		message = "node registered with storage that it had before, so the replicas on it are available again"
	}
	s.cfg.Logger.Warn(message,
		"node_id", uint64(id), "incarnation", now.GetIncarnation(), "addr", now.GetPeer().GetAddr(),
		"storage_uuid", now.GetInfo().GetStorageUuid(), "storage_uuid_before", registry.LastStorageUUID(before),
		"replicas_last_reported", s.cfg.Tracker.replicaCount(id))
}

func (s *Session) connect(id metasrv.NodeID, record *storagepb.NodeRecord) error {
	previous := s.stream
	connected, err := s.cfg.Tracker.nodes.Connect(id, metasrv.Incarnation(record.Incarnation), record.Legacy)
	if err != nil {
		return err
	}
	s.releaseAddress()
	s.stream = connected
	connected.Node.SetFrontend(RoleOf(record) == metasrvpb.NodeRole_NODE_ROLE_FRONTEND)
	connected.Node.SetStorage(connected, record)
	connected.Node.SetConnectTime(time.Now())
	s.log = s.cfg.Logger.With("node_id", uint64(id), "incarnation", record.Incarnation, "term", s.cfg.Tracker.term)
	if previous == nil {
		s.log.Info("node connected", "role", registry.RoleName(RoleOf(record)), "addr", record.GetPeer().GetAddr(), "legacy", record.Legacy)
	}
	return connected.LoadWatermarks(s.cfg.Viewer)
}
