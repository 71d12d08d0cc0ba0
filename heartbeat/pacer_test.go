package heartbeat

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// pacedTracker is a tracker whose wanted lease is committed after each tick, if commits is true.
type pacedTracker struct {
	*Tracker
	commits   bool
	readDelay time.Duration
}

func newPacedTracker(t *testing.T) *pacedTracker {
	cfg := DefaultConfig()
	cfg.MaxExtendedLease = 24 * time.Second
	tracker, err := NewTracker(cfg, 1, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return &pacedTracker{Tracker: tracker, commits: true}
}

// run lets the time d pass. In each tick, the given number of heartbeats finish after delay.
func (p *pacedTracker) run(d time.Duration, heartbeats int, delay time.Duration) {
	for range d / TickInterval {
		time.Sleep(TickInterval)
		for range heartbeats {
			pending := p.pacer.Delays.Begin()
			pending.Value = time.Now().Add(-delay)
			p.pacer.Delays.End(pending)
		}
		if p.TickWithReadDelay(p.readDelay); p.commits {
			cfg := p.cfg.Configured()
			cfg.ExtendedLease = p.Pace().WantedLease
			p.SetLeases(cfg)
		}
	}
}

func (p *pacedTracker) want(t *testing.T, intervalSeconds, leaseSeconds int) {
	t.Helper()
	if interval, lease := p.Pace().Interval, p.Config().Lease; interval != time.Duration(intervalSeconds)*time.Second || lease != time.Duration(leaseSeconds)*time.Second {
		t.Fatalf("interval %s and lease %s, want %d s and %d s", interval, lease, intervalSeconds, leaseSeconds)
	}
}

func TestPaceFollowsTheDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacedTracker(t)
		p.run(2*TickInterval, 250, time.Second)     // a single stall
		p.run(time.Minute, 1, 300*time.Millisecond) // a small cluster on a slow network
		p.want(t, 1, 3)

		p.commits = false
		p.run(10*time.Second, 250, 150*time.Millisecond)
		p.want(t, 1, 3)
		p.commits = true
		p.run(10*time.Second, 125, 150*time.Millisecond)
		p.want(t, 2, 10)

		p.run(time.Minute, 30, time.Minute)
		p.want(t, 8, 24)
		for _, step := range [][2]int{{4, 24}, {2, 20}, {1, 10}, {1, 3}} {
			p.run(timing.MinSettleTime, 30, time.Millisecond)
			p.want(t, step[0], step[1])
		}
		if p.Pace().Behind {
			t.Error("the leader still counts as behind")
		}
	})
}

// A leader that keeps up must still leave its successor enough time.
func TestLeaseOutlastsALeaderChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacedTracker(t)
		for _, step := range []struct {
			leaderChange    time.Duration
			interval, lease int
		}{{time.Second, 1, 3}, {2 * time.Second, 2, 10}, {time.Minute, 8, 24}, {6 * time.Second, 4, 20}, {0, 1, 3}} {
			p.SetLeaderChangeTime(step.leaderChange)
			if pace := p.Pace(); pace.Recovering || (pace.LeaderChangeTime > 0) != (step.lease > 3) {
				t.Errorf("with a leader change of %s: %+v", step.leaderChange, pace)
			}
			p.run(3*time.Minute, 1, time.Millisecond)
			p.want(t, step.interval, step.lease)
			if p.run(5*time.Second, 1, time.Minute); !p.Pace().Recovering {
				t.Errorf("a leader change of %s hides an overload", step.leaderChange)
			}
			p.run(3*time.Minute, 1, time.Millisecond)
			p.want(t, step.interval, step.lease)
		}
		// A longer interval is useless if the lease can't grow.
		p.SetLeases(Config{Lease: 30 * time.Second, MaxExtendedLease: 30 * time.Second})
		p.SetLeaderChangeTime(time.Minute)
		p.run(time.Minute, 1, time.Millisecond)
		p.want(t, 1, 30)
	})
}

// Heartbeats that the server holds back count like those that wait in a session.
func TestReadDelayIsTheLeadersOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacedTracker(t)
		p.readDelay = 5 * time.Second
		if p.run(8*time.Second, 0, 0); p.HasFailed(1, time.Now()) {
			t.Error("a node has failed while its heartbeat may be waiting")
		}
		p.run(5*time.Second, 1, time.Millisecond)
		p.want(t, 8, 24)
	})
}

// Under a steady load, the tries of a shorter interval must get rarer, and never shorten the lease.
func TestShorterIntervalIsTriedUnderTheLongLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacedTracker(t)
		p.run(time.Second, 1, 700*time.Millisecond)
		tries := 0
		for range 1200 {
			if p.run(time.Second, 1, 700*time.Millisecond); p.Pace().Interval == time.Second {
				tries++
			}
			if lease := p.Config().Lease; lease != 10*time.Second {
				t.Fatalf("the lease is %s", lease)
			}
		}
		if tries < 5 || tries > 8 {
			t.Errorf("the interval was too short for %d s in 20 minutes", tries)
		}
	})
}

