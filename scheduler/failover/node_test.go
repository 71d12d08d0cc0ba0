package failover

import (
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// startStuck starts a cluster of two nodes that have failed together. No other node has replicas of
// their regions.
func startStuck(t *testing.T, test func(t *testing.T, c *cluster)) {
	t.Helper()
	start(t, 2, func(t *testing.T, c *cluster) {
		for _, name := range []string{"t0", "t1", "t2", "t3"} {
			c.CreateTable(name, 2, 1, 2)
		}
		c.beat(3*time.Second, 1, 2)
		time.Sleep(time.Minute)
		if failed, _ := c.f.Tracker.FailedNodes(time.Now()); len(failed) != 2 {
			t.Fatalf("nodes %v have failed", failed)
		}
		if err := c.f.leaderIndex.advance(t.Context(), c.View()); err != nil {
			t.Fatal(err)
		}
		test(t, c)
	})
}

// scan scans node 1 if it is due. more is true if work is left.
func (c *cluster) scan(now time.Time, failed ...metasrv.NodeID) (due, more bool) {
	c.Helper()
	if !slices.Contains(c.f.nodesDueForScan(failed, now), 1) {
		return false, false
	}
	p, err := c.f.newPlanner(c.Context(), c.View(), now)
	if err != nil {
		c.Fatal(err)
	}
	c.f.planningTimeUsed = 0
	if more, err = c.f.replaceLeaders(c.Context(), p, 1); err != nil {
		c.Fatal(err)
	}
	return true, more
}

// A round must stop planning when its time is used up. The next round must continue the scan.
func TestRoundIsBounded(t *testing.T) {
	startStuck(t, func(t *testing.T, c *cluster) {
		now := time.Now()
		c.f.planningBudget = 0
		if due, more := c.scan(now, 1, 2); !due || !more || len(c.f.scans[1].scan.remainingTables) != 4 {
			t.Errorf("without time, due %t, more %t", due, more)
		}
		c.f.planningBudget = maxPlanningTime
		if due, more := c.scan(now, 1, 2); !due || more {
			t.Errorf("with time, due %t, more %t", due, more)
		}
		stuckRegions := 0
		for _, n := range c.f.scans[1].stuckRegions {
			stuckRegions += n
		}
		if led := c.f.leaderIndex.regionCount(1); stuckRegions != led || led != 8 {
			t.Errorf("%d regions can't be led, want all %d", stuckRegions, led)
		}
		if due, _ := c.scan(now, 1, 2); due {
			t.Error("it is scanned again at once")
		}
	})
}

// Regions that no replica can lead must be scanned less and less often, until something changes
// that may help.
func TestStuckRegionsAreScannedSeldom(t *testing.T) {
	startStuck(t, func(t *testing.T, c *cluster) {
		now := time.Now()
		due := func() bool { due, _ := c.scan(now, 1, 2); return due }
		grow := func(pauses ...time.Duration) {
			t.Helper()
			for _, pause := range pauses {
				if got := c.f.scans[1].backoff; got != pause*time.Second {
					t.Fatalf("the pause is %s, want %d s", got, pause)
				}
				if now = now.Add(pause*time.Second - 1); due() {
					t.Fatalf("it is scanned again within a pause of %d s", pause)
				}
				if now = now.Add(1); !due() {
					t.Fatalf("it is not scanned again after a pause of %d s", pause)
				}
			}
		}
		if !due() {
			t.Fatal("it is not scanned")
		}
		grow(1, 2, 4, 8, 16, 30, 30)

		now = now.Add(minRescanBackoff)
		if due, _ := c.scan(now, 1); !due {
			t.Error("node 2 came back, and nobody looks whether it can lead what node 1 led")
		}
		c.scan(now, 1, 2)
		grow(2, 4)

		for key, route := range c.View().Ascend(router.RoutePrefix, router.RouteStop) {
			table, err := router.TableOfRoute(key)
			if err != nil {
				t.Fatal(err)
			}
			if err := c.f.leaderIndex.setRoute(table, route); err != nil {
				t.Fatal(err)
			}
		}
		if now = now.Add(minRescanBackoff); !due() {
			t.Error("a route changed, and nobody looks whether that helps")
		}

		c.scan(now, 2)
		if _, known := c.f.scans[1]; known {
			t.Error("the node is back, and taken for failed")
		}
	})
}

// A live node that has not reported its replicas yet may lead them at any moment, so the pause must
// not grow.
func TestRegionsThatWaitForAReportAreScannedOften(t *testing.T) {
	startStuck(t, func(t *testing.T, c *cluster) {
		for _, region := range []uint32{0, 1} {
			for table := range metasrv.TableID(4) {
				r, err := router.Get(c.View(), metasrv.FirstTableID+table)
				if err != nil {
					t.Fatal(err)
				}
				c.nodes[2].OmittedReplicas[metasrv.ReplicaID(observed.ReplicaOn(r.Route.GetRegions()[region], 2).GetReplicaId())] = true
			}
		}
		c.nodes[2].SendHeartbeat()
		now := time.Now()
		if c.f.Tracker.HasFailed(2, now) {
			t.Fatal("node 2 is not heard")
		}
		for range 3 {
			if due, more := c.scan(now, 1); !due || more {
				t.Fatalf("due %t, more %t", due, more)
			}
			if k := c.f.scans[1]; k.backoff != minRescanBackoff || len(k.awaitedNodes) > 0 {
				t.Errorf("the next scan is in %s and waits for %v", k.backoff, k.awaitedNodes)
			}
			now = now.Add(minRescanBackoff)
		}
	})
}

// A node leads regions only in tables that are being dropped. It must not count as failed, and must
// not count for the limit of silent nodes.
func TestTablesThatAreDroppedAreNotLed(t *testing.T) {
	startStuck(t, func(t *testing.T, c *cluster) {
		if len(c.f.leaderIndex.tablesLedBy(1)) == 0 || !c.f.leaderIndex.leadsAnyRegion(1) {
			t.Fatalf("led are %v", c.f.leaderIndex.nodes)
		}
		for _, name := range []string{"t0", "t1", "t2", "t3"} {
			c.MustPropose(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: clustertest.TableName(name)})
		}
		if err := c.f.leaderIndex.advance(t.Context(), c.View()); err != nil {
			t.Fatal(err)
		}
		counted := leaderIndex{source: c}
		if err := counted.rebuild(t.Context(), c.View()); err != nil {
			t.Fatal(err)
		}
		for name, led := range map[string]*leaderIndex{"followed": &c.f.leaderIndex, "counted": &counted} {
			if led.leadsAnyRegion(1) || led.leadsAnyRegion(2) || led.regionCount(1) != 0 || len(led.indexedRoutes) != 0 {
				t.Errorf("%s: led are %v, %v", name, led.nodes, led.indexedRoutes)
			}
		}
		if _, err := c.f.runRound(t.Context()); err != nil {
			t.Fatal(err)
		}
		if found := c.f.Status(); len(found.Failed) != 0 || found.LeaderlessRegions() != 0 {
			t.Errorf("found are %+v", found)
		}
	})
}

