package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// HeartbeatBenchmark benchmarks lease renewal by simulated datanodes that use the client library.
// It refuses a cluster with real datanodes. Options.Clients applies only to the initial table
// creation.
type HeartbeatBenchmark struct {
	// Nodes is the number of simulated datanodes.
	Nodes int
	// FirstNodeID is the id of the first simulated datanode. 0 means MinNodeID.
	FirstNodeID uint64
	// ReplicasPerNode is the number of replicas on each node, each of a different region.
	ReplicasPerNode uint32
	// Replicas is the number of replicas of a region, and RegionsPerTable the number of regions of
	// a table.
	Replicas, RegionsPerTable uint32
	// Interval is the heartbeat interval of each node. 0 means the interval that the server
	// requests.
	Interval time.Duration
	// ChangedPercent is the percentage of a node's replicas that are written between two
	// heartbeats.
	ChangedPercent float64
	// Restarts is how often all nodes restart at once after the measurement.
	Restarts uint

	tables CreateTableBenchmark
	placed []*placedReplicas // by node
	nodes  []*heartbeatNode
	stop   context.CancelFunc
	work   *errgroup.Group
	// members is Cluster.Members.
	members func(context.Context) []Member
	// leaderlessScrapes counts the samples of the metrics that lack the metasrv leader.
	leaderlessScrapes int
	// lastResponse is the time of the latest heartbeat response to any node, in Unix nanoseconds.
	// ended is set when the benchmark is over.
	lastResponse atomic.Int64
	ended        atomic.Bool
}

// gcPercent is the GOGC value during the heartbeat benchmark.
const gcPercent = 300

func (h *HeartbeatBenchmark) buildWorkload(o *Options) (workload, error) {
	t := &h.tables
	t.Nodes, t.Regions, t.Replicas, t.onCreated = h.Nodes, h.RegionsPerTable, h.Replicas, h.recordPlacement
	t.FirstNodeID = h.FirstNodeID
	switch {
	case h.ReplicasPerNode < 1:
		return workload{}, optionErrorf("--regions must be at least 1")
	case h.Interval < 0 || h.Interval >= firstLeaseTimeout:
		return workload{}, optionErrorf("--interval is %v; it must be at least 0 and below %v", h.Interval, firstLeaseTimeout)
	case o.Count > 0 || o.Rate > 0:
		return workload{}, optionErrorf("--count and --rate do not apply to heartbeats; use --duration and --interval")
	}
	if err := t.prepare("h", "--regions-per-table"); err != nil {
		return workload{}, err
	}
	return workload{
		writeNotice: t.describeWrites(o),
		setUp:       t.setUpCluster,
		run: func(ctx context.Context, cluster Cluster, c *client.Client, l *connPool) (*loadgen.Result, []loadgen.Stat, error) {
			return h.run(ctx, cluster, c, l, o)
		},
		clean:    func(ctx context.Context, c *client.Client) ([]string, error) { return h.dropTables(ctx, c, o) },
		itemUnit: "regions", itemsPerOp: h.meanReplicas(),
		settings: map[string]any{
			"nodes": t.Nodes, "regions": h.ReplicasPerNode, "replicas": t.Replicas, "regions_per_table": t.Regions,
			"interval_ms": h.Interval.Milliseconds(), "changed_percent": h.ChangedPercent, "restarts": h.Restarts,
		},
	}, nil
}

// tableCount returns the number of tables needed for ReplicasPerNode replicas on each node.
func (h *HeartbeatBenchmark) tableCount() uint64 {
	perTable := uint64(h.RegionsPerTable) * uint64(h.Replicas)
	return (uint64(h.Nodes)*uint64(h.ReplicasPerNode) + perTable - 1) / perTable
}

// meanReplicas returns the mean number of replicas on a node. It exceeds ReplicasPerNode if
// tableCount has rounded up.
func (h *HeartbeatBenchmark) meanReplicas() float64 {
	return float64(h.tableCount()) * float64(h.RegionsPerTable) * float64(h.Replicas) / float64(h.Nodes)
}

