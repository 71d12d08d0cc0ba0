package client

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client/internal/hashreport"
	"github.com/metasrv/metasrv/client/internal/transfer"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxTimeoutDoublings caps the exponential growth of the timeout for a stream's first response.
const maxTimeoutDoublings = 3

// maxBeatsPerInterval limits the rate of heartbeats that Beat can trigger.
const maxBeatsPerInterval = 20

// maxUnaskedReplicas is the number of replicas up to which the first heartbeat of a process lists
// them.
const maxUnaskedReplicas = 256

var errNoResponse = status.Error(codes.Unavailable, "the member doesn't respond")

// heartbeatStream holds the state of one gRPC heartbeat stream to one member.
type heartbeatStream struct {
	task   *HeartbeatTask
	worker *instructionWorker
	member string
	stream metasrvpb.Heartbeat_HeartbeatClient
	// runCtx ends with HeartbeatTask.Run.
	runCtx context.Context
	// watchdog cancels the stream if no response arrives in time, unless a report is still flowing.
	watchdog *transfer.Watchdog
	// intervalChanged wakes the sending goroutine when metasrv sets a new heartbeat interval.
	intervalChanged chan struct{}

	// acceptsDeltas is true once a response has contained a digest, which shows that the server
	// accepts delta reports.
	acceptsDeltas atomic.Bool
	// fullReportWanted is true if metasrv has asked for a full report.
	fullReportWanted atomic.Bool
	// toDescribe lists the tables whose definitions and replicas the next heartbeat must report,
	// after a restore. It is nil if there are none.
	toDescribe atomic.Pointer[[]*metasrvpb.DescribeTable]
	keySamples keySampleQueue
	hashes     hashreport.Queue
	// storeResults is guarded by task.storeTasks.mu.
	storeResults []*metasrvpb.StoreTaskResult
	// leaseSequence is the sequence of the request for which the current lease was granted. It is 0
	// if that request was sent on another stream.
	leaseSequence atomic.Uint64
	// probe is the last probe from metasrv, or 0.
	probe atomic.Uint64
	// stopSequence is the first request of this stream that announced a stop, or 0.
	stopSequence atomic.Uint64
	// protocolError is the last one that receiveLoop has logged.
	protocolError string
	// lastResponse is the time of the last response, or of the start of the stream, in ns since
	// task.startedAt.
	lastResponse atomic.Int64
	// roundTripUs is the latest result of measureRoundTrip.
	roundTripUs atomic.Uint64

	// The sending goroutine owns the following fields.
	sequence uint64
	lastBeat time.Time
	deltas   deltaEncoder

	// leaseRequestsMu guards the next two fields, which record the last answered heartbeat and all
	// later ones.
	leaseRequestsMu sync.Mutex
	leaseRequests   []leaseRequest
	// groupLeaseRequests records heartbeats for the group writer's lease, keyed by sequence number.
	groupLeaseRequests map[uint64]groupLeaseRequest

	// responded is true once a response has arrived. It is read only after the receiving goroutine
	// exits.
	responded bool
}

// runStream sends heartbeats to w.target until the stream breaks or ctx is done. responded reports
// whether any response arrived, which implies that the member was the metasrv leader.
func (t *HeartbeatTask) runStream(ctx context.Context, w *memberPicker, worker *instructionWorker) (responded bool, err error) {
	var leaderWatch sync.WaitGroup
	defer leaderWatch.Wait()
	runCtx := ctx
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// Allow AttemptTimeout for the first response, doubled after each failure, as for a unary call.
	timeout := t.client.cfg.AttemptTimeout << min(w.failures, maxTimeoutDoublings)
	watchdog := &transfer.Watchdog{}
	watchdog.Streams = true
	watchdog.Start(timeout, func() { cancel(errNoResponse) })
	defer watchdog.Stop()
	defer func() {
		cause := context.Cause(ctx)
		if isLeaderChange(cause) || errors.Is(cause, errNoResponse) {
			err = cause
		}
	}()
	s := &heartbeatStream{
		task:            t,
		worker:          worker,
		member:          w.target,
		runCtx:          runCtx,
		watchdog:        watchdog,
		intervalChanged: make(chan struct{}, 1),
	}
	s.recordResponse()
	leaderWatch.Go(func() { s.watchForLeaderChange(ctx, cancel) })

	cc, release, err := t.client.conns.acquire(w.target)
	if err != nil {
		return false, err
	}
	defer release()
	s.stream, err = metasrvpb.NewHeartbeatClient(cc).Heartbeat(transfer.WithMeter(ctx, &watchdog.Meter))
	if err != nil {
		return false, err
	}
	leaderWatch.Go(func() { s.measureRoundTrip(ctx, cc) })
	ended := make(chan struct{})
	var receiving sync.WaitGroup
	var receiveErr error
	receiving.Go(func() {
		receiveErr = s.receiveLoop()
		close(ended)
	})
	sendErr := s.sendLoop(ctx, ended)
	if !errors.Is(sendErr, io.EOF) {
		cancel(sendErr)
	}
	receiving.Wait()
	// Send returns only io.EOF for a broken stream, so use Recv's error unless the sender itself
	// failed.
	if sendErr != nil && !errors.Is(sendErr, io.EOF) {
		return s.responded, sendErr
	}
	return s.responded, receiveErr
}

