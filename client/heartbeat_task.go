package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// DefaultHeartbeatInterval is the time between heartbeats until metasrv sets another interval.
const DefaultHeartbeatInterval = 5 * time.Second

// streamTimeoutIntervals is the number of intervals without a response after which a stream counts
// as broken.
const streamTimeoutIntervals = 3

// HeartbeatReport is what a node reports in one heartbeat.
type HeartbeatReport struct {
	// NodeStat holds the node's gauges, and its counters (rcus, wcus, ccus) since the previous
	// Collect. Exclude usage that is already counted by HeartbeatConfig.Units.
	NodeStat *metasrvpb.NodeStat
	// RegionStats lists every replica that the node can serve, with its counters since the previous
	// Collect. Omit replicas whose disk fails writes, and count them in NodeStat.UnlistedReplicas.
	// metasrv then fails their regions over to other nodes, but never drops a region's last copy.
	RegionStats []*metasrvpb.RegionStat
	// IsLeader is true if the node is the writer of its group. A GroupKeeper overrides this field.
	IsLeader bool
	// ReplicaStats lists all followers of a group's writer. It also proposes the in-sync set: the
	// writer plus every non-learner that is marked in_sync. See GroupKeeper.Require.
	ReplicaStats []*metasrvpb.ReplicaStat
	// LogEpoch and LogSequence identify the last entry in the node's log, for nodes in a group.
	// metasrv elects the in-sync node with the longest log.
	LogEpoch, LogSequence uint64
	// Fills lists the replicas that the node is filling. Collect them after RegionStats.
	Fills []*metasrvpb.FillReport
	// UnlistedStats has the ids and the epochs of all replicas on the disk that RegionStats omits.
	// Without them, metasrv can't have these replicas dropped.
	UnlistedStats []*metasrvpb.RegionStat
	// Health lets metasrv replace a node or a replica that can't serve. It may be nil.
	Health *metasrvpb.HealthReport
	// Program has the data version of the replicas, and those that are blocked. It may be nil.
	Program *metasrvpb.ProgramReport
	// Hashes has the last hash of each replica that has one. The task sends only the new ones.
	Hashes []*metasrvpb.ReplicaHash
}