// run creates the tables, starts the heartbeats of the nodes, and measures.
func (h *HeartbeatBenchmark) run(ctx context.Context, cluster Cluster, c *client.Client, l *connPool, o *Options) (*loadgen.Result, []loadgen.Stat, error) {
	h.placed, h.members = newPlacedReplicas(h.Nodes), cluster.Members
	// Collect garbage less often, because the simulated nodes keep a large live heap.
	defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	failures := h.newFailureCounter(ctx, cluster, c)
	began := time.Now()
	if err := h.createTables(ctx, cluster, l, o); err != nil {
		return nil, nil, err
	}
	phases := []loadgen.Stat{{Name: "creation_seconds", Value: time.Since(began).Seconds()}}
	took, err := h.startAllNodes(ctx, cluster, 0)
	if err != nil {
		return nil, nil, err
	}
	if !loadgen.Sleep(ctx, o.Warmup) {
		return nil, nil, ctx.Err()
	}
	phases = append(phases, loadgen.Stat{Name: "start_seconds", Value: took.Seconds()},
		loadgen.Stat{Name: "nodes_taken_for_failed_at_start", Value: failures()})
	result, stats := h.measure(ctx, cluster, c, o)
	for restart := uint(1); restart <= h.Restarts && ctx.Err() == nil; restart++ {
		failures()
		if took, err = h.startAllNodes(ctx, cluster, restart); ctx.Err() != nil {
			break // report the measurement
		} else if err != nil {
			return nil, nil, fmt.Errorf("restart %d: %w", restart, err)
		}
		phases = append(phases, loadgen.Stat{Name: fmt.Sprintf("restart_%d_seconds", restart), Value: took.Seconds()},
			loadgen.Stat{Name: fmt.Sprintf("nodes_taken_for_failed_at_restart_%d", restart), Value: failures()})
	}
	if h.leaderlessScrapes > 0 {
		phases = append(phases, loadgen.Stat{Name: "leader_metrics_missing", Value: float64(h.leaderlessScrapes)})
	}
	return result, append(stats, phases...), nil
}

// maxCreationAttempts is the maximum number of passes to create all tables. Retries are needed
// because a leader change can fail some creations.
const maxCreationAttempts = 5

// createTables creates the benchmark's tables, and retries failures for up to maxCreationAttempts
// passes.
func (h *HeartbeatBenchmark) createTables(ctx context.Context, cluster Cluster, l *connPool, o *Options) error {
	missing, named := h.tableCount(), uint64(0)
	for range maxCreationAttempts {
		created, err := loadgen.Run(ctx, loadgen.Config{
			Clients: o.Clients, Count: missing, ErrorLabel: errorLabel, Progress: cluster.Progress("creating tables"),
		}, func(client int) loadgen.Op {
			create := h.tables.newClientOp(l, client)
			return func(ctx context.Context, n uint64) error { return create(ctx, named+n) }
		})
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		named += missing
		if missing -= min(missing, created.Latency.Count()); missing == 0 {
			return nil
		}
		cluster.Print(fmt.Sprintf("%d tables were not created: %v", missing, created.Errors))
	}
	return fmt.Errorf("%d of %d tables were not created in %d attempts", missing, h.tableCount(), maxCreationAttempts)
}

// startAllNodes replaces the running nodes with new ones, and returns the time until all regions
// have leases. restart is 0 for the first start.
func (h *HeartbeatBenchmark) startAllNodes(ctx context.Context, cluster Cluster, restart uint) (time.Duration, error) {
	// Building the nodes takes seconds. The running nodes must not be silent meanwhile.
	nodes := make([]*heartbeatNode, len(h.placed))
	for i, placed := range h.placed {
		var err error
		if restart == 0 {
			nodes[i], err = h.newNode(cluster, h.tables.FirstNodeID+uint64(i), placed.replicas, 0)
			placed.replicas = nil
		} else {
			nodes[i], err = h.nodes[i].successor(cluster, restart)
		}
		if err != nil {
			return 0, err
		}
	}
	if restart > 0 {
		cluster.Print(fmt.Sprintf("Restart %d of all nodes.", restart))
	} else {
		cluster.Print("Starting all nodes with their regions.")
	}
	began := time.Now()
	h.tables.nodes.stopHeartbeats()
	h.stopNodes()
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	h.nodes, h.stop, h.work = nodes, stop, &errgroup.Group{}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	for i, n := range nodes {
		h.work.Go(func() error {
			defer n.client.Close()
			// Spread the starts over one interval.
			if !loadgen.Sleep(running, max(h.Interval, time.Second)*time.Duration(i)/time.Duration(len(nodes))) {
				return nil
			}
			err := n.task.Run(running)
			if err != nil {
				fail(fmt.Errorf("simulated datanode %d: %w", n.id, err))
			}
			return err
		})
	}
	err := h.awaitLeases(ctx)
	return time.Since(began), err
}

// firstLeaseTimeout limits the wait for the first leases of all regions.
const firstLeaseTimeout = 5 * time.Minute

var errMissingLeases = errors.New("not all regions got a lease within " + firstLeaseTimeout.String())

// awaitLeases waits until every region with a leader has a lease.
func (h *HeartbeatBenchmark) awaitLeases(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, firstLeaseTimeout, errMissingLeases)
	defer cancel()
	for {
		s := h.leaseStats()
		if s.Led > 0 && s.Covered == s.Led {
			return nil
		}
		if !loadgen.Sleep(ctx, time.Second) {
			return fmt.Errorf("%w: %d of %d have one", context.Cause(ctx), s.Covered, s.Led)
		}
	}
}

