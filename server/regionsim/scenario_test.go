package regionsim

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/client/clienttest"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server"
)

// interval and lease are the heartbeat interval and the length of leases, as in production.
var interval, lease = server.Default().HeartbeatInterval, server.Default().RegionLease

// waitLimit is the longest simulated time that a scenario waits for a condition. It is shorter than
// the minute for which failover remembers a failure.
const waitLimit = 30 * time.Second

var (
	// With neverDown, no datanode counts as down during a scenario. So metasrv acts on leases
	// alone.
	neverDown = timeouts{suspectAfter: time.Hour, downAfter: 2 * time.Hour}
	// noRepairs has the timeouts of production, but no replicas are rebuilt.
	noRepairs = timeouts{suspectAfter: defaults.suspectAfter, downAfter: defaults.downAfter}
	// With repairing, the replicas of a datanode are rebuilt soon after it is down.
	repairing = timeouts{defaults.suspectAfter, defaults.downAfter, defaults.downAfter + 2*time.Second}
)

// scenario is a cluster in which a test causes each fault itself. Its methods fail the test if a
// call fails.
type scenario struct {
	*cluster
	// conns has a connection to each member, by address. Calls on them are not retried.
	conns map[string]*grpc.ClientConn
}

// runScenario runs a scenario on datanodes with the ids 1 to nodes. Clients write to every region.
// The test fails if an acknowledged write is lost, or if two nodes have leases of the same region.
//
// Region leaders never shrink their in-sync sets. So a replica leaves the set only if metasrv
// removes it.
func runScenario(t *testing.T, nodes int, timeouts timeouts, test func(*testing.T, *scenario)) {
	t.Helper()
	for _, problem := range problemsOf(t, &schedule{latency: time.Millisecond, timeouts: timeouts}, nodes, test) {
		t.Error(problem)
	}
}

// problemsOf is like runScenario, with the settings of a schedule. It returns what the checks have
// found.
func problemsOf(t *testing.T, s *schedule, nodes int, test func(*testing.T, *scenario)) []string {
	t.Helper()
	return simulate(t, s, func(cluster *cluster) {
		c := &scenario{cluster, map[string]*grpc.ClientConn{}}
		c.neverShrink = true
		for _, m := range endpoints {
			c.conns[m] = must(grpc.NewClient(m, c.clientConfig(c.net.Host(operatorHost)).DialOptions...))(c)
			defer c.conns[m].Close()
		}
		synctest.Wait() // the metasrv leader begins its term in another goroutine
		for range nodes {
			c.join(c.setZoneAndCapacity)
		}
		test(c.t, c)
	}).problems
}

// must returns a function that returns value, or fails the test of a scenario if err is not nil.
func must[T any](value T, err error) func(*scenario) T {
	return func(c *scenario) T {
		c.t.Helper()
		if err != nil {
			c.t.Fatal(err)
		}
		return value
	}
}

// eventually waits until a condition is true, for at most waitLimit.
func (c *scenario) eventually(what string, holds func() bool) {
	c.t.Helper()
	c.within(waitLimit, what, holds)
}

// within waits until a condition is true. It checks the condition 600 times within the limit.
func (c *scenario) within(limit time.Duration, what string, holds func() bool) {
	c.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(limit / 600) {
		if time.Since(began) > limit {
			c.t.Fatalf("did not happen within %s: %s\nregions: %s\nnodes and procedures: %q", limit, what, c.regionProblems(), c.reportedNodeProblems())
		}
	}
}

// join starts a new datanode, after prepare has changed it, and waits until it is registered.
func (c *scenario) join(prepare ...func(*datanode)) *datanode {
	c.t.Helper()
	n := c.addNode(1)
	for _, p := range prepare {
		n.change(func() { p(n) })
	}
	n.start()
	c.awaitRegistered(n)
	return n
}

// awaitRegistered waits until the process of a datanode is registered.
func (c *scenario) awaitRegistered(n *datanode) {
	c.t.Helper()
	c.eventually("the datanode is registered", func() bool { return n.process.task.Incarnation() != 0 })
}

// leaseless prepares a datanode that keeps no leases.
func leaseless(n *datanode) { n.leaseless = true }

// table creates a table, and returns the ids of its regions. If their leaders keep leases, it waits
// until each region has more writes than stalledAt.
func (c *scenario) table(name string, regions, replicas uint32, change ...func(*metasrvpb.CreateRequest)) []uint64 {
	c.t.Helper()
	request := clienttest.HashTable(name, regions, replicas)
	for _, f := range change {
		f(request)
	}
	var ids []uint64
	for _, g := range must(c.createTable(request))(c) {
		ids = append(ids, g.id)
		if n := c.leaderOf(g.id); !n.leaseless && n.group == "" {
			c.eventually("the new region is written", func() bool { return c.writes(g.id) > 2*stalledAt })
		}
	}
	return ids
}