// HeartbeatConfig configures a HeartbeatTask. Only Peer is required.
type HeartbeatConfig struct {
	// Peer holds the node's id and the address to which frontends connect.
	Peer *metasrvpb.Peer
	// ClusterID is the cluster that the node's data belongs to. Members of other clusters refuse
	// the node's heartbeats. Default: the first cluster that responds. HeartbeatTask.ClusterID
	// returns it.
	ClusterID uint64
	// AwaitOwnCluster keeps Run going while only another cluster responds, as if metasrv were down.
	// The node goes on when its own cluster is restored. It needs ClusterID or a registration. With
	// ClusterID, all calls of the client refuse the responses of other clusters.
	//
	// A frontend doesn't wait if the other cluster is a restored one. It has then probably joined
	// the empty cluster that the restore has replaced, and must restart.
	AwaitOwnCluster bool
	// RehearsalStore declares that the node's shared store is a copy for a rehearsal of a restore.
	// A rehearsal refuses all other nodes with a shared store, and any other cluster refuses this
	// node.
	RehearsalStore bool
	// NodeInfo describes the node at its registration. If registration_nonce is 0, the task sets a
	// random number.
	NodeInfo *metasrvpb.NodeInfo
	// Interval is the time between heartbeats until metasrv sets another interval. Default 5 s.
	Interval time.Duration
	// Collect returns the report for the time since its previous call. The task does not retain or
	// modify the report. Counts lost on a broken stream are added to the next report. If Collect
	// fails, the heartbeat is sent without a report. Default: empty reports.
	Collect func(ctx context.Context) (HeartbeatReport, error)
	// Describe returns the persisted metadata of a replica that Collect has just reported. It is
	// called only after metasrv was restored from a backup, and must not block for long.
	//
	// If Describe is nil, tables created after the backup are not recovered. Regions changed after
	// the backup are recovered only once all datanodes have reported.
	Describe func(ctx context.Context, region metasrv.RegionID, replica metasrv.ReplicaID) ReplicaDescription
	// StorageIncarnation returns the last incarnation that OnRegistered has stored in the data
	// folder, or 0. If it is nil, a restored metasrv can't tell two copies of the folder apart.
	StorageIncarnation func() uint64
	// SampleKeys returns the keys from which metasrv chooses a split point. Each call has its own
	// goroutine. If it is nil, an operator must name the split points.
	SampleKeys func(ctx context.Context, request *metasrvpb.SampleKeys) (*metasrvpb.KeySample, error)
	// StartHash appends a log entry at which each replica of a region hashes its state, and returns
	// its number. Each call has its own goroutine. If it is nil, or returns errors.ErrUnsupported,
	// the node's regions can't be verified.
	StartHash func(ctx context.Context, region metasrv.RegionID) (uint64, error)
	// OnStoreTask executes a task on the node's shared store. Each call has its own goroutine, and
	// equal purges don't overlap. The result may be nil, and needs neither its task nor an error.
	// If OnStoreTask is nil, all tasks fail.
	OnStoreTask func(ctx context.Context, task *metasrvpb.StoreTask) (*metasrvpb.StoreTaskResult, error)
	// Units optionally counts the capacity units that the node serves. Heartbeats add its counts to
	// the counters returned by Collect.
	Units *UnitCounter
	// OnInstruction executes an instruction from metasrv, on a worker goroutine. Instructions run
	// one at a time, unless InstructionWorkers allows more.
	//
	// It must be idempotent, because metasrv resends an instruction until the node's reports show
	// its effect. Errors are reported with the next heartbeat. Default: every instruction is
	// refused. If only some configurations of an OpenSharedRegions fail, return ReplicaErrors.
	OnInstruction func(ctx context.Context, instruction *metasrvpb.Instruction) error
	// OnInstructionQueued is called when an instruction reaches the queue for OnInstruction, even a
	// full one. It can do the part that needs no disk. No responses are processed while it runs.
	OnInstructionQueued func(instruction *metasrvpb.Instruction)
	// InstructionWorkers is the maximum number of instructions that run at the same time.
	// Instructions for the same region always run one after the other. Default 1. A backlog of
	// drops, or of the roles in a split, uses only two workers: see HeartbeatTask.Prioritize.
	InstructionWorkers int
	// Keeper tracks the node's region leader leases. If it is set, the node must check it before
	// and after each write, and must support every kind of instruction. A DemoteRegion is applied
	// to Keeper before OnInstruction is called.
	//
	// If Keeper is nil, the node leads regions without leases, and metasrv never fails them over.
	Keeper *RegionKeeper
	// LeaseFreeWrites announces that the node follows heartbeat/LEASE_FREE.md, as package
	// client/datanode does. It needs Keeper, and enables LeaseStatus.Optional.
	LeaseFreeWrites bool
	// GroupKeeper tracks the node's lease as the writer of NodeInfo.group. It can't be combined
	// with Keeper, because a node in a group has no per-region leases.
	GroupKeeper *GroupKeeper
	// OnGroup is called on a separate goroutine when the group's status changes. Rapid changes may
	// be coalesced. It is required with a GroupKeeper.
	//
	// If this node is status.writer and no handover is in progress, the node persists the epoch,
	// starts writing, and calls GroupKeeper.Lead. It skips this if it already writes in that epoch.
	// Every other node follows the writer. On a replaced writer, the GroupKeeper stops writes
	// before OnGroup is called.
	OnGroup func(ctx context.Context, status *metasrvpb.GroupStatus)
	// OnInSyncResult is called with the result of each HeartbeatTask.ChangeInSync. No responses are
	// processed while it runs.
	OnInSyncResult func(result *metasrvpb.InSyncResult)
	// OnRegistered is called with the node's incarnation number after each registration. It is
	// called again if the cluster id arrives only in a later response. No responses are processed
	// while it runs.
	OnRegistered func(incarnation uint64)
	// Logger receives messages about failed heartbeats and instructions, with the node_id. Default:
	// the logger of the client.
	Logger *slog.Logger
}