// leaseStats returns the sum of the nodes' lease statistics.
func (h *HeartbeatBenchmark) leaseStats() client.KeeperStats {
	var sum client.KeeperStats
	for _, n := range h.nodes {
		s := n.keeper.Stats()
		sum.Led += s.Led
		sum.Covered += s.Covered
		sum.Lapsed += s.Lapsed
		sum.Lapses += s.Lapses
	}
	return sum
}

func (h *HeartbeatBenchmark) getAndResetStats() heartbeatStats {
	var sum heartbeatStats
	for _, n := range h.nodes {
		f := n.getAndResetStats()
		sum.add(&f)
	}
	return sum
}

// responseGapSampleInterval is the sampling interval for the longest gap between heartbeat
// responses.
const responseGapSampleInterval = 20 * time.Millisecond

func (h *HeartbeatBenchmark) measure(ctx context.Context, cluster Cluster, c *client.Client, o *Options) (*loadgen.Result, []loadgen.Stat) {
	usedBefore, before := h.scrape(ctx, cluster, c), h.leaseStats()
	h.getAndResetStats()
	cluster.Print(fmt.Sprintf("%d regions have leases; measuring for %v.", before.Led, o.Duration))
	own := startSelfMeter()
	began := time.Now()
	h.lastResponse.Store(began.UnixNano())
	pause := time.Duration(0)
	ticker := time.NewTicker(responseGapSampleInterval)
	defer ticker.Stop()
	for now := began; now.Sub(began) < o.Duration && ctx.Err() == nil; {
		select {
		case now = <-ticker.C:
			own.delays.Add(time.Since(now))
		case <-ctx.Done():
		}
		pause = max(pause, time.Duration(now.UnixNano()-h.lastResponse.Load()))
	}
	ended := time.Now()
	ownStats := own.stats(ended.Sub(began))
	sum, after := h.getAndResetStats(), h.leaseStats()
	// Detach from ctx, so that the metrics are fetched even after Ctrl-C.
	asking, cancel := context.WithTimeout(context.WithoutCancel(ctx), o.Timeout)
	defer cancel()
	used := h.scrape(asking, cluster, c)
	h.ended.Store(true)
	res := &loadgen.Result{Began: began, Ended: ended, Latency: sum.latency, Errors: sum.errors, LongestPause: pause}
	stats := h.stats(sum, before, after, ended.Sub(began))
	stats = append(stats, leaderStats(usedBefore, used)...)
	return res, slices.Concat(stats, usageStats(usedBefore, used, ended.Sub(began), sum, h.meanReplicas()), ownStats)
}

// stopNodes stops the heartbeat loops, and waits for them to exit.
func (h *HeartbeatBenchmark) stopNodes() {
	if h.stop != nil {
		h.ended.Store(true)
		h.stop()
		_ = h.work.Wait() // errors are already counted in the stats
	}
}

// dropTables drops the benchmark's tables. A drop completes only when the datanodes report its
// replicas gone, so the simulated nodes are first restarted empty.
func (h *HeartbeatBenchmark) dropTables(ctx context.Context, c *client.Client, o *Options) ([]string, error) {
	defer h.stopNodes()
	if !o.Keep && h.stop != nil {
		// Fail early if the cluster is down, because the nodes would retry for minutes.
		if len(h.members(ctx)) == 0 {
			return h.tables.describeCreated(), errors.New("no member responds")
		}
		h.stopNodes()
		nodes, err := startNodes(ctx, c, h.tables.FirstNodeID, h.Nodes)
		if err != nil {
			return h.tables.describeCreated(), err
		}
		h.tables.nodes = nodes
	}
	return h.tables.dropTables(ctx, c, o)
}

// committedConfVersion is the conf_version that every region has right after its table is
// committed.
const committedConfVersion = 2

// recordPlacement records on which nodes the replicas of a table were placed.
func (h *HeartbeatBenchmark) recordPlacement(name []byte, c *createdTable) error {
	table := &metasrvpb.TableName{CatalogName: catalogName, SchemaName: SchemaName, TableName: string(name)}
	leads := uint64(0)
	for _, r := range c.replicas {
		i := c.peers[r.node] - h.tables.FirstNodeID
		if i >= uint64(len(h.placed)) {
			return errUnknownNode
		}
		role := metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
		if r.region != leads { // each region's first replica is its leader
			leads, role = r.region, metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
		}
		h.placed[i].add(&metasrvpb.RegionStat{
			RegionId: r.region, TableName: table, ReplicaId: r.replica, Role: role, LeaderEpoch: 1, ConfVersion: committedConfVersion,
		})
	}
	return nil
}