// While heartbeats wait in the leader, silence proves nothing. Afterwards it does again.
func TestOwnDelayIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterWithLease(t)
		p := &pacedTracker{Tracker: c.tracker}
		s.cfg.Turns = NewSlots(1)
		if err := s.cfg.Turns.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		p.run(time.Second, 0, 0)
		var beating sync.WaitGroup
		defer beating.Wait()
		beating.Go(func() { mustBeat(t, s, leaseBeat(2, leaderStats()...)) })
		for i := range 20 {
			if p.run(time.Second, 0, 0); p.HasFailed(1, time.Now()) {
				t.Errorf("the node has failed while its heartbeat has waited for %d s", i+1)
			}
		}
		s.cfg.Turns.Release()
		if p.run(10*time.Second, 0, 0); !p.HasFailed(1, time.Now()) {
			t.Error("the silent node has not failed")
		}
	})
}

// A comparison that runs out of time goes on without another heartbeat, and without the list.
func TestInterruptedComparisonIsResumed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterAfterLeaderChange(t)
		c.barrier = func(ctx context.Context) (state.View, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		if resp := mustBeat(t, s, digestOnlyBeat(1, twoTableStats()...)); resp.GetLeaseMs() != 0 || resp.GetFullReportWanted() {
			t.Fatalf("got %v", resp)
		}
		c.barrier = nil
		<-s.Wake()
		resp, err := s.Push(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		wantLease(t, resp)
	})
}

func TestRenewalsComeBeforeStartingNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes, cost = 20, 5 * time.Millisecond
		c, slots := newLargeCluster(t, nodes, maxUrgentReplicas+1), NewSlots(1)
		c.rules.agree = func(_ state.View, _ Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
			time.Sleep(cost)
			return leadingAll(report), nil
		}
		running := c.session(t, slots)
		mustBeat(t, running, c.beat(1, 1, 1))
		var starting sync.WaitGroup
		defer starting.Wait()
		for node := 2; node <= nodes; node++ {
			mustBeat(t, c.session(t, nil), firstBeatOf(c, node))
		}
		for node := 2; node <= nodes; node++ {
			s := c.session(t, slots)
			starting.Go(func() { wantLease(t, mustBeat(t, s, c.beat(node, 1, 1))) })
		}
		time.Sleep(3 * cost)
		began := time.Now()
		if wantLease(t, mustBeat(t, running, c.beat(1, 2, 1))); time.Since(began) > 2*cost {
			t.Errorf("the renewal has waited for %d comparisons", time.Since(began)/cost)
		}
	})
}

// firstBeatOf registers a node without listing its replicas.
func firstBeatOf(c *largeCluster, node int) *metasrvpb.HeartbeatRequest {
	req := c.beat(node, 1, 1)
	req.RegionStats, req.Digest = nil, nil
	return req
}

func TestRepeatedWarningsAreSummedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		p, log := newPacedTracker(t), slog.New(slog.NewTextHandler(&out, nil))
		for range 1000 {
			p.warnings.warn(log, "late")
		}
		p.run(time.Minute, 0, 0)
		if strings.Count(out.String(), "\n") != 2 || !strings.Contains(out.String(), "times=999") {
			t.Errorf("logged:\n%s", &out)
		}
	})
}

// Tables that are compared with every heartbeat must not make an interrupted comparison start over.
func TestInterruptedComparisonKeepsWaitingTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tables = 5
		c, s := clusterWithLease(t)
		c.rules.agree = func(_ state.View, _ Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
			time.Sleep(reconcile.MaxCompareTime)
			a := leadingAll(report)
			a.Waits = true
			return a, nil
		}
		mustBeat(t, s, leaseBeat(2, regionStats(8*tables)...))
		for range tables {
			if d, err := c.tracker.reconciler.Decide(s.stream, c.rules, c, c.View(), s.lastBeat, reconcile.Result{}); err == nil && d.Granted {
				return
			}
		}
		t.Errorf("no lease after %d slices", tables)
	})
}

func TestLowPriorityDoesNotStarve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots, began := NewSlots(1), time.Now()
		var work sync.WaitGroup
		var turns [timing.LowPriority + 1]int
		for _, p := range []timing.Priority{timing.HighPriority, timing.HighPriority, timing.HighPriority, timing.LowPriority} {
			work.Go(func() {
				for time.Since(began) < time.Second && timing.AcquireSlot(t.Context(), slots, p) == nil {
					turns[p]++
					time.Sleep(time.Millisecond)
					slots.Release()
				}
			})
		}
		if work.Wait(); turns[timing.LowPriority] < 10 || turns[timing.LowPriority] > 12 {
			t.Errorf("the turns by priority are %v", turns)
		}
	})
}

// A slowed-down leader that stalls again and again must still notice a dead node.
func TestRecurringStallsDoNotPreventFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacedTracker(t)
		p.run(5*time.Second, 30, 5*time.Second)
		p.want(t, 8, 24)
		for range 4 {
			p.run(10*time.Second, 0, 0)
			time.Sleep(2 * time.Second)
		}
		if !p.HasFailed(1, time.Now()) {
			t.Error("the node has not failed")
		}
	})
}
