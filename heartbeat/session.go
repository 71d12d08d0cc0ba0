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

// SessionConfig has what the sessions of one term share.
type SessionConfig struct {
	Tracker  *Tracker
	Proposer state.Proposer
	Viewer   state.Viewer
	Barrier  state.Barrier
	// Dispatcher is the dispatcher of the Tracker.
	Dispatcher *Dispatcher
	Logger     *slog.Logger
	// Turns limits the concurrent work on heartbeats. All sessions of the member share it.
	Turns *Slots
	// Newer reports whether a newer request of the stream has arrived. If it is nil, there never is
	// one.
	Newer func() bool
}

// Session handles the heartbeats of one stream. It is not safe for concurrent use.
type Session struct {
	cfg SessionConfig
	log *slog.Logger

	// These fields have the node's latest information about itself. reportedInfo is nil if the node
	// speaks only the GreptimeDB protocol. info is the part of reportedInfo that is recorded.
	peer         *metasrvpb.Peer
	reportedInfo *metasrvpb.NodeInfo
	info         *metasrvpb.NodeInfo

	// record and value are the node's record after its registration by this stream, decoded and
	// encoded. They are nil before.
	record *storagepb.NodeRecord
	value  []byte
	stream *stream
	// addr is the address that the stream has in Tracker.addresses, or "".
	addr string
	// lostIncarnation is the incarnation that the process had before its registration was forgotten
	// or lost in a restore, or 0.
	lostIncarnation uint64
	// takeoverLock is held while this session may replace the process of its node. See
	// lockTakeover.
	takeoverLock chan struct{}

	// last is the latest heartbeat. respondedAt is the time at which the latest response was ready.
	last        beat
	respondedAt time.Time
	// warnedEpoch is 1 + the epoch of the node's group for which warnOfUnelectedWriter has logged a
	// warning, or 0.
	warnedEpoch uint64
	// failures is the number of failed instructions since logReplies has logged a line, at the time
	// failuresLogged.
	failures       int
	failuresLogged time.Time
}

// NewSession returns the session of a new stream. The caller must close it.
func NewSession(cfg SessionConfig) *Session {
	return &Session{cfg: cfg, log: cfg.Logger}
}

// HandleBeat handles a heartbeat. It registers the node if necessary, takes the report, and returns
// the response without its header. The response is nil if the heartbeat needs none. The heartbeat
// counts as arrived when HandleBeat is called. The session keeps the request, so the caller must
// not use it afterwards.
//
// The stream must end after any error:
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
	b, err := s.observe(ctx, arrived, req)
	s.unlockTakeover()
	if err != nil {
		return nil, err
	}
	s.last = b
	if b.implausible != "" {
		s.log.Warn("node reported implausible stats, which were dropped", "example", b.implausible)
	}
	s.stream.noteReplies(req.GetInstructionReplies())
	s.logReplies(req.GetInstructionReplies())
	if reports := req.GetWrongAddresses(); len(reports) > 0 {
		s.cfg.Tracker.addresses.noteWrongAddresses(s.cfg.Viewer.View(), arrived, s.NodeID(), reports)
	}
	if s.superseded(arrived, req) {
		s.cfg.Tracker.reports.counters.Superseded.Add(1)
		return nil, nil
	}
	defer func() { s.respondedAt = time.Now() }()
	return s.respond(ctx, b, req)
}

// observe passes a heartbeat to the tracker, while it holds a slot.
func (s *Session) observe(ctx context.Context, arrived time.Time, req *metasrvpb.HeartbeatRequest) (beat, error) {
	if err := s.cfg.Turns.Acquire(ctx); err != nil {
		return beat{}, err
	}
	defer s.cfg.Turns.Release()
	return s.cfg.Tracker.reports.observe(arrived, s.stream, s.leaseKind(), req)
}

// superseded reports whether a request may stay without a response, because a newer request has
// arrived. The response to the newer one serves both, and its lease lasts longer. So after a pause
// of the process, the backlog isn't compared one by one.
//
// An interval after the last response, the next request is served. Otherwise a slow member would
// never respond. Requests for changes of in-sync sets, and requests of group members, always get a
// response.
func (s *Session) superseded(arrived time.Time, req *metasrvpb.HeartbeatRequest) bool {
	return s.cfg.Newer != nil && req.GetSequence() > 0 && len(req.GetInSyncChanges()) == 0 && !s.inGroup() &&
		arrived.Sub(s.respondedAt) < s.cfg.Tracker.cfg.initial.Interval && s.cfg.Newer()
}