// sendLoop sends heartbeats until sending fails, ctx is done, or the receiving goroutine exits. In
// the last case it returns nil or io.EOF.
func (s *heartbeatStream) sendLoop(ctx context.Context, ended <-chan struct{}) error {
	for {
		if err := s.sendHeartbeat(ctx); err != nil {
			return err
		}
		ok, err := s.waitForBeat(ctx, ended)
		if !ok {
			return err
		}
	}
}

// waitForBeat waits until the next heartbeat is due. It returns false if the stream has ended.
func (s *heartbeatStream) waitForBeat(ctx context.Context, ended <-chan struct{}) (bool, error) {
	share := s.intervalJitterFactor()
	pause := func() time.Duration { return time.Duration(share * float64(s.task.currentInterval())) }
	due := time.NewTimer(time.Until(s.lastBeat.Add(pause())))
	defer due.Stop()
	woken := false
	for {
		select {
		case <-ended:
			return false, nil
		case <-ctx.Done():
			return false, context.Cause(ctx)
		case <-due.C:
			return true, nil
		case <-s.intervalChanged:
			if !woken {
				due.Reset(time.Until(s.lastBeat.Add(pause())))
			}
		case <-s.task.wake:
			woken = true
			// Keep a minimum gap between heartbeats, so that a repeated instruction can't cause a
			// busy loop.
			due.Reset(time.Until(s.lastBeat.Add(s.task.currentInterval() / maxBeatsPerInterval)))
		}
	}
}

// intervalJitterFactor returns the fraction of an interval to wait before the next heartbeat. It is
// random before the second heartbeat of a stream. This jitter spreads the heartbeats of nodes that
// all reconnect after an election.
func (s *heartbeatStream) intervalJitterFactor() float64 {
	if s.sequence > 1 {
		return 1
	}
	return max(rand.Float64(), 1.0/maxBeatsPerInterval)
}

// sendHeartbeat sends one heartbeat.
func (s *heartbeatStream) sendHeartbeat(ctx context.Context) error {
	t := s.task
	now := t.nowMillis()
	leased := s.leaseSequence.Load() // first, so that the report has all writes from before this lease
	probe := s.probe.Load()
	report, collectErr := t.cfg.Collect(ctx)
	if collectErr != nil {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		t.logger.Warn("the report for a heartbeat could not be collected", "error", collectErr)
	}
	s.sequence++
	s.lastBeat = time.Now()
	request := &metasrvpb.HeartbeatRequest{
		Header:        &metasrvpb.RequestHeader{MemberId: t.cfg.Peer.GetId()},
		Peer:          t.cfg.Peer,
		Sequence:      s.sequence,
		LeaseSequence: leased,
		Probe:         &probe,
		Stopping:      t.stopping.Load(),
		Demand:        t.cfg.Units.tableLimiter().drainDemand(),
		RoundTripUs:   s.roundTripUs.Load(),

		WrongAddresses: t.client.wrongAddresses.drain(2 * t.currentInterval()),
	}
	if request.Stopping && s.stopSequence.CompareAndSwap(0, s.sequence) {
		s.fullReportWanted.Store(true)
	}
	if t.cfg.LeaseFreeWrites {
		request.LeaseFreeWrites, request.LeasePolicyTableIds = true, t.cfg.Keeper.tablesWithoutPolicy()
	}
	if s.sequence == 1 {
		request.Node, request.Describes = t.cfg.NodeInfo, t.cfg.Describe != nil
		request.Rehearsal = t.belongsToRehearsal()
	}
	if t.cfg.StorageIncarnation != nil {
		request.StorageIncarnation = new(t.cfg.StorageIncarnation())
	}
	s.addKeySample(request)
	s.addStoreResults(request)
	if collectErr == nil {
		s.addTableDescriptions(ctx, request, report.RegionStats)
	}
	t.mu.Lock()
	request.Header.ClusterId = t.expectedClusterID()
	request.Incarnation = t.incarnation
	if t.serverSendsTime.Load() {
		request.WallTimeMs = time.Now().UnixMilli()
	}
	if collectErr == nil {
		request.IsLeader, request.Health = report.IsLeader, report.Health
		request.Program = report.Program
		request.ReplicaStats, request.Fills, request.UnlistedStats = report.ReplicaStats, report.Fills, report.UnlistedStats
		s.addReplicas(request, report, now)
		s.addGroupReport(request, report)
	}
	s.addHashes(request, report.Hashes)
	t.addInSyncChanges(s, request)
	t.ledger.recordSent(request)
	t.mu.Unlock()
	if collectErr == nil {
		s.recordLeaseRequest(request, report.RegionStats)
	}
	return s.stream.Send(request)
}

