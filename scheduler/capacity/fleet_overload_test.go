//go:build !race

package capacity

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/router/partition"
	"github.com/metasrv/metasrv/scheduler/autoadmin"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/moves"
)

// busyFleet is a fleet whose datanodes serve no more than their capacity.
type busyFleet struct {
	*fleet
	// perReplica returns what clients ask of each replica of a table, in datanodes.
	perReplica func(table metasrv.TableID) float64
	// asked is what clients ask of each datanode.
	asked []float64
	// overloaded is the time in which some datanode was asked for more than it can serve.
	overloaded time.Duration
	// addsOne makes the platform add one datanode for each decision, as released platforms do.
	addsOne bool
	events  []receivedEvent
}

func withBusyFleet(t *testing.T, test func(*testing.T, *busyFleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		defer debug.SetGCPercent(debug.SetGCPercent(400))
		f := newEmptyFleet(t)
		loads := history.New(f.term, history.NewStore())
		f.moves = moves.New(f.term)
		f.executing.run, f.balancing.run = f.moves.Run, autoadmin.New(f.term, f.moves, loads, autoadmin.NewMetrics()).Run
		defer f.begin(loads.Run, New(f.term, loads.Node, f.servePlatform()).Run, func(ctx context.Context) { _ = f.term.Dispatcher.Run(ctx) })()
		defer f.setRunning(&f.executing, false)
		defer f.setRunning(&f.balancing, false)
		test(t, &busyFleet{fleet: f})
	})
}

// start starts datanodes with the next ids.
func (f *busyFleet) start(count uint32, zone string) {
	for range count {
		i := len(f.nodes)
		f.join(metasrv.NodeID(i + 1))
		f.asked = append(f.asked, 0)
		m := f.nodes[i]
		m.OnReport = func(r *metasrvpb.HeartbeatRequest) {
			askedOf := func(s *metasrvpb.RegionStat) float64 { return f.perReplica(metasrv.RegionID(s.RegionId).Table()) }
			f.asked[i] = 0
			for _, s := range r.RegionStats {
				f.asked[i] += askedOf(s)
			}
			r.NodeStat = &metasrvpb.NodeStat{CpuUsage: min(1, f.asked[i])}
			for _, s := range r.RegionStats {
				s.ApproximateSize, s.Wcus = 1<<30, uint64(math.Round(nodeLimit*askedOf(s)/max(1, f.asked[i])*time.Since(m.lastBeat).Seconds()))
				r.NodeStat.Wcus += s.Wcus
			}
			if zone != "" {
				r.Node.Labels = map[string]string{zoneLabel: zone}
			}
			m.lastBeat = time.Now()
			f.AddInSyncChanges(r)
		}
		m.EnableSplits(sampleEvenKeys)
	}
}

func sampleEvenKeys(r *metasrvpb.SampleKeys) *metasrvpb.KeySample {
	var keys []*metasrvpb.RangeBound
	for n := range int64(100) {
		keys = append(keys, &metasrvpb.RangeBound{Values: []*metasrvpb.Value{partition.Int64(n * 37 % 100).Proto()}})
	}
	if r.DurationMs == 0 {
		return &metasrvpb.KeySample{Stored: keys}
	}
	return &metasrvpb.KeySample{Requests: 100, Requested: keys}
}

// startRing starts datanodes with 12 replicas each.
func (f *busyFleet) startRing(count metasrv.NodeID) {
	f.start(uint32(count), "")
	for i := range count {
		f.CreateTable(fmt.Sprint("t", i), 6, 1+i, 1+(i+1)%count)
	}
}

