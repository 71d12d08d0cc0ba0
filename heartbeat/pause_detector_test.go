package heartbeat

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// After a pause of its own, a metasrv leader considers no node failed, suspect or down. Each node
// has time to be heard from the end of the pause on.
func TestPauseDoesNotCountAsSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		mustBeat(t, c.session(t), firstBeat(1, 1))
		check := func(failed bool, want metasrvpb.NodeState) {
			t.Helper()
			now := time.Now()
			if all, _ := c.tracker.FailedNodes(now); len(all) > 0 != failed || c.tracker.HasFailed(1, now) != failed {
				t.Errorf("failed are %v", all)
			}
			status, err := c.tracker.Node(c.View(), 1, now)
			if err != nil || status.State != want {
				t.Errorf("the node is %v, want %v: %v", status.State, want, err)
			}
			if silent := c.tracker.Silence(status, now) >= c.tracker.Config().NearFailureTimeout(); silent != failed {
				t.Errorf("it is silent for %v", c.tracker.Silence(status, now))
			}
		}
		c.tickFor(time.Second)
		time.Sleep(15 * time.Second)
		check(false, live) // the first call after the pause detects it
		c.tickFor(2 * time.Second)
		check(false, live)
		c.tickFor(2 * time.Second)
		check(true, suspect) // the node had time to be heard
		c.tickFor(7 * time.Second)
		check(true, down)
	})
}

// tickFor calls Tick at its interval for a duration.
func (c *cluster) tickFor(d time.Duration) {
	for begin := time.Now(); time.Since(begin) < d; time.Sleep(TickInterval) {
		c.tracker.Tick()
	}
}

// A group keeps its writer if the metasrv leader is paused for 10 s and stays the leader. The
// writer's heartbeats are read shortly after the pause.
func TestPauseKeepsGroupWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := clusterWithWriter(t)
		wantGrant(t, nodes[0].beat(1, 4, true), true)
		wantGrant(t, nodes[0].beat(1, 4, true, 2), true)
		e := NewElections(c.tracker, c, slog.New(slog.DiscardHandler))
		for range 5 {
			c.tickFor(time.Second)
			wantGrant(t, nodes[0].beat(1, 5, true, 2), true)
			nodes[1].beat(1, 5, false)
			nodes[2].beat(1, 5, false)
		}
		hold := func(want string) {
			t.Helper()
			if err := e.ElectWriters(t.Context(), c.Node.View(), ""); err != nil {
				t.Fatal(err)
			}
			if got := describeGroup(t, c.Node.View()); got != want {
				t.Errorf("the group is %s, want %s", got, want)
			}
		}
		current := describeGroup(t, c.Node.View())
		time.Sleep(10 * time.Second)
		hold(current)
		// The others are heard, and the writer had time to be heard.
		c.tickFor(held)
		nodes[1].beat(1, 5, false)
		hold("e2 v6 w2 s0: 1* 2* 3")
	})
}

// A pause of a new metasrv leader doesn't shorten the time in which the nodes of a group can report
// who writes.
func TestPauseDelaysFirstElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.tickFor(time.Second)
		e := NewElections(c.tracker, c, slog.New(slog.DiscardHandler))
		n := c.groupNode(t, 1)
		for _, step := range []struct {
			wait func()
			want string
		}{
			{func() {}, "e0 v1 w0 s0: 1"},
			{func() { time.Sleep(10 * time.Second) }, "e0 v1 w0 s0: 1"},
			{func() { c.tickFor(3 * time.Second); n.beat(0, 0, false) }, "e1 v2 w1 s0: 1*"},
		} {
			step.wait()
			if err := e.ElectWriters(t.Context(), c.Node.View(), ""); err != nil {
				t.Fatal(err)
			}
			if got := describeGroup(t, c.Node.View()); got != step.want {
				t.Errorf("the group is %s, want %s", got, step.want)
			}
		}
	})
}

// A replica counts as absent when its node has been told for a lease to open it. A pause doesn't
// count, because a paused metasrv leader tells nodes nothing. After the pause, it first reads
// reports from before the instruction.
func TestPauseMakesNoReplicaAbsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.rules.agree = func(_ state.View, _ Reporter, table metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
			a := leadingAll(report)
			if len(report) == 0 {
				a.Absent = []Absence{{Region: regionAt(table, 0), Replica: 1}}
			}
			return a, nil
		}
		c.set(t, elect(regionA, 1, 1, 1))
		s := c.session(t)
		c.tickFor(time.Second)
		want := func(sequence uint64, absent int) {
			t.Helper()
			mustBeat(t, s, leaseBeat(sequence))
			if found := c.tracker.MissingReplicas(); len(found) != absent {
				t.Errorf("absent are %v, want %d", found, absent)
			}
		}
		want(1, 0)
		time.Sleep(10 * time.Second)
		want(2, 0)
		c.tickFor(2 * time.Second)
		want(3, 0)
		c.tickFor(time.Second)
		want(4, 1)
	})
}

// A pause of the metasrv leader is left out of a node's history. So it changes nothing about when
// the node is suspected.
func TestPauseIsNotInTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.session(t)
		mustBeat(t, s, firstBeat(1, 1))
		for range 20 {
			c.tickFor(time.Second)
			mustBeat(t, s, &metasrvpb.HeartbeatRequest{})
		}
		want := func(after time.Duration, want metasrvpb.NodeState) {
			t.Helper()
			c.tickFor(after)
			if status, err := c.tracker.Node(c.View(), 1, time.Now()); err != nil || status.State != want {
				t.Errorf("the node is %v, want %v: %v", status.State, want, err)
			}
		}
		time.Sleep(10 * time.Second)
		want(1500*time.Millisecond, live)
		mustBeat(t, s, &metasrvpb.HeartbeatRequest{})
		want(2*time.Second, suspect)
	})
}

// Recurring pauses must neither revive a dead node nor keep it from failing.
func TestSilenceOutlastsPauses(t *testing.T) {
	for _, between := range []time.Duration{2 * time.Second, 15 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			mustBeat(t, c.session(t), firstBeat(1, 1))
			for ran := between; ran < time.Minute; ran += between {
				c.tickFor(between)
				time.Sleep(time.Hour)
				status, _ := c.tracker.Node(c.View(), 1, time.Now())
				silence := c.tracker.Silence(status, time.Now())
				if ran >= 15*time.Second && (status.State != down || !c.tracker.HasFailed(1, time.Now()) || silence < ran*2/3 || silence > ran) {
					t.Fatalf("after %s with a pause every %s, the node is %v, and silent for %s", ran, between, status.State, silence)
				}
			}
		})
	}
}