// Validate returns metasrv.ErrInvalidArgument with the name of the first invalid field.
func (c HeartbeatConfig) Validate() error {
	switch {
	case c.Peer.GetId() == 0:
		return metasrv.InvalidArgument("Peer.id", "is 0")
	case c.Peer.GetAddr() == "":
		return metasrv.InvalidArgument("Peer.addr", "is empty")
	case c.Interval < 0:
		return metasrv.InvalidArgument("Interval", "is %s, but must not be negative", c.Interval)
	case c.Keeper != nil && c.NodeInfo.GetStorageUuid() == "":
		return metasrv.InvalidArgument("NodeInfo.storage_uuid", "is empty: a node that keeps leases must name its storage")
	case c.GroupKeeper != nil && c.NodeInfo.GetGroup() == "":
		return metasrv.InvalidArgument("NodeInfo.group", "is empty, but a GroupKeeper needs it")
	case c.GroupKeeper != nil && c.NodeInfo.GetStorageUuid() == "":
		return metasrv.InvalidArgument("NodeInfo.storage_uuid", "is empty: a node that writes for a group must name its storage")
	case c.GroupKeeper != nil && c.OnGroup == nil:
		return metasrv.InvalidArgument("OnGroup", "is nil, but a GroupKeeper needs it")
	case c.Keeper != nil && c.NodeInfo.GetGroup() != "":
		return metasrv.InvalidArgument("Keeper", "must be nil, because a node of a group has no leases of regions")
	case c.LeaseFreeWrites && c.Keeper == nil:
		return metasrv.InvalidArgument("Keeper", "is nil, but LeaseFreeWrites needs it")
	case c.InstructionWorkers < 0:
		return metasrv.InvalidArgument("InstructionWorkers", "is %d, but must not be negative", c.InstructionWorkers)
	}
	return nil
}

// HeartbeatTask keeps a node registered with metasrv. It reports the node's state to the metasrv
// leader and passes instructions to the node. It finds a new metasrv leader by itself.
type HeartbeatTask struct {
	// worker is nil before Run.
	worker atomic.Pointer[instructionWorker]
	// running is true during Run, and stopping from PrepareStop on.
	running, stopping atomic.Bool

	// learnedClusterID is the id of the first cluster that responded. It is atomic, because every
	// request that the datanode serves reads it.
	learnedClusterID atomic.Uint64
	// lastResponse is the time of the last response, in ns since startedAt. mayStop is true once
	// metasrv has finished the handover of PrepareStop.
	lastResponse atomic.Int64
	mayStop      atomic.Bool
	healthAdvice atomic.Pointer[metasrvpb.HealthAdvice]
	// dataVersion is the last one that metasrv has sent, or 0.
	dataVersion atomic.Uint32

	client *Client
	cfg    HeartbeatConfig
	logger *slog.Logger
	// sender names the node in an IncarnationStamp.
	sender string
	// startedAt is when the task was created. Report timestamps are computed as startedAt plus the
	// elapsed monotonic time, so they never jump.
	startedAt time.Time
	// wake triggers an immediate heartbeat.
	wake chan struct{}
	// groupChanged signals that OnGroup must be called.
	groupChanged chan struct{}
	// outage needs no lock: a stream's receiving goroutine uses it, and Run does so only between
	// streams.
	outage      outageLog
	copyLimiter CopyLimiter
	// sampling tracks the calls of SampleKeys, StartHash and OnStoreTask. A new stream doesn't wait
	// for them.
	sampling   sync.WaitGroup
	storeTasks runningStoreTasks

	mu          sync.Mutex
	incarnation uint64
	interval    time.Duration
	// serverSendsDigests is true if the last response contained a digest, so a new stream may start
	// with digest-only heartbeats.
	serverSendsDigests bool
	// serverSendsTime is true if the last response had the time of the metasrv leader.
	serverSendsTime atomic.Bool
	ledger          reportAckTracker
	// pendingInSync holds the ChangeInSync requests that are waiting for a result.
	pendingInSync map[replicaKey]*inSyncRequest
	// unreachable lists the members that heartbeats failed to reach. See probeUnreachable.
	unreachable []string
}

