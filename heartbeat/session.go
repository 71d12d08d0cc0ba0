package heartbeat

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// SessionConfig holds the dependencies of a Session.
type SessionConfig struct {
	Tracker  *Tracker
	Proposer state.Proposer
	Viewer   state.Viewer
	Barrier  state.Barrier
	// Dispatcher must have been created for the same Tracker.
	Dispatcher *Dispatcher
	Logger     *slog.Logger
	// Turns is the semaphore that limits concurrent heartbeat processing. All sessions of the
	// member share it.
	Turns *Slots
	// Newer reports whether a newer heartbeat is already queued on the stream. A nil function
	// counts as false.
	Newer func() bool
}

// Session handles the heartbeats of one stream. It is not safe for concurrent use.
type Session struct {
	cfg SessionConfig
	log *slog.Logger

	// peer and reportedInfo are the node's latest address and NodeInfo. reportedInfo is nil for
	// GreptimeDB-protocol nodes. info is the subset of reportedInfo that the cluster version can
	// store.
	peer         *metasrvpb.Peer
	reportedInfo *metasrvpb.NodeInfo
	info         *metasrvpb.NodeInfo

	// record is the node record that this stream registered, and encodedRecord is its encoding.
	// Both are nil until registration.
	record        *storagepb.NodeRecord
	encodedRecord []byte
	stream        *stream
	// addr is the address that this session has claimed in Tracker.addresses, or "".
	addr string
	// lostIncarnation is the process's former incarnation, if its registration was
	// garbage-collected or lost in a restore. Otherwise it is 0.
	lostIncarnation uint64
	// takeoverLock is the node's takeover lock while this session holds it, and nil otherwise. See
	// lockTakeover.
	takeoverLock chan struct{}

	// lastBeat is the latest heartbeat. respondedAt is the time at which the latest response was
	// ready.
	lastBeat    heartbeatSummary
	respondedAt time.Time
	// interval is the heartbeat interval that the node was last asked for on this stream.
	interval time.Duration
	// started is true if the node's process has had no response before this stream.
	started bool
	// compared is true once a comparison has begun on this stream. interrupted is true if the last
	// comparison ran out of time, so that Push must finish it.
	compared, interrupted bool
	// unconfirmedDrops holds the finished drops that an interrupted comparison has found.
	unconfirmedDrops []*storagepb.DroppedReplica
	// warnedEpoch is 1 plus the group epoch in which warnOfUnelectedWriter last logged, or 0 if it
	// never did. It limits the warnings to one per epoch.
	warnedEpoch uint64
	// failures counts the failed instructions since the last warning about them, which was logged
	// at failuresLoggedAt.
	failures         int
	failuresLoggedAt time.Time
}

// NewSession returns the session of a new stream. The caller must close it.
func NewSession(cfg SessionConfig) *Session {
	return &Session{cfg: cfg, log: cfg.Logger, interval: cfg.Tracker.cfg.configured().Interval}
}

