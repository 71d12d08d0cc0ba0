package heartbeat

import (
	"context"
	"log/slog"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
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
	// LastCompleteReplica returns a region whose only complete replica is in the node's current
	// data folder, or 0. A nil function finds none.
	LastCompleteReplica func(context.Context, metasrv.NodeID) (metasrv.RegionID, error)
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
	stream        *nodes.Stream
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
	lastBeat    nodes.HeartbeatSummary
	respondedAt time.Time
	// mistake is the protocol error of lastBeat, or "".
	mistake string
	// firstLeased is the first request of the stream that got a region lease, or 0.
	firstLeased uint64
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
	return &Session{cfg: cfg, log: cfg.Logger, interval: cfg.Tracker.cfg.Configured().Interval}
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
//   - ErrNodeIDTaken: another process is registered as the node, and sends heartbeats, or has
//     taken the id over and has a region's last complete replica.
//   - ErrNodeRemoved: the node was removed.
//   - ErrStreamReplaced: the process has opened another stream.
//   - ErrNotLeader, ErrNotReady, ErrOverloaded, ErrOutcomeUnknown: the registration could not be
//     proposed, or this member doesn't lead.
//   - ErrTooManyNodes: the registration would exceed MaxNodes or MaxNodeBytes.
func (s *Session) HandleBeat(ctx context.Context, req *metasrvpb.HeartbeatRequest) (*metasrvpb.HeartbeatResponse, error) {
	arrived := time.Now()
	defer s.unlockTakeover()
	isFirst := s.stream == nil
	err := s.register(ctx, arrived, req)
	if isFirst {
		s.recordRegistration(req, err)
	}
	if err != nil {
		return nil, err
	}
	delays := &s.cfg.Tracker.pacer.Delays
	defer delays.End(delays.Begin())
	b, err := s.recordBeat(ctx, arrived, req)
	s.unlockTakeover()
	if err != nil {
		return nil, err
	}
	if b.Stopping || s.lastBeat.Stopping || s.lastBeat.Sequence == 0 {
		s.cfg.Tracker.stops.record(s.NodeID(), b.Stopping)
	}
	s.lastBeat = b
	s.recordProtocolError(req, b)
	s.recordHealth(b, req.GetHealth())
	s.recordOutages(b, req)
	s.recordHashes(b, req.GetHashes())
	s.cfg.Tracker.storeTasks.Finish(s.stream, req.GetStoreTaskResults())
	if b.DroppedStat != "" {
		s.cfg.Tracker.warnings.warn(s.log, "node reported implausible stats, which were dropped", slog.String("example", b.DroppedStat))
	}
	s.cfg.Tracker.keySamples.Record(s.stream, req.GetKeySamples())
	s.stream.RecordFailedInstructions(req.GetInstructionReplies())
	s.logFailedInstructions(req.GetInstructionReplies())
	if reports := req.GetWrongAddresses(); len(reports) > 0 {
		s.cfg.Tracker.addresses.RecordWrongAddresses(s.cfg.Viewer.View(), arrived, s.NodeID(), reports)
	}
	if s.isSuperseded(arrived, req) {
		s.cfg.Tracker.nodes.Counters.Superseded.Add(1)
		return nil, nil
	}
	// Read the interval before the lease is decided, so that the lease is long enough for it.
	interval := s.cfg.Tracker.pacer.CurrentInterval()
	resp, err := s.respond(ctx, b, req)
	if err != nil {
		return nil, err
	}
	s.stream.AddProbe(resp, time.Now())
	s.respondedAt, s.interval, resp.HeartbeatIntervalMs = time.Now(), interval, uint64(interval.Milliseconds())
	return resp, nil
}

// recordBeat acquires a worker slot and records req in the tracker.
func (s *Session) recordBeat(ctx context.Context, arrived time.Time, req *metasrvpb.HeartbeatRequest) (nodes.HeartbeatSummary, error) {
	if err := s.cfg.Turns.Acquire(ctx); err != nil {
		return nodes.HeartbeatSummary{}, err
	}
	defer s.cfg.Turns.Release()
	return s.cfg.Tracker.nodes.RecordBeat(arrived, s.stream, s.leaseKind(), req)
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
	return s.stream.Replaced
}

// Slowdown returns the factor by which the node's heartbeat interval is lengthened, at least 1.
func (s *Session) Slowdown() int { return int(s.interval / s.cfg.Tracker.cfg.Configured().Interval) }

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
		s.stream.Disconnect()
	}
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
