package heartbeat

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// largeCluster is a metasrv leader with many nodes. Each node leads a region of its own table.
type largeCluster struct {
	*cluster
	nodes int
	// replicas is the number of replicas that a node reports.
	replicas uint32
}

func newLargeCluster(t testing.TB, nodes int, replicas uint32) *largeCluster {
	c := &largeCluster{cluster: newCluster(t), nodes: nodes, replicas: replicas}
	c.begin(t, 1)
	return c
}

// begin begins a term.
func (c *largeCluster) begin(t testing.TB, term uint64) {
	c.lead(t, term)
	c.dispatcher = NewDispatcher(c.tracker, largeClusterRules{c.rules, c}, c, c)
}

func (c *largeCluster) stats(node int) []*metasrvpb.RegionStat {
	var stats []*metasrvpb.RegionStat
	for i := range c.replicas {
		stats = append(stats, &metasrvpb.RegionStat{
			RegionId: uint64(metasrv.NewRegionID(metasrv.TableID(1024+node), i)), ReplicaId: uint64(node)<<32 + uint64(i) + 1,
			LeaderEpoch: 1, ConfVersion: 1, Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER,
		})
	}
	return stats
}

// beat returns a heartbeat with the full report of a node. The first node is 1.
func (c *largeCluster) beat(node int, sequence, nonce uint64) *metasrvpb.HeartbeatRequest {
	req := leaseBeat(sequence, c.stats(node)...)
	req.Peer, req.Node.RegistrationNonce = peer(uint64(node)), nonce
	return req
}

func (c *largeCluster) session(t testing.TB, slots *Slots) *Session {
	s := NewSession(SessionConfig{
		Tracker: c.tracker, Proposer: c, Viewer: c, Barrier: c.Node, Dispatcher: c.dispatcher, Logger: c.logger, Turns: slots,
	})
	t.Cleanup(s.Close)
	return s
}

// largeClusterRules place on each node the replicas that it reports.
type largeClusterRules struct {
	*fakeRules
	crowd *largeCluster
}

func (r largeClusterRules) Placements(_ state.View, f func(Placement)) error {
	for node := 1; node <= r.crowd.nodes; node++ {
		for _, s := range r.crowd.stats(node) {
			f(Placement{
				Table: metasrv.RegionID(s.RegionId).Table(), Node: metasrv.NodeID(node), Exact: true, Report: reports.FromStat(s),
			})
		}
	}
	return nil
}

// However many heartbeats arrive at once, only as many are compared at the same time as there are
// slots. Each heartbeat gets a response.
func TestSlotsBoundComparisons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes, slots = 50, 2
		c := newLargeCluster(t, nodes, 1)
		var comparing, peak atomic.Int32
		c.rules.agree = func(_ state.View, _ Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
			now := comparing.Add(1)
			for m := peak.Load(); now > m && !peak.CompareAndSwap(m, now); m = peak.Load() {
			}
			time.Sleep(time.Millisecond) // until all others wait
			comparing.Add(-1)
			return leadingAll(report), nil
		}
		rules := statelessRules{largeClusterRules{c.rules, c}}
		c.dispatcher = NewDispatcher(c.tracker, rules, c, c)
		shared := NewSlots(slots)
		var beating sync.WaitGroup
		for node := 1; node <= nodes; node++ {
			s := c.session(t, shared)
			beating.Go(func() {
				resp, err := s.HandleBeat(t.Context(), c.beat(node, 1, 1))
				if err != nil || resp.GetLeaseMs() == 0 {
					t.Errorf("node %d: %v, %v", node, resp, err)
				}
			})
		}
		beating.Wait()
		if peak.Load() != slots {
			t.Errorf("%d beats were compared at once, there are %d slots", peak.Load(), slots)
		}
	})
}

// statelessRules doesn't record the comparisons, and has no expectations.
type statelessRules struct{ largeClusterRules }

func (statelessRules) Placements(state.View, func(Placement)) error { return nil }

func (r statelessRules) Agree(v state.View, reporter Reporter, table metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
	return r.agree(v, reporter, table, report)
}