// The regions of a node must be counted before the node fails, so that failover can begin at once.
// A new metasrv leader must not count them yet, because all nodes are reconnecting and need the
// processors.
func TestRegionsAreCountedBeforeANodeFails(t *testing.T) {
	start(t, 1, func(t *testing.T, c *cluster) {
		lease := c.f.Settings().Lease
		for _, tc := range []struct {
			name     string
			now      time.Duration // time since the term began
			next     time.Duration // time until a node fails
			expected bool
		}{
			{"at the beginning of a term", lease / 2, time.Millisecond, false},
			{"later", 2 * lease, time.Millisecond, true},
			{"all are heard", 2 * lease, time.Hour, false},
		} {
			now := c.f.termStart.Add(tc.now)
			if got := c.f.isFailureImminent(now.Add(tc.next), now); got != tc.expected {
				t.Errorf("%s: %t", tc.name, got)
			}
		}
	})
}

func TestNewLeaderCountsRegionsLater(t *testing.T) {
	start(t, 1, func(t *testing.T, c *cluster) {
		c.CreateTable("t", 1, 1)
		c.beat(time.Minute, 1)
		young, old := New(c.f.Term, NewMetrics()), c.f
		for !old.leaderIndex.leadsAnyRegion(1) {
			young.termStart = time.Now()
			for _, f := range []*Loop{young, old} {
				if _, err := f.runRound(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if c.f.Tracker.HasFailed(1, time.Now()) {
				t.Fatal("the regions of a node were not counted before it failed")
			}
			if young.leaderIndex.leadsAnyRegion(1) {
				t.Fatal("they are counted at the beginning of a term too")
			}
			time.Sleep(Period / 4)
		}
	})
}

// Only times within the span must be counted together.
func TestMaxWithinSpan(t *testing.T) {
	for _, c := range []struct {
		times []time.Duration
		want  int
	}{
		{nil, 0},
		{[]time.Duration{5}, 1},
		{[]time.Duration{30, 5, 16, 27}, 2},
		{[]time.Duration{100, 95, 90, 40, 3}, 3},
	} {
		var nodes []silentNode
		for _, silence := range c.times {
			nodes = append(nodes, silentNode{silence: silence})
		}
		if from, to := fullestWindow(nodes, 10); to-from != c.want {
			t.Errorf("%d of %v are within 10, want %d", to-from, c.times, c.want)
		}
	}
}