// HandleBeat handles a heartbeat. It registers the node if necessary, stores the report, and
// returns the response without its header. The response is nil if the heartbeat needs none. The
// heartbeat counts as arrived when HandleBeat is called. The session keeps the request, so the
// caller must not use it afterwards.
//
// The caller must close the stream after any error:
//
//   - ErrInvalidArgument: the heartbeat names no node, or another node than before, or the address
//     of another running datanode.
//   - ErrStaleIncarnation: another process has registered as the node since.
//   - ErrNodeIDTaken: another process is registered as the node, and sends heartbeats.
//   - ErrNodeRemoved: the node was removed.
//   - ErrStreamReplaced: the process has opened another stream.
//   - ErrNotLeader, ErrNotReady, ErrOverloaded, ErrOutcomeUnknown: the registration could not be
//     proposed, or this member doesn't lead.
//   - ErrTooManyNodes: the registration would exceed MaxNodes or MaxNodeBytes.
func (s *Session) HandleBeat(ctx context.Context, req *metasrvpb.HeartbeatRequest) (*metasrvpb.HeartbeatResponse, error) {
	arrived := time.Now()
	defer s.unlockTakeover()
	if err := s.register(ctx, arrived, req); err != nil {
		return nil, err
	}
	delays := &s.cfg.Tracker.pacer.delays
	defer delays.end(delays.begin())
	b, err := s.recordBeat(ctx, arrived, req)
	s.unlockTakeover()
	if err != nil {
		return nil, err
	}
	s.lastBeat = b
	if b.droppedStat != "" {
		s.cfg.Tracker.warnings.warn(s.log, "node reported implausible stats, which were dropped", slog.String("example", b.droppedStat))
	}
	s.stream.recordFailedInstructions(req.GetInstructionReplies())
	s.logFailedInstructions(req.GetInstructionReplies())
	if reports := req.GetWrongAddresses(); len(reports) > 0 {
		s.cfg.Tracker.addresses.recordWrongAddresses(s.cfg.Viewer.View(), arrived, s.NodeID(), reports)
	}
	if s.isSuperseded(arrived, req) {
		s.cfg.Tracker.reports.counters.Superseded.Add(1)
		return nil, nil
	}
	// Read the interval before the lease is decided, so that the lease is long enough for it.
	interval := s.cfg.Tracker.pacer.currentInterval()
	resp, err := s.respond(ctx, b, req)
	if err != nil {
		return nil, err
	}
	s.respondedAt, s.interval, resp.HeartbeatIntervalMs = time.Now(), interval, uint64(interval.Milliseconds())
	return resp, nil
}

// recordBeat acquires a worker slot and records req in the tracker.
func (s *Session) recordBeat(ctx context.Context, arrived time.Time, req *metasrvpb.HeartbeatRequest) (heartbeatSummary, error) {
	if err := s.cfg.Turns.Acquire(ctx); err != nil {
		return heartbeatSummary{}, err
	}
	defer s.cfg.Turns.Release()
	return s.cfg.Tracker.reports.recordBeat(arrived, s.stream, s.leaseKind(), req)
}

// isSuperseded reports whether the response to req can be skipped, because a newer heartbeat is
// already queued. The newer response covers both, so a backlog drains quickly after a pause.
//
// At least one heartbeat per interval is answered, so that a slow member still responds. Heartbeats
// with in-sync changes, and heartbeats of group members, are always answered.
func (s *Session) isSuperseded(arrived time.Time, req *metasrvpb.HeartbeatRequest) bool {
	return req.GetSequence() > 0 && len(req.GetInSyncChanges()) == 0 && !s.inGroup() &&
		arrived.Sub(s.respondedAt) < s.interval && s.hasNewer()
}

func (s *Session) hasNewer() bool { return s.cfg.Newer != nil && s.cfg.Newer() }

// Replaced returns a channel that is closed when another stream replaces this one. The stream can
// then end at once. Replaced returns nil before the first heartbeat. Each heartbeat may change the
// channel.
func (s *Session) Replaced() <-chan struct{} {
	if s.stream == nil {
		return nil
	}
	return s.stream.replaced
}

// Slowdown returns the factor by which the node's heartbeat interval is lengthened, at least 1.
func (s *Session) Slowdown() int { return int(s.interval / s.cfg.Tracker.cfg.configured().Interval) }

// warn logs a warning that may recur for every node and heartbeat.
func (s *Session) warn(message string, err error, attrs ...slog.Attr) {
	s.cfg.Tracker.warnings.warn(s.log, message, append(attrs, slog.String("error", err.Error()))...)
}

// NodeID returns the id of the session's node, or 0 before the first heartbeat.
func (s *Session) NodeID() metasrv.NodeID { return metasrv.NodeID(s.peer.GetId()) }

// Close removes the stream from the tracker. The node's last report stays.
func (s *Session) Close() {
	if s.stream != nil {
		s.releaseAddress()
		s.stream.disconnect()
	}
}