// Replaced returns a channel that is closed when another stream replaces this one. The stream can
// then end at once. Replaced returns nil before the first heartbeat. Each heartbeat may change the
// channel.
func (s *Session) Replaced() <-chan struct{} {
	if s.stream == nil {
		return nil
	}
	return s.stream.replaced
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

// register makes sure that the node's record has the information in the heartbeat, and that this
// stream is the node's current one. It proposes a command only if the record differs.
func (s *Session) register(ctx context.Context, arrived time.Time, req *metasrvpb.HeartbeatRequest) error {
	cmd, err := s.registration(arrived, req)
	if err != nil {
		return err
	}
	view, reported := s.cfg.Viewer.View(), cmd.Info
	cmd.Info = infoForVersion(reported, view.ClusterVersion())
	id := metasrv.NodeID(cmd.GetPeer().GetId())
	value, _ := view.Get(nodeKey(id))
	if s.stream != nil && bytes.Equal(value, s.value) && s.sameAsRecorded(cmd) {
		return nil
	}
	record, err := s.propose(ctx, arrived, value, cmd)
	if err != nil {
		return err
	}
	if s.stream == nil || s.record.Incarnation != record.Incarnation {
		if err := s.connect(id, record); err != nil {
			return err
		}
	}
	s.peer, s.info, s.reportedInfo = cmd.Peer, cmd.Info, reported
	s.record, s.value = record, state.Encode(record)
	s.holdAddress()
	return nil
}

// registration returns the REGISTER_NODE command for a heartbeat.
func (s *Session) registration(arrived time.Time, req *metasrvpb.HeartbeatRequest) (*storagepb.RegisterNode, error) {
	cmd := &storagepb.RegisterNode{
		Peer: req.GetPeer(), Info: req.GetNode(), Incarnation: req.GetIncarnation(), WallTimeMs: arrived.UnixMilli(),
	}
	if s.stream == nil {
		cmd.Legacy = cmd.Info == nil && cmd.Incarnation == 0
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
		// The request was sent before the response to the first heartbeat arrived.
		cmd.Incarnation = s.record.Incarnation
	}
	return cmd, nil
}

// sameAsRecorded reports whether a command would leave the session's record unchanged.
func (s *Session) sameAsRecorded(cmd *storagepb.RegisterNode) bool {
	if cmd.Peer.GetAddr() != s.peer.GetAddr() || cmd.Legacy != s.record.Legacy {
		return false
	}
	return cmd.Legacy || cmd.Incarnation == s.record.Incarnation && (cmd.Info == s.info || proto.Equal(cmd.Info, s.info))
}

// propose registers the node as the command says, and returns the new record. value is the node's
// record in the local state, which may be old. An old record does no harm, because incarnations
// only rise: what is outdated there is outdated forever.
func (s *Session) propose(ctx context.Context, arrived time.Time, value []byte, cmd *storagepb.RegisterNode) (*storagepb.NodeRecord, error) {
	id := metasrv.NodeID(cmd.GetPeer().GetId())
	var record *storagepb.NodeRecord
	if value == nil {
		if err := checkRemoved(s.cfg.Viewer.View(), id); err != nil {
			return nil, err
		}
		if s.stream == nil && cmd.GetInfo().GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
			// The frontend was silent until it was forgotten. It may register again, because it
			// serves no regions.
			s.lostIncarnation, cmd.Incarnation = cmd.Incarnation, 0
		}
	} else {
		var err error
		if record, err = decodeNode(nodeKey(id), value); err != nil {
			return nil, err
		}
		// Another process has taken the id. This one must not become a new process while its stream
		// is open.
		if s.stream != nil && record.Incarnation > s.record.Incarnation {
			return nil, errStale(id, s.stream.incarnation, metasrv.Incarnation(record.Incarnation))
		}
	}
	if s.stream == nil && lostInRestore(s.cfg.Viewer.View(), record, cmd) {
		s.lostIncarnation, cmd.Incarnation = cmd.Incarnation, 0
	}
	next, fresh, err := register(record, cmd, s.cfg.Viewer.View().ClusterVersion())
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
		if err := s.cfg.Tracker.addresses.awaitAddress(ctx, arrived, cmd); err != nil {
			return nil, err
		}
	}
	storageChanged := fresh && hasOtherStorage(record, cmd)
	// A session that is already connected doesn't wait in awaitTakeover, so it is refused here.
	if storageChanged && s.stream != nil && s.cfg.Tracker.liveness.isConnectedAndLive(id, arrived) {
		return nil, errTaken(record, storageChanged)
	}
	if fresh && record != nil && s.stream == nil {
		if s.takeoverLock == nil {
			if err := s.lockTakeover(ctx, id); err != nil {
				return nil, err
			}
			value, _ = s.cfg.Viewer.View().Get(nodeKey(id)) // another new process may have been faster
			return s.propose(ctx, arrived, value, cmd)
		}
		if err := s.awaitTakeover(ctx, arrived, record, storageChanged); err != nil {
			return nil, err
		}
	}
	if err := s.cfg.Tracker.registrar.quota.admit(s.cfg.Viewer.View(), arrived, id, value, proto.Size(next)); err != nil {
		return nil, err
	}
	return s.commit(ctx, record, cmd, storageChanged)
}

