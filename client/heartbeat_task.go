package client

import (
	"context"
	"errors"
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

// silentIntervals is the number of intervals without a response after which a stream counts as
// broken.
const silentIntervals = 3

// HeartbeatReport is what a node reports in one heartbeat.
type HeartbeatReport struct {
	// NodeStat has the node's gauges, and its counters (rcus, wcus, ccus) since the previous call
	// of Collect. Leave out what HeartbeatConfig.Units counts.
	NodeStat *metasrvpb.NodeStat
	// RegionStats lists every replica that the node can serve, with its counters since the previous
	// call of Collect. Leave out the replicas on a disk that refuses writes, and count them in
	// NodeStat.UnlistedReplicas. metasrv then elects other nodes for their regions, and keeps the
	// last copy of each region.
	RegionStats []*metasrvpb.RegionStat
	// IsLeader says that the node is the writer of its group. If there is a GroupKeeper, the keeper
	// sets this field.
	IsLeader bool
	// ReplicaStats describes all followers of a group writer. It requests an in-sync set: the
	// writer and all followers that are in_sync and not is_learner. See GroupKeeper.Require.
	ReplicaStats []*metasrvpb.ReplicaStat
	// LogEpoch and LogSequence are the epoch and the number of the last write in the log of a node
	// in a group. metasrv elects the in-sync node with the longest log.
	LogEpoch, LogSequence uint64
}

// HeartbeatConfig configures a HeartbeatTask. Only Peer is required.
type HeartbeatConfig struct {
	// Peer has the node's id and the address to which frontends connect.
	Peer *metasrvpb.Peer
	// ClusterID is the cluster that the node's data belongs to. Members of other clusters refuse
	// the node's heartbeats. Default: the first cluster that responds. HeartbeatTask.ClusterID
	// returns it.
	ClusterID uint64
	// NodeInfo describes the node at its registration. If registration_nonce is 0, the task sets a
	// random number.
	NodeInfo *metasrvpb.NodeInfo
	// Interval is the time between heartbeats until metasrv sets another interval. Default 5 s.
	Interval time.Duration
	// Collect returns the report for the time since its previous call. The task does not keep or
	// change the report. Counts that a broken stream lost are added to the next report. If Collect
	// returns an error, the heartbeat says only that the node is alive. Default: empty reports.
	Collect func(ctx context.Context) (HeartbeatReport, error)
	// Describe returns what the node has stored with a replica that Collect has just reported. It
	// is called only after metasrv was restored, and must not wait for long.
	//
	// Default: tables that were created after the backup don't come back, and regions that have
	// changed since wait for all datanodes.
	Describe func(ctx context.Context, region metasrv.RegionID, replica metasrv.ReplicaID) ReplicaDescription
	// Units counts the capacity units that the node serves. Heartbeats report them, in addition to
	// the counters in the reports of Collect. Default: only the latter.
	Units *UnitCounter
	// OnInstruction executes an instruction. It does not block the receiving goroutine.
	// Instructions run one at a time, unless InstructionWorkers allows more.
	//
	// metasrv repeats an instruction until the node's reports show its effect, so executing an
	// instruction twice must do no harm. Errors are reported with the next heartbeat. Default:
	// every instruction is refused.
	OnInstruction func(ctx context.Context, instruction *metasrvpb.Instruction) error
	// InstructionWorkers is the maximum number of instructions that run at the same time.
	// Instructions for the same region always run one after the other. Default 1.
	InstructionWorkers int
	// Keeper tracks the leases under which the node leads its regions. The node must ask the keeper
	// before and after each write, and must execute every kind of instruction. A DemoteRegion ends
	// the leadership in the keeper before OnInstruction is called.
	//
	// Default: the node leads regions without leases. metasrv then never elects another node for
	// these regions.
	Keeper *RegionKeeper
	// GroupKeeper tracks the lease under which the node writes for its group. NodeInfo names the
	// group. A node in a group has no leases of regions, so it can't have a Keeper.
	GroupKeeper *GroupKeeper
	// OnGroup is called when the status of the node's group has changed. It does not block the
	// receiving goroutine. It gets the newest status and may miss earlier ones. It is required with
	// a GroupKeeper.
	//
	// A node becomes the writer if the status names it and the group is not being handed over. The
	// node then makes the epoch durable, begins to write, and calls GroupKeeper.Lead, unless it
	// already writes under this epoch. Any other node follows the writer. When the status names
	// another writer, the keeper stops the old one before OnGroup is called.
	OnGroup func(ctx context.Context, status *metasrvpb.GroupStatus)
	// OnInSyncResult gets the result of each HeartbeatTask.ChangeInSync. It blocks the processing
	// of responses.
	OnInSyncResult func(result *metasrvpb.InSyncResult)
	// OnRegistered gets the node's incarnation after each registration. It is called again if
	// metasrv names its cluster only later. It blocks the processing of responses.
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
	case c.InstructionWorkers < 0:
		return metasrv.InvalidArgument("InstructionWorkers", "is %d, but must not be negative", c.InstructionWorkers)
	}
	return nil
}