// register updates the node's record from req, and makes this stream the node's current stream. It
// proposes a command only if the record changes.
func (s *Session) register(ctx context.Context, arrived time.Time, req *metasrvpb.HeartbeatRequest) error {
	cmd, err := s.registerCommand(arrived, req)
	if err != nil {
		return err
	}
	view, reported := s.cfg.Viewer.View(), cmd.Info
	cmd.Info = infoForVersion(reported, view.ClusterVersion())
	id := metasrv.NodeID(cmd.GetPeer().GetId())
	value, _ := view.Get(nodeKey(id))
	if s.stream != nil && bytes.Equal(value, s.encodedRecord) && s.isRegistrationUnchanged(cmd) {
		return nil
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
	case s.stream.legacy:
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
		if err := checkNotRemoved(s.cfg.Viewer.View(), id); err != nil {
			return nil, err
		}
		if s.stream == nil && cmd.GetInfo().GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
			// This frontend has no record, for example after garbage collection, so register it as
			// a new process. That is safe, because frontends serve no regions.
			s.lostIncarnation, cmd.Incarnation = cmd.Incarnation, 0
		}
	} else {
		var err error
		if record, err = decodeNode(nodeKey(id), value); err != nil {
			return nil, err
		}
		// Fail if another process has taken over the node id, because an open stream must not take
		// it back.
		if s.stream != nil && record.Incarnation > s.record.Incarnation {
			return nil, errStaleIncarnation(id, s.stream.incarnation, metasrv.Incarnation(record.Incarnation))
		}
	}
	if s.stream == nil && isIncarnationLostInRestore(s.cfg.Viewer.View(), record, cmd) {
		s.lostIncarnation, cmd.Incarnation = cmd.Incarnation, 0
	}
	next, fresh, err := nextNodeRecord(record, cmd, s.cfg.Viewer.View().ClusterVersion())
	if err != nil {
		return nil, err
	}
	if next == record {
		return record, nil
	}
	isFrontend := RoleOf(next) == metasrvpb.NodeRole_NODE_ROLE_FRONTEND // nobody dials frontends
	if addr := cmd.GetPeer().GetAddr(); addr != record.GetPeer().GetAddr() && !isFrontend {
		if err := checkAddr(id, addr); err != nil {
			return nil, err
		}
		if err := s.cfg.Tracker.addresses.awaitFreeAddress(ctx, arrived, cmd); err != nil {
			return nil, err
		}
	}
	storageChanged := fresh && hasStorageChanged(record, cmd)
	// A process with a different data folder must not displace a live node. awaitTakeover below
	// enforces that only for new streams, so check open streams here.
	if storageChanged && s.stream != nil && s.cfg.Tracker.liveness.isConnectedAndLive(id, arrived) {
		return nil, errNodeIDTaken(record, storageChanged)
	}
	if fresh && record != nil && s.stream == nil {
		if s.takeoverLock == nil {
			if err := s.lockTakeover(ctx, id); err != nil {
				return nil, err
			}
			value, _ = s.cfg.Viewer.View().Get(nodeKey(id)) // reread: another process may have registered meanwhile
			return s.proposeRegistration(ctx, arrived, value, cmd)
		}
		if err := s.awaitTakeover(ctx, arrived, record, storageChanged); err != nil {
			return nil, err
		}
	}
	if err := s.cfg.Tracker.registrar.quota.admit(s.cfg.Viewer.View(), arrived, id, value, proto.Size(next)); err != nil {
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
	} else {
		newNodes := s.cfg.Tracker.registrar.newNodes
		select {
		case newNodes <- struct{}{}:
			defer func() { <-newNodes }()
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	delays := &s.cfg.Tracker.pacer.delays
	defer delays.end(delays.begin())
	out, err := s.cfg.Proposer.Propose(ctx, proposal)
	if err != nil {
		return nil, err
	}
	result := &storagepb.RegisterNodeResult{}
	if err := out.Decode(result); err != nil {
		return nil, metasrv.ErrInternal.With("registration of node %d: %v", id, err)
	}
	if storageChanged {
		s.warnOfStorageChange(id, record, result.GetNode())
	}
	return result.GetNode(), nil
}

// isIncarnationLostInRestore reports whether cmd's incarnation was issued after the backup from
// which the cluster was restored. Such a process must register as a new one. A retry of that
// registration is recognized by its nonce.
func isIncarnationLostInRestore(v state.View, record *storagepb.NodeRecord, cmd *storagepb.RegisterNode) bool {
	if cmd.Incarnation == 0 || cmd.Incarnation == record.GetIncarnation() || state.RestoredAt(v) == 0 {
		return false
	}
	nonce := cmd.GetInfo().GetRegistrationNonce()
	return cmd.Incarnation > record.GetIncarnation() || nonce != 0 && nonce == record.GetInfo().GetRegistrationNonce()
}

// hasStorageChanged reports whether cmd's storage UUID differs from the node's last known UUID. A
// missing UUID in cmd counts as different.
func hasStorageChanged(record *storagepb.NodeRecord, cmd *storagepb.RegisterNode) bool {
	known := lastStorageUUID(record)
	return known != "" && known != cmd.GetInfo().GetStorageUuid()
}

// warnOfStorageChange logs that the node has registered with a different data folder.
func (s *Session) warnOfStorageChange(id metasrv.NodeID, before, now *storagepb.NodeRecord) {
	message := "node registered with other storage, so its earlier replicas are missing"
	if slices.Contains(EarlierStorages(before), now.GetInfo().GetStorageUuid()) {
		message = "node registered with storage that it had before, so the replicas on it are available again"
	}
	s.cfg.Logger.Warn(message,
		"node_id", uint64(id), "incarnation", now.GetIncarnation(), "addr", now.GetPeer().GetAddr(),
		"storage_uuid", now.GetInfo().GetStorageUuid(), "storage_uuid_before", lastStorageUUID(before),
		"replicas_last_reported", s.cfg.Tracker.reports.replicaCount(id))
}

func (s *Session) connect(id metasrv.NodeID, record *storagepb.NodeRecord) error {
	previous := s.stream
	connected, err := s.cfg.Tracker.nodes.connect(id, metasrv.Incarnation(record.Incarnation), record.Legacy)
	if err != nil {
		return err
	}
	s.releaseAddress()
	s.stream = connected
	connected.node.setFrontend(RoleOf(record) == metasrvpb.NodeRole_NODE_ROLE_FRONTEND)
	connected.node.setStorage(connected, record)
	connected.node.setConnectTime(time.Now())
	s.log = s.cfg.Logger.With("node_id", uint64(id), "incarnation", record.Incarnation, "term", s.cfg.Tracker.term)
	if previous == nil {
		s.log.Info("node connected", "role", roleName(RoleOf(record)), "addr", record.GetPeer().GetAddr(), "legacy", record.Legacy)
	}
	return nil
}

// failureLogPeriod rate-limits log lines about failed instructions. Thousands of instructions may
// fail again on every heartbeat.
const failureLogPeriod = 10 * time.Second

// logFailedInstructions logs failed instructions. A line has the number of failures since the
// previous line, and one of them as an example.
func (s *Session) logFailedInstructions(replies []*metasrvpb.InstructionReply) {
	var first *metasrvpb.InstructionReply
	for _, reply := range replies {
		if reply.GetError() == "" {
			continue
		}
		if first == nil {
			first = reply
		}
		s.failures++
	}
	if now := time.Now(); first != nil && now.Sub(s.failuresLoggedAt) >= failureLogPeriod {
		s.log.Warn("instructions failed on node", "failed", s.failures,
			"region_id", first.GetRegionId(), "replica_id", first.GetReplicaId(), "error", first.GetError())
		s.failures, s.failuresLoggedAt = 0, now
	}
}