// commit executes a registration, and returns the new record. record is the current one, or nil.
func (s *Session) commit(ctx context.Context, record *storagepb.NodeRecord, cmd *storagepb.RegisterNode, storageChanged bool) (_ *storagepb.NodeRecord, err error) {
	id := metasrv.NodeID(cmd.GetPeer().GetId())
	if storageChanged {
		release := s.withholdGroupLease(cmd)
		defer func() { release(err) }()
	}
	proposal := state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, Payload: cmd}
	if record != nil {
		// With a planned term, the command is applied even while client writes are refused.
		// Failover continues then, so a node that could not register again would lose its regions.
		proposal.PlannedTerm = s.cfg.Tracker.term
	}
	out, err := s.cfg.Proposer.Propose(ctx, proposal)
	if err != nil {
		return nil, err
	}
	result := &storagepb.RegisterNodeResult{}
	if err := out.Decode(result); err != nil {
		return nil, metasrv.ErrInternal.With("registration of node %d: %v", id, err)
	}
	if storageChanged {
		s.warnOfOtherStorage(id, record, result.GetNode())
	}
	return result.GetNode(), nil
}

// lostInRestore reports whether a process got its incarnation after the backup of a restored state.
// It then registers like a new process. If it repeats that, its nonce is already recorded.
func lostInRestore(v state.View, record *storagepb.NodeRecord, cmd *storagepb.RegisterNode) bool {
	if cmd.Incarnation == 0 || cmd.Incarnation == record.GetIncarnation() || state.RestoredAt(v) == 0 {
		return false
	}
	nonce := cmd.GetInfo().GetRegistrationNonce()
	return cmd.Incarnation > record.GetIncarnation() || nonce != 0 && nonce == record.GetInfo().GetRegistrationNonce()
}

// hasOtherStorage reports whether a process has other storage than its node had last. A process
// that doesn't name its storage counts as having other storage.
func hasOtherStorage(record *storagepb.NodeRecord, cmd *storagepb.RegisterNode) bool {
	known := storageOf(record)
	return known != "" && known != cmd.GetInfo().GetStorageUuid()
}

// warnOfOtherStorage logs that a node came back without the replicas that it had last.
func (s *Session) warnOfOtherStorage(id metasrv.NodeID, before, now *storagepb.NodeRecord) {
	message := "node registered with other storage, so its earlier replicas are missing"
	if slices.Contains(EarlierStorages(before), now.GetInfo().GetStorageUuid()) {
		message = "node registered with storage that it had before, so the replicas on it are available again"
	}
	s.cfg.Logger.Warn(message,
		"node_id", uint64(id), "incarnation", now.GetIncarnation(), "addr", now.GetPeer().GetAddr(),
		"storage_uuid", now.GetInfo().GetStorageUuid(), "storage_uuid_before", storageOf(before),
		"replicas_last_reported", s.cfg.Tracker.reports.replicas(id))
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

// failureLogPeriod is the minimum time between two log lines about failed instructions. The node
// repeats a failed instruction with each heartbeat, and may have failures of thousands of replicas.
const failureLogPeriod = 10 * time.Second

// logReplies logs failed instructions. A line has the number of failures since the previous line,
// and one of them as an example.
func (s *Session) logReplies(replies []*metasrvpb.InstructionReply) {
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
	if now := time.Now(); first != nil && now.Sub(s.failuresLogged) >= failureLogPeriod {
		s.log.Warn("instructions failed on node", "failed", s.failures,
			"region_id", first.GetRegionId(), "replica_id", first.GetReplicaId(), "error", first.GetError())
		s.failures, s.failuresLogged = 0, now
	}
}