// HeartbeatTask keeps a node registered with metasrv. It reports the node's state to the metasrv
// leader and passes instructions to the node. It finds a new metasrv leader by itself.
type HeartbeatTask struct {
	// cluster is the first cluster that has responded. Each request to the node reads it.
	cluster atomic.Uint64

	client *Client
	cfg    HeartbeatConfig
	logger *slog.Logger
	// began is the start time of the task. Report times are this wall-clock time plus the monotonic
	// time since then.
	began time.Time
	// wake requests a heartbeat at once.
	wake chan struct{}
	// groupChanged signals that OnGroup must be called.
	groupChanged chan struct{}
	// outage is used by the receiving goroutine of a stream, and by Run between streams.
	outage outageLog
	copies CopyLimiter

	mu          sync.Mutex
	incarnation uint64
	interval    time.Duration
	// digests is true if the last response had a digest.
	digests bool
	ledger  ledger
	// inSync has the changes of in-sync sets without a result.
	inSync map[replicaKey]*inSyncRequest
	// unreachable has the addresses that probeUnreachable calls.
	unreachable []string
}

// NewHeartbeatTask returns a task that sends heartbeats while Run runs. A process uses one task for
// its node, because the node's incarnation belongs to the task.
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
	if cfg.Interval == 0 {
		cfg.Interval = DefaultHeartbeatInterval
	}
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
		began:        time.Now(),
		wake:         make(chan struct{}, 1),
		groupChanged: make(chan struct{}, 1),
		interval:     cfg.Interval,
	}
	t.outage.logger = t.logger
	t.ledger.reset(t.nowMillis())
	t.ledger.units = cfg.Units
	return t
}

// Run sends heartbeats until ctx ends, and then returns nil. All of its goroutines have ended by
// then. Run must not be called twice at the same time. It returns an error only if metasrv would
// refuse all further heartbeats, or if they can't be sent:
//
//   - metasrv.ErrInvalidArgument: HeartbeatConfig.Validate or metasrv refused the configuration
//   - metasrv.ErrStaleIncarnation: another process has taken the node's id
//   - metasrv.ErrNodeIDTaken: another process has the node's id and sends heartbeats
//   - metasrv.ErrNodeRemoved: an operator has removed the node
//   - metasrv.ErrClusterMismatch: the node belongs to another cluster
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
	runCtx, cancel := context.WithCancel(runCtx)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	worker := newInstructionWorker(t)
	for range t.workers() {
		work.Go(func() { worker.run(runCtx) })
	}
	if t.cfg.GroupKeeper != nil {
		work.Go(func() { t.notifyGroupChanges(runCtx) })
	}

	work.Go(func() { t.probeUnreachable(runCtx) })

	w := t.client.members.walk(firstLeader)
	for {
		responded, err := t.runStream(runCtx, w, worker)
		t.mu.Lock()
		t.ledger.streamEnded()
		t.mu.Unlock()
		switch {
		case ctx.Err() != nil:
			return nil
		case runCtx.Err() != nil:
			return errClosed
		}
		if responded {
			w.restart()
		}
		if Reason(err) == metasrv.ErrClusterMismatch.Reason {
			err = t.explainMismatch(runCtx, w.target, err)
		}
		v := classify(err)
		final := w.mismatch(v, err)
		if final == nil && v.action != otherCluster && endsHeartbeats(err) {
			final = err
		}
		if final != nil {
			return newError(metasrvpb.Heartbeat_Heartbeat_FullMethodName, final, nil)
		}
		elsewhere, replaced := errors.AsType[*otherLeaderError](err)
		if replaced || v.silent {
			t.markUnreachable(w.target)
		}
		if replaced {
			v = retryDecision{action: followRedirect, leader: elsewhere.leader}
		}
		if v.action != followRedirect {
			t.outage.failed(w.target, t.client.cfg.withHint(err))
			if v.action != retrySame && v.action != otherCluster {
				v.action = tryAnother
			}
		}
		if !pause(runCtx, w.next(v)) {
			if ctx.Err() != nil {
				return nil
			}
			return errClosed
		}
	}
}

// workers returns the maximum number of instructions that run at the same time.
func (t *HeartbeatTask) workers() int { return max(1, t.cfg.InstructionWorkers) }

// endsHeartbeats reports whether err means that every member will refuse the node's heartbeats.
func endsHeartbeats(err error) bool {
	switch Reason(err) {
	case metasrv.ErrStaleIncarnation.Reason, metasrv.ErrNodeIDTaken.Reason, metasrv.ErrNodeRemoved.Reason,
		metasrv.ErrClusterMismatch.Reason, metasrv.ErrInvalidArgument.Reason:
		return true
	}
	return false
}

// Incarnation returns the incarnation of the node's registration, 0 before it is registered.
func (t *HeartbeatTask) Incarnation() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.incarnation
}

// Beat requests a heartbeat at once, for example after a region was created or dropped. It does not
// wait. Several calls may cause one heartbeat, whose report is collected after the last call.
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

// nowMillis returns the time for report intervals, in ms since 1970. It never goes back.
func (t *HeartbeatTask) nowMillis() uint64 {
	return uint64(t.began.UnixMilli() + time.Since(t.began).Milliseconds())
}