// Only the newest of several waiting heartbeats is compared. But one gets a response in each
// interval, and so does every heartbeat that asks for an outcome.
func TestBacklogIsNotComparedBeatByBeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		newer := false
		s.cfg.Newer = func() bool { return newer }
		wantLease(t, mustBeat(t, s, leaseBeat(2, leaderStats()...)))
		grants := func() uint64 { return c.tracker.nodes.Counters.Grants.Load() }
		granted, barriers := grants(), c.barriers

		newer = true
		changed := leaderStats()
		changed[0].LeaderEpoch = 7
		for sequence := range uint64(3) {
			if resp := mustBeat(t, s, leaseBeat(3+sequence, changed...)); resp != nil {
				t.Fatalf("got %v", resp)
			}
		}
		if grants() != granted || c.barriers != barriers || c.tracker.nodes.Counters.Superseded.Load() != 3 {
			t.Errorf("%d leases, %d barriers, %d superseded", grants()-granted, c.barriers-barriers, c.tracker.nodes.Counters.Superseded.Load())
		}
		if r, ok := c.tracker.Region(1, regionA, 1); !ok || r.LeaderEpoch != 7 {
			t.Errorf("what the last of them reported was not taken: %+v", r)
		}
		asking := leaseBeat(6, changed...)
		asking.InSyncChanges = []*metasrvpb.InSyncChange{{RegionId: uint64(regionA), ReplicaId: 1, LeaderEpoch: 7, ConfVersion: 1}}
		if resp := mustBeat(t, s, asking); len(resp.GetInSyncResults()) != 1 {
			t.Errorf("what it asked for got %v", resp)
		}
		time.Sleep(c.tracker.Config().Interval)
		if resp := mustBeat(t, s, leaseBeat(7, changed...)); resp.GetSequence() != 7 {
			t.Errorf("nothing was served for an interval, then %v", resp)
		}
		// A response that takes a whole interval must not make the next heartbeat wait for one,
		// too.
		c.barrier = func(ctx context.Context) (state.View, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		newer = false
		mustBeat(t, s, leaseBeat(8, changed...))
		newer = true
		if resp := mustBeat(t, s, leaseBeat(9, changed...)); resp != nil {
			t.Errorf("after a slow response, the backlog got %v", resp)
		}
		newer, c.barrier = false, nil
		if resp := mustBeat(t, s, leaseBeat(10, leaderStats()...)); resp.GetSequence() != 10 || resp.GetLeaseMs() == 0 {
			t.Errorf("the newest got %v", resp)
		}
	})
}

// A node with many tables releases its slot in between, and gets its lease when all tables are
// compared.
func TestLongComparisonsTakeSeveralSlices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tables = 20
		c := newCluster(t)
		var compared, before atomic.Int32
		c.rules.agree = func(_ state.View, reporter Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
			if reporter.Node == 1 {
				compared.Add(1)
				time.Sleep(reconcile.MaxCompareTime / 2)
			}
			return leadingAll(report), nil
		}
		shared := NewSlots(1)
		long, short := c.session(t), c.session(t)
		long.cfg.Turns, short.cfg.Turns = shared, shared
		long.cfg.Barrier, short.cfg.Barrier = c.Node, c.Node // the cluster's Barrier counts its calls, without a lock
		var beating sync.WaitGroup
		beating.Go(func() {
			wantLease(t, mustBeat(t, long, leaseBeat(1, regionStats(8*tables)...)))
		})
		synctest.Wait()
		beating.Go(func() {
			req := leaseBeat(1, leaderStats()...)
			req.Peer = peer(2)
			wantLease(t, mustBeat(t, short, req))
			before.Store(compared.Load())
		})
		beating.Wait()
		if n := before.Load(); compared.Load() != tables || n < 1 || n >= tables {
			t.Errorf("%d of %d tables of the one node were compared before the other had its lease", n, compared.Load())
		}
	})
}

// A table that is marked between two time slices is compared before the lease is granted, even if
// it was already compared.
func TestMarksBetweenSlicesCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		mustBeat(t, s, leaseBeat(2, twoTableStats()...))
		c.set(t, elect(otherTableRegion, 3, 1, 1))
		mustCatchUp(t, c)
		agree := c.rules.agree
		c.rules.agree = func(v state.View, reporter Reporter, table metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
			time.Sleep(reconcile.MaxCompareTime)
			return agree(v, reporter, table, report)
		}
		s.stream.Node.Lock()
		s.stream.Node.Comparison.MarkAllTablesDirty()
		s.stream.Node.Unlock()
		c.tracker.WithholdLease(1, regionA)
		decide := func(before reconcile.Result) reconcile.Result {
			d, err := c.tracker.reconciler.Decide(s.stream, c.rules, c, c.View(), s.lastBeat, before)
			if err != nil {
				t.Fatal(err)
			}
			return d
		}
		c.rules.compared = nil
		d := decide(reconcile.Result{})
		if !d.Unfinished || d.Granted || len(c.rules.compared) != 1 {
			t.Fatalf("after tables %v: %+v", c.rules.compared, d)
		}
		// The leader of regionA changes and its withholding ends, whichever table was compared
		// first.
		c.set(t, elect(regionA, 9, 2, 2))
		c.tracker.ResumeRegionLease(1, regionA)
		for d.Unfinished {
			d = decide(d)
		}
		if !d.Granted || len(d.Ungranted) != 1 || d.Ungranted[0].GetReplicaId() != 1 {
			t.Errorf("decided %+v", d)
		}
	})
}

// A waiting table is compared once for each heartbeat, even if that takes several time slices.
func TestTablesThatWaitAreComparedOnceABeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		c.rules.agree = func(_ state.View, _ Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
			time.Sleep(reconcile.MaxCompareTime)
			a := leadingAll(report)
			a.Waits = true
			return a, nil
		}
		stats := regionStats(8 * 5)
		wantLease(t, mustBeat(t, s, leaseBeat(2, stats...)))
		for sequence := range uint64(3) {
			c.rules.compared = nil
			wantLease(t, mustBeat(t, s, leaseBeat(3+sequence, stats...)))
			if len(c.rules.compared) != 5 {
				t.Errorf("compared %v", c.rules.compared)
			}
		}
	})
}
