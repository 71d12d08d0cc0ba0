package bench

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// hotReplicaRotationHeartbeats is the number of heartbeats after which a node shifts its simulated
// writes to a different set of replicas.
const hotReplicaRotationHeartbeats = 60

// wcusPerHeartbeat is the number of write capacity units that a busy replica uses between two
// heartbeats.
const wcusPerHeartbeat = 10

// heartbeatNode is a simulated datanode with replicas. It uses the client library, over its own
// connection.
type heartbeatNode struct {
	bench  *HeartbeatBenchmark
	id     uint64
	client *client.Client
	task   *client.HeartbeatTask
	keeper *client.RegionKeeper

	mu sync.Mutex
	// replicas holds the simulated replicas. Instructions replace the slice (copy-on-write), but
	// the load counters are updated in place.
	replicas []*metasrvpb.RegionStat
	// copied is true if no report shares replicas. positions has the index of each replica id in
	// it, or is nil until an instruction needs it.
	copied    bool
	positions map[uint64]int
	// firstBusyReplica is the index of the first replica that receives simulated writes. collected
	// counts the heartbeat reports.
	firstBusyReplica, collected int
	readOnly                    bool
	stats                       heartbeatStats
	// pending maps the sequence number of each unanswered heartbeat to its send time.
	pending map[uint64]time.Time
	// lastResponse is when the last response came.
	lastResponse time.Time
}

// heartbeatStats are the counters of one node, or the sums for all nodes.
type heartbeatStats struct {
	latency loadgen.Histogram
	errors  map[string]uint64
	// leaseMs and intervalMs are the largest values in any response.
	leaseMs, intervalMs uint64
	// maxGap is the longest time between two responses.
	maxGap                                                                           time.Duration
	regionReports, fullReports, fullReportRequests, pushedResponses, ungrantedLeases uint64
	instructions                                                                     uint64
}

func (f *heartbeatStats) add(o *heartbeatStats) {
	f.latency.Merge(&o.latency)
	if f.errors == nil {
		f.errors = map[string]uint64{}
	}
	for reason, n := range o.errors {
		f.errors[reason] += n
	}
	f.maxGap, f.leaseMs, f.intervalMs = max(f.maxGap, o.maxGap), max(f.leaseMs, o.leaseMs), max(f.intervalMs, o.intervalMs)
	f.regionReports += o.regionReports
	f.fullReports += o.fullReports
	f.fullReportRequests += o.fullReportRequests
	f.pushedResponses += o.pushedResponses
	f.ungrantedLeases += o.ungrantedLeases
	f.instructions += o.instructions
}

// placedReplicas collects the replicas assigned to one node during table creation.
type placedReplicas struct {
	mu       sync.Mutex
	replicas []*metasrvpb.RegionStat
}

func newPlacedReplicas(nodes int) []*placedReplicas {
	placed := make([]*placedReplicas, nodes)
	for i := range placed {
		placed[i] = &placedReplicas{}
	}
	return placed
}

func (p *placedReplicas) add(r *metasrvpb.RegionStat) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.replicas = append(p.replicas, r)
}

// successor returns the node's next process, which has the same replicas. n stops simulating
// writes, because the successor must not have shorter logs.
func (n *heartbeatNode) successor(cluster Cluster, restart uint) (*heartbeatNode, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.readOnly = true
	next, err := n.bench.newNode(cluster, n.id, n.replicas, restart)
	if err == nil {
		next.firstBusyReplica = n.firstBusyReplica
	}
	return next, err
}

// newNode returns a node that doesn't run yet. restart is the number of its earlier processes.
func (b *HeartbeatBenchmark) newNode(cluster Cluster, id uint64, replicas []*metasrvpb.RegionStat, restart uint) (*heartbeatNode, error) {
	n := &heartbeatNode{bench: b, id: id, replicas: copyContiguous(replicas), keeper: client.NewRegionKeeper(), pending: map[uint64]time.Time{}}
	for _, r := range n.replicas {
		n.trackLeaseIfLeader(r)
	}
	cfg := cluster.Client
	cfg.DialOptions = []grpc.DialOption{grpc.WithStreamInterceptor(n.intercept)}
	if cfg.TLS.IsZero() {
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithTransportCredentials(insecure.NewCredentials()))
	}
	var err error
	if n.client, err = client.New(cfg); err != nil {
		return nil, err
	}
	info := nodeInfo(id)
	info.KeepsLeases = true
	info.RegistrationNonce += uint64(restart)
	n.task = client.NewHeartbeatTask(n.client, client.HeartbeatConfig{
		Peer: &metasrvpb.Peer{Id: id, Addr: nodeAddr(id)}, NodeInfo: info, Keeper: n.keeper, Logger: discardLogger,
		Collect: n.collectReport, OnInstruction: n.executeInstruction, Interval: b.Interval,
	})
	return n, nil
}