// NewHeartbeatTask returns a HeartbeatTask. Call Run to start it. Create only one task per node and
// process, because each task registers as a separate incarnation of the node.
func NewHeartbeatTask(c *Client, cfg HeartbeatConfig) *HeartbeatTask {
	info := &metasrvpb.NodeInfo{}
	if cfg.NodeInfo != nil {
		info = proto.CloneOf(cfg.NodeInfo)
	}
	for info.RegistrationNonce == 0 {
		info.RegistrationNonce = rand.Uint64()
	}
	info.KeepsLeases = cfg.Keeper != nil || cfg.GroupKeeper != nil
	cfg.NodeInfo = info
	cfg.Peer = proto.CloneOf(cfg.Peer)
	cfg.Interval = cmp.Or(cfg.Interval, DefaultHeartbeatInterval)
	if cfg.Logger == nil {
		cfg.Logger = c.cfg.Logger
	}
	if cfg.Collect == nil {
		cfg.Collect = func(context.Context) (HeartbeatReport, error) { return HeartbeatReport{}, nil }
	}
	if cfg.OnInstruction == nil {
		cfg.OnInstruction = func(context.Context, *metasrvpb.Instruction) error {
			return errors.New("this node executes no instructions")
		}
	}
	t := &HeartbeatTask{
		client:       c,
		cfg:          cfg,
		logger:       cfg.Logger.With("node_id", cfg.Peer.GetId()),
		sender:       fmt.Sprintf("node %d at %s", cfg.Peer.GetId(), cfg.Peer.GetAddr()),
		startedAt:    time.Now(),
		wake:         make(chan struct{}, 1),
		groupChanged: make(chan struct{}, 1),
		interval:     cfg.Interval,
	}
	if cfg.AwaitOwnCluster {
		c.identities.expected.CompareAndSwap(0, cfg.ClusterID)
	}
	t.outage.logger = t.logger
	t.ledger.reset(t.nowMillis())
	t.ledger.units = cfg.Units
	return t
}