// addReplicas adds the node's replicas to a request: all replicas, the changed replicas, or only
// the digest.
func (s *heartbeatStream) addReplicas(request *metasrvpb.HeartbeatRequest, report HeartbeatReport, now uint64) {
	t := s.task
	wanted := s.fullReportWanted.Swap(false)
	// A long list waits for the first response, or each failed try would send it again.
	defers := t.serverSendsDigests || t.incarnation == 0 && len(report.RegionStats) > maxUnaskedReplicas
	if !wanted && defers && s.deltas.fillDigestOnly(request, report.RegionStats) {
		t.ledger.carryOverCounts(report)
		return
	}
	full := wanted || !s.acceptsDeltas.Load() || s.deltas.sent == nil
	s.deltas.fillReplicas(request, report.RegionStats, t.ledger.fillNodeStat(request, report, now), full)
}

// receiveLoop handles responses until the stream ends.
func (s *heartbeatStream) receiveLoop() error {
	for {
		response, err := s.stream.Recv()
		if errors.Is(err, io.EOF) {
			// EOF without an error status means that the member is shutting down, so return a
			// retryable error.
			return status.Error(codes.Unavailable, "the member ended the stream")
		}
		if err != nil {
			return err
		}
		learned, err := s.task.checkClusterID(s.member, response.GetHeader().GetClusterId())
		if err != nil {
			return err
		}
		// Reject responses from a member that predates a cluster restore or recovery. Its
		// instructions, such as dropping a replica, may be outdated.
		if err := s.task.client.observeResponse(s.member, response); err != nil {
			return err
		}
		if !s.responded {
			s.responded = true
			s.task.outage.logRecovery(s.member)
			s.task.client.members.setLeader(s.member)
		}
		s.handleResponse(response, learned)
		s.recordResponse()
		s.watchdog.Reset(streamTimeoutIntervals * s.task.currentInterval())
	}
}

// handleResponse processes one response. learned is true if the node has just adopted the
// response's cluster id.
func (s *heartbeatStream) handleResponse(response *metasrvpb.HeartbeatResponse, learned bool) {
	t := s.task
	t.mu.Lock()
	t.ledger.recordDelivered(response.GetSequence())
	t.serverSendsDigests = response.Digest != nil
	t.serverSendsTime.Store(response.GetWallTimeMs() != 0)
	registered := response.GetIncarnation() != 0 && (learned || response.GetIncarnation() != t.incarnation)
	if registered {
		t.incarnation = response.GetIncarnation()
	}
	interval := clampedDurationFromMillis(response.GetHeartbeatIntervalMs())
	retimed := interval > 0 && interval != t.interval
	if retimed {
		t.interval = interval
	}
	t.mu.Unlock()

	t.cfg.Units.tableLimiter().setShares(response.GetLimitShares()) // before the node begins to serve
	if retimed {
		select {
		case s.intervalChanged <- struct{}{}:
		default:
		}
	}
	if registered {
		t.logger.Info("node registered", "member", s.member, "incarnation", response.GetIncarnation(), "cluster_id", t.ClusterID())
		if t.cfg.OnRegistered != nil {
			t.cfg.OnRegistered(response.GetIncarnation())
		}
	}
	if response.Digest != nil {
		s.acceptsDeltas.Store(true)
	}
	if response.GetFullReportWanted() {
		s.fullReportWanted.Store(true)
		t.Beat()
	}
	if probe := response.GetProbe(); probe != 0 {
		s.probe.Store(probe)
		t.Beat()
	}
	s.worker.enqueue(response.GetPayload()...)
	if version := response.GetDataVersion(); version != 0 {
		t.dataVersion.Store(version)
	}
	if advice := response.GetHealthAdvice(); advice != nil {
		t.healthAdvice.Store(advice)
	}
	t.copyLimiter.SetLimit(response.GetCopyBytesPerSecond())
	t.copyLimiter.copies.Store(response.GetCopiesPerNode())
	s.queueDescribeRequests(response)
	s.startKeySamples(response)
	s.startHashes(response)
	s.startStoreTasks(response)
	s.handleLease(response)
	s.handleGroupStatus(response)
	s.handleStopResponse(response)
	if mistake := response.GetProtocolError(); mistake != "" && mistake != s.protocolError {
		s.protocolError = mistake
		s.task.logger.Warn("this node breaks the heartbeat protocol", "error", mistake)
	}
	t.handleInSyncResults(s, response)
}