// copyContiguous copies replicas into one contiguous array. This avoids a cache miss per replica
// when the benchmark iterates over a thousand nodes each second.
func copyContiguous(replicas []*metasrvpb.RegionStat) []*metasrvpb.RegionStat {
	buffer, list := make([]metasrvpb.RegionStat, len(replicas)), make([]*metasrvpb.RegionStat, len(replicas))
	for i, r := range replicas {
		list[i] = &buffer[i]
		proto.Merge(list[i], r)
		list[i].TableName = r.TableName
	}
	return list
}

func (n *heartbeatNode) trackLeaseIfLeader(r *metasrvpb.RegionStat) {
	if r.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
		n.keeper.Lead(metasrv.RegionID(r.RegionId), metasrv.ReplicaID(r.ReplicaId), r.LeaderEpoch)
	}
}

// collectReport simulates writes to some replicas, and returns the node's heartbeat report.
func (n *heartbeatNode) collectReport(context.Context) (client.HeartbeatReport, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	count := int(math.Ceil(float64(len(n.replicas)) * n.bench.ChangedPercent / 100))
	if n.readOnly {
		count = 0
	}
	if n.collected++; n.collected%hotReplicaRotationHeartbeats == 0 {
		for i := range count {
			n.busyReplica(i).Wcus = 0
		}
		n.firstBusyReplica += count
	}
	for i := range count {
		r := n.busyReplica(i)
		r.Wcus = wcusPerHeartbeat
		r.ApproximateRows += wcusPerHeartbeat
		r.ApproximateSize += 1000 * wcusPerHeartbeat
		r.LogEpoch, r.LogSequence = r.LeaderEpoch, r.LogSequence+wcusPerHeartbeat
	}
	n.copied = false
	return client.HeartbeatReport{
		NodeStat:    &metasrvpb.NodeStat{RegionNum: uint64(len(n.replicas)), Wcus: uint64(count)},
		RegionStats: n.replicas,
	}, nil
}

func (n *heartbeatNode) busyReplica(i int) *metasrvpb.RegionStat {
	return n.replicas[(n.firstBusyReplica+i)%len(n.replicas)]
}

// executeInstruction applies a server instruction to the simulated replicas immediately.
func (n *heartbeatNode) executeInstruction(_ context.Context, instruction *metasrvpb.Instruction) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stats.instructions++
	const leader, follower, learner = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER,
		metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER, metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
	switch i := instruction.GetInstruction().(type) {
	case *metasrvpb.Instruction_PromoteRegion:
		n.trackLeaseIfLeader(n.upsertReplica(i.PromoteRegion.GetReplicaId(), i.PromoteRegion.GetConfig(), leader))
	case *metasrvpb.Instruction_DemoteRegion:
		n.upsertReplica(i.DemoteRegion.GetReplicaId(), i.DemoteRegion.GetConfig(), follower)
	case *metasrvpb.Instruction_OpenRegion:
		n.upsertReplica(i.OpenRegion.GetReplicaId(), i.OpenRegion.GetConfig(), follower)
	case *metasrvpb.Instruction_AddLearner:
		n.upsertReplica(i.AddLearner.GetReplicaId(), i.AddLearner.GetConfig(), learner)
	case *metasrvpb.Instruction_CatchUpRegion:
		role := follower
		for _, r := range i.CatchUpRegion.GetConfig().GetReplicas() {
			if r.GetReplicaId() == i.CatchUpRegion.GetReplicaId() && r.GetLearner() {
				role = learner
			}
		}
		n.upsertReplica(i.CatchUpRegion.GetReplicaId(), i.CatchUpRegion.GetConfig(), role)
	case *metasrvpb.Instruction_DropRegion:
		n.dropReplica(i.DropRegion)
	}
	return nil
}