// Run sends heartbeats until ctx is done, waits for its goroutines, and returns nil. Run must not
// be called twice at the same time. It returns an error only if metasrv would refuse all further
// heartbeats, or if they can't be sent:
//
//   - metasrv.ErrInvalidArgument: HeartbeatConfig.Validate or metasrv refused the configuration
//   - metasrv.ErrStaleIncarnation: another process has taken the node's id, or has run on another
//     copy of its data folder since a restore
//   - metasrv.ErrNodeIDTaken: another process has the node's id and sends heartbeats
//   - metasrv.ErrNodeRemoved: an operator has removed the node
//   - metasrv.ErrClusterMismatch: the node belongs to another cluster, but see
//     HeartbeatConfig.AwaitOwnCluster
//   - an error with the code Canceled: the client was closed
func (t *HeartbeatTask) Run(ctx context.Context) error {
	if err := t.cfg.Validate(); err != nil {
		return err
	}
	runCtx, done, err := t.client.beginCall(ctx)
	if err != nil {
		return err
	}
	defer done()
	t.running.Store(true)
	defer t.running.Store(false)
	runCtx, cancel := context.WithCancel(runCtx)
	var work sync.WaitGroup
	defer work.Wait()
	defer t.sampling.Wait()
	defer cancel()
	worker := newInstructionWorker(t)
	t.worker.Store(worker)
	for range t.workerCount() {
		work.Go(func() { worker.run(runCtx) })
	}
	if t.cfg.GroupKeeper != nil {
		work.Go(func() { t.notifyGroupChanges(runCtx) })
	}

	work.Go(func() { t.probeUnreachable(runCtx) })

	w := t.client.members.newPicker(targetLeader)
	for {
		responded, err := t.runStream(runCtx, w, worker)
		t.healthAdvice.Store(&metasrvpb.HealthAdvice{PingPeers: t.HealthAdvice().GetPingPeers()})
		t.mu.Lock()
		t.ledger.requeueInFlight()
		t.mu.Unlock()
		switch {
		case ctx.Err() != nil:
			return nil
		case runCtx.Err() != nil:
			return errClosed
		}
		if responded {
			w.reset()
		}
		if Reason(err) == metasrv.ErrClusterMismatch.Reason {
			err = t.diagnoseClusterMismatch(runCtx, w.target, err)
		}
		v := classifyError(err)
		final := w.checkClusterMismatch(v, err)
		if t.awaitsOwnCluster(final) {
			final = nil
		}
		if final == nil && v.action != skipForeignCluster && isFatalHeartbeatError(err) {
			final = err
		}
		if final != nil {
			return newError(metasrvpb.Heartbeat_Heartbeat_FullMethodName, final, nil)
		}
		if isLeaderChange(err) || v.noResponse {
			t.markUnreachable(w.target)
		}
		if v.action != followRedirect {
			t.outage.logFailure(w.target, t.client.cfg.withTLSHint(err))
			if v.action != retrySameMember && v.action != skipForeignCluster {
				v.action = tryAnotherMember
			}
		}
		if !sleepContext(runCtx, w.advanceAfterFailure(v)) {
			if ctx.Err() != nil {
				return nil
			}
			return errClosed
		}
	}
}

// workerCount returns the maximum number of instructions that run at the same time.
func (t *HeartbeatTask) workerCount() int { return max(1, t.cfg.InstructionWorkers) }

// isFatalHeartbeatError reports whether err means that every member will refuse the node's
// heartbeats.
func isFatalHeartbeatError(err error) bool {
	switch Reason(err) {
	case metasrv.ErrStaleIncarnation.Reason, metasrv.ErrNodeIDTaken.Reason, metasrv.ErrNodeRemoved.Reason,
		metasrv.ErrClusterMismatch.Reason, metasrv.ErrInvalidArgument.Reason:
		return true
	}
	return false
}

// Incarnation returns the number that metasrv assigned to this process at registration, or 0 before
// that.
func (t *HeartbeatTask) Incarnation() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.incarnation
}

// Beat triggers an immediate heartbeat, for example after a region was created or dropped. It does
// not block. Calls may be coalesced into one heartbeat, whose report is collected after the last
// call.
func (t *HeartbeatTask) Beat() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

func (t *HeartbeatTask) currentInterval() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.interval
}

// MayReportFullDisk reports whether the metasrv leader acts on NodeStat.DiskFull. Otherwise a node
// with a full disk must omit its replicas.
func (t *HeartbeatTask) MayReportFullDisk() bool { return t.serverSendsTime.Load() }

// DataVersion returns the data version with which the node's region leaders may log writes. It is 1
// until metasrv names another one.
func (t *HeartbeatTask) DataVersion() uint32 { return max(1, t.dataVersion.Load()) }

// HealthAdvice returns the last response to HeartbeatReport.Health, or nil. Its exclusions end with
// the stream.
func (t *HeartbeatTask) HealthAdvice() *metasrvpb.HealthAdvice { return t.healthAdvice.Load() }

// nowMillis returns the Unix time in ms for report intervals. It is monotonic.
func (t *HeartbeatTask) nowMillis() uint64 {
	return uint64(t.startedAt.UnixMilli() + time.Since(t.startedAt).Milliseconds())
}
