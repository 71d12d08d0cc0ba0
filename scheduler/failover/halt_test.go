package failover

import (
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// routeReads counts how often each route is read.
type routeReads struct {
	state.View
	count map[string]int
	// takes is the duration of one read of a route.
	takes time.Duration
}

func (v routeReads) Get(key string) ([]byte, bool) {
	if strings.HasPrefix(key, router.RoutePrefix) {
		v.count[key]++
		time.Sleep(v.takes)
	}
	return v.View.Get(key)
}

// silence creates a table whose three regions are led by three nodes. Then all nodes fall silent.
func (c *cluster) silence(t *testing.T) {
	t.Helper()
	c.CreateSpreadTable("spread", 1, 2, 3)
	c.beat(3*time.Second, 1, 2, 3)
	time.Sleep(time.Minute)
	if err := c.f.leaderIndex.advance(t.Context(), c.View()); err != nil {
		t.Fatal(err)
	}
}

// checkStorm checks for a storm after silence, and returns how often each route was read. Each read
// takes the given time.
func (c *cluster) checkStorm(t *testing.T, read time.Duration) map[string]int {
	t.Helper()
	view := routeReads{c.View(), map[string]int{}, read}
	p, err := c.f.newPlanner(t.Context(), view, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if halt, err := c.f.updateHalt(p); err != nil || halt.Kind != "" {
		t.Errorf("no node could take over, but the halt is %v, %v", halt, err)
	}
	return view.count
}

// The check for a storm must read a table once, even if many silent nodes lead its regions. With
// 1,000 silent nodes, no region could otherwise get a new leader for many seconds.
func TestStormCheckReadsEachTableOnce(t *testing.T) {
	start(t, 3, func(t *testing.T, c *cluster) {
		c.silence(t)
		reads := c.checkStorm(t, 0)
		if len(reads) != 1 {
			t.Errorf("%d routes were read, want 1", len(reads))
		}
		for key, n := range reads {
			if n != 1 {
				t.Errorf("%s was read %d times", key, n)
			}
		}
	})
}

// The result of the check lasts for successorCacheTTL after the end of the search. A search that
// takes longer than the period would otherwise leave no time for elections.
func TestSlowStormCheckIsCached(t *testing.T) {
	start(t, 3, func(t *testing.T, c *cluster) {
		c.silence(t)
		c.checkStorm(t, 2*successorCacheTTL)
		time.Sleep(successorCacheTTL - time.Second)
		if reads := c.checkStorm(t, 0); len(reads) > 0 {
			t.Errorf("before the end of the period, routes were read: %v", reads)
		}
		time.Sleep(time.Second)
		if reads := c.checkStorm(t, 0); len(reads) == 0 {
			t.Error("after the period, no route was read")
		}
	})
}

func TestStoppedNodesInAMassFailure(t *testing.T) {
	type ids = []metasrv.NodeID
	spare := ids{4, 5, 6, 7}
	for name, test := range map[string]struct {
		drained, stopped, running ids
		newTerm                   bool
		// want is a part of the halt's reason, or "" if failover goes on.
		want string
	}{
		"scale-in":                       {drained: spare, stopped: spare, running: ids{1, 2, 3}},
		"scale-in and one failure":       {drained: spare, stopped: spare, running: ids{1, 2}},
		"scale-in and two failures":      {drained: spare, stopped: spare, running: ids{1}, want: "2 of 3 datanodes are silent"},
		"scale-in before the term":       {drained: spare, stopped: spare, running: ids{1, 2}, newTerm: true},
		"two failures in the next term":  {drained: spare, stopped: spare, running: ids{1}, newTerm: true, want: "2 of 3 datanodes are silent"},
		"drained, but cut off":           {drained: spare, running: ids{1, 2, 3}, want: "network"},
		"stopped, but not drained":       {stopped: spare, running: ids{1, 2, 3}, want: "4 of them announced an orderly stop"},
		"one stopped, and five are lost": {stopped: ids{7}, running: ids{1}, want: "network"},
	} {
		t.Run(name, func(t *testing.T) {
			start(t, 7, func(t *testing.T, c *cluster) {
				for _, id := range test.drained {
					c.MustPropose(storagepb.CommandKind_COMMAND_KIND_SET_NODE_STATE,
						&storagepb.SetNodeState{NodeId: uint64(id), Drain: metasrvpb.NodeDrain_NODE_DRAIN_DRAINED})
				}
				for _, id := range test.stopped {
					c.nodes[id].OnReport = func(req *metasrvpb.HeartbeatRequest) { req.Stopping = true }
					c.nodes[id].SendHeartbeat()
				}
				if test.newTerm {
					c.beginTerm(1, 2, 3)
				}
				c.beat(5*time.Second, test.running...)
				p, err := c.f.newPlanner(t.Context(), c.View(), time.Now())
				if err != nil {
					t.Fatal(err)
				}
				halt, err := c.f.updateHalt(p)
				if err != nil || !strings.Contains(halt.Reason, test.want) || (halt.Kind == "") != (test.want == "") {
					t.Errorf("the halt is %q (%v), want %q", halt.Reason, err, test.want)
				}
			})
		})
	}
}

// beginTerm replaces the failover loop by that of a new metasrv leader, to which nodes connect.
func (c *cluster) beginTerm(nodes ...metasrv.NodeID) {
	c.f = New(termtest.Begin(c.T, c, 2), NewMetrics())
	for _, id := range nodes {
		if err := c.nodes[id].ConnectTo(c.f.Tracker, c.f.Dispatcher); err != nil {
			c.Fatal(err)
		}
	}
}