// serve follows the advice for some time. Then no datanode may be overloaded, and no policy set
// back.
func (f *busyFleet) serve(d time.Duration) {
	f.t.Helper()
	for time.Since(f.began) < d {
		before := time.Now()
		if f.beat(); slices.Max(f.asked) > 1 {
			f.overloaded += time.Since(before)
		}
		if len(f.advised) == 0 {
			continue
		}
		e := <-f.advised
		f.t.Logf("after %s: %s", time.Since(f.began), e.Reason)
		f.events = append(f.events, e)
		if f.addsOne {
			e.NeededPools = []eventPool{{Count: 1}}
		}
		for _, p := range e.NeededPools {
			f.start(p.Count, p.Zone)
		}
		f.reported(e.DecisionID, metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE)
	}
	settings, err := decision.SettingsOf(f.View())
	if err != nil || slices.Max(f.asked) > 1 || slices.ContainsFunc(settings.Policies, (*metasrvpb.PolicySetting).GetSetBack) {
		f.t.Fatalf("the datanodes are asked for %.2f; policies: %v, %v", f.asked, settings.GetPolicies(), err)
	}
}

func TestFleetServesATripledLoad(t *testing.T) {
	suite.Simulation(t)
	withBusyFleet(t, func(_ *testing.T, f *busyFleet) {
		f.addsOne = true
		f.startRing(4)
		f.perReplica = func(metasrv.TableID) float64 { return 0.7 / 12 * min(3, max(1, time.Since(f.began).Hours())) }
		f.serve(11 * time.Hour)
	})
}

func TestFortyDatanodesGetAllTheyNeedAtOnce(t *testing.T) {
	suite.Simulation(t)
	withBusyFleet(t, func(t *testing.T, f *busyFleet) {
		f.balancing.run = func(context.Context) {}
		f.startRing(40)
		f.perReplica = func(metasrv.TableID) float64 { return 0.93 / 12 }
		if f.serve(90 * time.Minute); len(f.events) != 1 || f.events[0].NeededNodes != 10 || len(f.nodes) != 50 {
			t.Errorf("%d datanodes after %d decisions", len(f.nodes), len(f.events))
		}
	})
}

// The small zone is asked for 120 % at a mean of 72 %.
func TestFleetGrowsInItsFullZone(t *testing.T) {
	suite.Simulation(t)
	withBusyFleet(t, func(t *testing.T, f *busyFleet) {
		f.start(4, "a")
		f.start(4, "b")
		f.start(2, "c")
		for i := range metasrv.NodeID(4) {
			f.CreateTable(fmt.Sprint("t", i), 8, 1+i, 5+i, 9+i%2)
		}
		f.perReplica = func(metasrv.TableID) float64 { return 0.075 }
		if f.serve(2 * time.Hour); len(f.events) != 1 || f.events[0].NeededPools[0].Zone != "c" || len(f.nodes) != 12 {
			t.Errorf("%d datanodes after %d decisions", len(f.nodes), len(f.events))
		}
	})
}

// Six datanodes have 8 replicas of 52 %, so that each placement overloads two datanodes.
func TestFleetEndsAnOverloadOfBusyReplicas(t *testing.T) {
	suite.Simulation(t)
	for _, splits := range []metasrvpb.PolicyMode{modeOff, modeAuto} {
		withBusyFleet(t, func(t *testing.T, f *busyFleet) {
			f.SequentialNumbers = true
			f.Schema = &metasrvpb.TableSchema{PrimaryKey: []string{"host"}, Columns: []*metasrvpb.Column{{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_INT64}}}
			f.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Policy{
				Policy: &metasrvpb.PolicySetting{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT, Mode: splits},
			}})
			f.start(6, "")
			for i := range metasrv.NodeID(4) {
				f.CreateTable(fmt.Sprint("t", i), 1, 1+2*i%6, 2+2*i%6)
			}
			f.perReplica = func(table metasrv.TableID) float64 {
				route, _ := router.Route(f.View(), table)
				return 0.52 / float64(len(route.Regions))
			}
			if f.serve(5 * time.Hour); f.overloaded > 3*time.Hour || len(f.nodes) > 8 {
				t.Errorf("splits %s: overloaded for %s, with %d datanodes", splits, f.overloaded, len(f.nodes))
			}
		})
	}
}