// upsertReplica sets the role and the configuration of a replica, and creates the replica if it
// doesn't exist. n.mu is held.
func (n *heartbeatNode) upsertReplica(replica uint64, c *metasrvpb.RegionConfig, role metasrvpb.ReplicaRole) *metasrvpb.RegionStat {
	if !n.copied {
		n.replicas, n.copied = slices.Clone(n.replicas), true
	}
	if n.positions == nil {
		n.positions = make(map[uint64]int, len(n.replicas))
		for i, r := range n.replicas {
			n.positions[r.ReplicaId] = i
		}
	}
	at, exists := n.positions[replica]
	if !exists {
		at = len(n.replicas)
		n.positions[replica] = at
		n.replicas = append(n.replicas, &metasrvpb.RegionStat{RegionId: c.GetRegionId(), ReplicaId: replica})
	}
	stat := proto.CloneOf(n.replicas[at])
	stat.LeaderEpoch, stat.ConfVersion, stat.Role = c.GetLeaderEpoch(), c.GetConfVersion(), role
	n.replicas[at] = stat
	if role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
		n.keeper.Stop(metasrv.RegionID(stat.RegionId))
	}
	return stat
}

// dropReplica removes a replica. n.mu is held.
func (n *heartbeatNode) dropReplica(d *metasrvpb.DropRegion) {
	var list []*metasrvpb.RegionStat
	for _, r := range n.replicas {
		if r.RegionId != d.GetRegionId() || r.ReplicaId != d.GetReplicaId() {
			list = append(list, r)
		}
	}
	if len(list) < len(n.replicas) {
		n.replicas, n.positions = list, nil
		n.keeper.Stop(metasrv.RegionID(d.GetRegionId()))
	}
}

// getAndResetStats returns the node's stats, and resets them.
func (n *heartbeatNode) getAndResetStats() heartbeatStats {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.stats
	if !n.lastResponse.IsZero() {
		f.maxGap = max(f.maxGap, time.Since(n.lastResponse))
	}
	n.stats = heartbeatStats{}
	return f
}

// intercept is a gRPC stream interceptor that measures the node's heartbeats.
func (n *heartbeatNode) intercept(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := streamer(ctx, desc, cc, method, opts...)
	if err != nil {
		n.recordError(ctx, err)
		return nil, err
	}
	n.mu.Lock()
	clear(n.pending)
	n.mu.Unlock()
	return &measuredStream{stream, n}, nil
}

// measuredStream wraps a heartbeat stream to record latencies and errors.
type measuredStream struct {
	grpc.ClientStream
	node *heartbeatNode
}

func (s *measuredStream) SendMsg(m any) error {
	s.node.recordRequest(m.(*metasrvpb.HeartbeatRequest))
	return s.ClientStream.SendMsg(m)
}

func (s *measuredStream) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		s.node.recordError(s.Context(), err)
		return err
	}
	resp := m.(*metasrvpb.HeartbeatResponse)
	s.node.recordResponse(resp)
	if interval := s.node.bench.Interval; interval > 0 {
		resp.HeartbeatIntervalMs = uint64(interval.Milliseconds())
	}
	return nil
}

func (n *heartbeatNode) recordRequest(req *metasrvpb.HeartbeatRequest) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pending[req.GetSequence()] = time.Now()
	n.stats.regionReports += uint64(len(req.GetRegionStats()))
	if req.GetFullReport() {
		n.stats.fullReports++
	}
}

func (n *heartbeatNode) recordResponse(resp *metasrvpb.HeartbeatResponse) {
	now := time.Now()
	n.mu.Lock()
	defer n.mu.Unlock()
	if resp.GetFullReportWanted() {
		n.stats.fullReportRequests++
	}
	n.stats.leaseMs, n.stats.intervalMs = max(n.stats.leaseMs, resp.GetLeaseMs()), max(n.stats.intervalMs, resp.GetHeartbeatIntervalMs())
	n.stats.ungrantedLeases += uint64(len(resp.GetUngranted()))
	sent, first := n.pending[resp.GetSequence()]
	if !first {
		n.stats.pushedResponses++
		return
	}
	delete(n.pending, resp.GetSequence())
	n.stats.latency.Add(now.Sub(sent))
	if !n.lastResponse.IsZero() {
		n.stats.maxGap = max(n.stats.maxGap, now.Sub(n.lastResponse))
	}
	n.lastResponse = now
	n.bench.lastResponse.Store(now.UnixNano())
}

// recordError counts a stream error, unless it results from cancellation or the end of the
// benchmark.
func (n *heartbeatNode) recordError(ctx context.Context, err error) {
	if n.bench.ended.Load() || ctx.Err() != nil && context.Cause(ctx) == context.Canceled { //nolint:errorlint // the cause itself
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stats.errors == nil {
		n.stats.errors = map[string]uint64{}
	}
	n.stats.errors[errorLabel(err)]++
}