// unclean lets a table be led by a replica that lacks rows.
func unclean(r *metasrvpb.CreateRequest) { r.UncleanFailover = true }

// dropTable drops a table.
func (c *scenario) dropTable(name string) {
	c.t.Helper()
	route := must(c.operator.Router().Route(c.ctx, &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{clienttest.TableName(name)}}))(c)
	for _, region := range route.GetTableRoutes()[0].GetRegionRoutes() {
		c.acceptLoss(region.GetRegion().GetId())
	}
	must(c.operator.Router().Delete(c.ctx, &metasrvpb.DeleteRequest{TableName: clienttest.TableName(name)}))(c)
}

// regionModel returns the model of a region, with its acknowledged writes. c.mu is held.
func (c *cluster) regionModel(id uint64) *region {
	return c.regions[slices.IndexFunc(c.regions, func(g *region) bool { return g.id == id })]
}

// writes returns the number of acknowledged writes to a region.
func (c *scenario) writes(region uint64) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.regionModel(region).acknowledged)
}

// acceptLoss ends the checks of a region, because the scenario makes it lose writes.
func (c *scenario) acceptLoss(region uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.regionModel(region).lossAccepted = true
}

// changeLeader makes the other member the metasrv leader, and waits until it responds.
func (c *scenario) changeLeader() {
	c.t.Helper()
	old, next := c.leader()
	c.quorum.resign()
	old.depose()
	c.lead(next)
	c.awaitMetasrv()
}

// stopMetasrv is like that of a cluster, but resume waits until the metasrv leader responds.
func (c *scenario) stopMetasrv() (resume func()) {
	start := c.cluster.stopMetasrv()
	return func() {
		start()
		c.awaitMetasrv()
	}
}

func (c *scenario) awaitMetasrv() {
	c.t.Helper()
	leader, _ := c.leader()
	if err := leader.server.WaitReady(c.ctx); err != nil {
		c.t.Fatal(err)
	}
}

// propose changes a region in its current configuration. It ignores leases.
func (c *scenario) propose(region uint64, change *storagepb.RegionChange) {
	c.t.Helper()
	info := c.region(region)
	change.RegionId, change.LeaderEpoch, change.ConfVersion = region, info.GetLeaderEpoch(), info.GetConfVersion()
	leader, _ := c.leader()
	must(leader.Propose(c.ctx, state.Proposal{
		Kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, Payload: &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{change}},
	}))(c)
}

// fallBehind stalls a datanode, and takes its replica of a region out of the in-sync set.
func (c *scenario) fallBehind(region uint64, n *datanode) {
	c.t.Helper()
	n.change(func() { n.stalled = true })
	time.Sleep(2 * writePause) // otherwise the replica still has all writes
	var stay []uint64
	for _, r := range c.region(region).GetReplicas() {
		if r.GetInSync() && r.GetPeer().GetId() != n.id {
			stay = append(stay, r.GetReplicaId())
		}
	}
	c.propose(region, &storagepb.RegionChange{Change: &storagepb.RegionChange_SetInSync{SetInSync: &storagepb.SetInSync{ReplicaIds: stay}}})
	before := c.writes(region)
	c.eventually("the region is written without the replica", func() bool { return c.writes(region) > before+1 })
}

// stopAfter starts a procedure, and stops the procedure loop after the procedure has reached a
// step. The loop continues when resume is called, or ends with the term.
func (c *scenario) stopAfter(step metasrvpb.ProcedureStep, request *metasrvpb.StartProcedureRequest) (id uint64, resume func()) {
	c.t.Helper()
	reached, resumed := make(chan struct{}), make(chan struct{})
	stop := func(ctx context.Context, p state.Proposal) {
		if cmd, is := p.Payload.(*storagepb.StepProcedure); is && cmd.Step == step && cmd.Version > 0 {
			c.quorum.executed.Store(nil)
			close(reached)
			select {
			case <-ctx.Done():
			case <-resumed:
			}
		}
	}
	c.quorum.executed.Store(&stop)
	id = c.start(request)
	select {
	case <-reached:
	case <-time.After(waitLimit):
		c.t.Fatalf("the procedure does not reach step %s: %v", step, c.procedure(id))
	}
	return id, sync.OnceFunc(func() { close(resumed) })
}

// contains reports whether a text contains all parts.
func contains(text string, parts ...string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}
