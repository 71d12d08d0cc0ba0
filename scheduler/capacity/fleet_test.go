//go:build !race

// Under the race detector, the simulated weeks would take minutes.

package capacity

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/autoadmin"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/moves"
)

const (
	day = 24 * time.Hour
	// nodeLimit is what a datanode can write, in WCU/s. quiet and busiest are the highest loads of
	// the whole cluster on a usual day and on a busy one. Three datanodes are used to 40 % by
	// quiet. Four are used to 85 % by busiest, and five to 68 %.
	nodeLimit, quiet, busiest = 1000, 1200, 3400
	// The load rises from busyFrom on for risesFor, and falls after busyUntil in the same time.
	busyFrom, busyUntil, risesFor = 36 * time.Hour, 72 * time.Hour, 12 * time.Hour
	// regions is the number of regions, and copies the number of replicas of each.
	regions, copies = 12, 2
	// balancedWithin is how long it takes at most until a new datanode has its part of the load.
	balancedWithin = 12 * time.Hour
)

// fleet is a cluster whose platform follows the advice of metasrv.
//
// A whole member can't be used, because some of its loops look at the cluster 10 times in a second
// or more. In three weeks, that takes many minutes. So the fleet has one term of a metasrv leader,
// with the real state machine, heartbeats, history of loads and advice. The loops that balance the
// load and execute procedures are the real ones too, but run only while they have something to do.
type fleet struct {
	*clustertest.Cluster
	t     *testing.T
	began time.Time
	term  *control.Term
	moves *moves.Loop
	nodes []*fleetNode
	// executing executes procedures, and balancing moves regions to new datanodes.
	executing, balancing onDemandLoop
	// busy reports whether a procedure was running at the last heartbeats.
	busy bool
	// advised has the events that the platform has got and not followed yet.
	advised chan receivedEvent
	// sizes has the numbers of datanodes that the cluster had, one after the other.
	sizes []int
	// changed is the time of the last change of the datanodes. highest is the highest utilisation
	// of a datanode since then.
	changed time.Time
	highest float64
}

// onDemandLoop is a loop that runs only while it has work. end is nil while it doesn't run.
type onDemandLoop struct {
	run func(context.Context)
	end func()
}

// fleetNode is a datanode of the fleet. lastBeat is the time of its last heartbeat.
type fleetNode struct {
	*clustertest.Datanode
	id       metasrv.NodeID
	lastBeat time.Time
}

// load returns the load of the whole cluster. At night, it is half of the load at noon.
func (f *fleet) load(now time.Time) float64 {
	since := now.Sub(f.began)
	part := min(1, max(0, min(float64(since-busyFrom), float64(busyUntil+risesFor-since))/float64(risesFor)))
	return (quiet + part*(busiest-quiet)) * (0.75 - 0.25*math.Cos(2*math.Pi*since.Hours()/24))
}

// logf logs what happens, with the simulated time and the load.
func (f *fleet) logf(format string, args ...any) {
	f.t.Helper()
	now := time.Now()
	f.t.Logf("day %2d, %s, %4.0f WCU/s: %s", 1+now.Sub(f.began)/day, now.UTC().Format("15:04"), f.load(now), fmt.Sprintf(format, args...))
}

func newEmptyFleet(t *testing.T) *fleet {
	t.Helper()
	f := &fleet{Cluster: clustertest.New(t), t: t, began: time.Now(), advised: make(chan receivedEvent, 1)}
	f.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{
		Change: &storagepb.ConfigureScheduler_Policy{Policy: &metasrvpb.PolicySetting{Policy: capacityPolicy, Mode: metasrvpb.PolicyMode_POLICY_MODE_AUTO}},
	})
	f.term = termtest.Begin(t, f, 1, func(cfg *control.Config) {
		beats := &cfg.Flags.Beats
		beats.SuspectAfter, beats.DownAfter, beats.Grace, beats.SuspectPhi = 5*time.Minute, 10*time.Minute, 10*time.Minute, 0
	})
	return f
}

func newFleet(t *testing.T) *fleet {
	t.Helper()
	f := newEmptyFleet(t)
	for id := metasrv.NodeID(1); id <= defaultMinDatanodes; id++ {
		f.join(id)
	}
	for i := range metasrv.NodeID(defaultMinDatanodes) {
		f.CreateTable(fmt.Sprintf("t%d", i), regions/defaultMinDatanodes, 1+i, 1+(i+1)%defaultMinDatanodes)
	}
	return f
}

// join connects a new datanode.
func (f *fleet) join(id metasrv.NodeID) {
	m := &fleetNode{id: id, lastBeat: time.Now(), Datanode: f.Connect(id, f.term.Tracker, f.term.Dispatcher)}
	m.OnReport = func(r *metasrvpb.HeartbeatRequest) { f.report(m, r) }
	f.nodes = append(f.nodes, m)
	f.resized()
}

// leave ends a datanode.
func (f *fleet) leave(id metasrv.NodeID) {
	i := slices.IndexFunc(f.nodes, func(m *fleetNode) bool { return m.id == id })
	f.nodes[i].Disconnect()
	f.nodes = slices.Delete(f.nodes, i, i+1)
	f.resized()
}

func (f *fleet) resized() {
	f.sizes, f.changed, f.highest = append(f.sizes, len(f.nodes)), time.Now(), 0
}

// report adds the load since the last heartbeat to a report. Each replica has the same part of it.
// New replicas have all rows at once.
func (f *fleet) report(m *fleetNode, r *metasrvpb.HeartbeatRequest) {
	now := time.Now()
	each := f.load(now) / regions / copies
	r.NodeStat = &metasrvpb.NodeStat{CpuUsage: 0.01 + each*float64(len(r.RegionStats))/nodeLimit}
	for _, s := range r.RegionStats {
		s.ApproximateSize, s.Wcus = 1<<30, uint64(math.Round(each*now.Sub(m.lastBeat).Seconds()))
		r.NodeStat.Wcus += s.Wcus
	}
	m.lastBeat, f.highest = now, max(f.highest, r.NodeStat.CpuUsage)
	f.AddInSyncChanges(r)
}

// begin runs loops. The returned function ends them, and waits for them.
func (f *fleet) begin(loops ...func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	for _, loop := range loops {
		running.Go(func() { loop(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// setRunning starts or stops a loop.
func (f *fleet) setRunning(p *onDemandLoop, runs bool) {
	switch {
	case runs && p.end == nil:
		p.end = f.begin(p.run)
	case !runs && p.end != nil:
		p.end()
		p.end = nil
	}
}

// beat lets time pass until the next heartbeats. A datanode sends one in the middle of each minute,
// and one in each second while a procedure runs.
func (f *fleet) beat() {
	now := time.Now()
	pause := now.Add(30 * time.Second).Truncate(time.Minute).Add(30 * time.Second).Sub(now)
	busy := procedure.AnyRunning(f.View())
	f.setRunning(&f.executing, busy || f.busy) // it has to clean up after the last procedure
	f.setRunning(&f.balancing, busy || now.Sub(f.changed) < balancedWithin)
	if f.busy = busy; busy {
		pause = time.Second
	}
	time.Sleep(pause)
	f.Advance(pause)
	for _, m := range f.nodes {
		m.SendHeartbeat()
	}
}

// With load, a cluster grows from three datanodes to five. It shrinks again when the load is gone.
// With -v, the test tells what happened when, and why.
func TestFleetFollowsTheLoad(t *testing.T) {
	suite.Simulation(t)
	synctest.Test(t, func(t *testing.T) {
		defer debug.SetGCPercent(debug.SetGCPercent(400)) // much garbage, and a small live heap
		f := newFleet(t)
		intervals := history.New(f.term, history.NewStore())
		f.moves = moves.New(f.term)
		f.executing.run = f.moves.Run
		f.balancing.run = autoadmin.New(f.term, f.moves, intervals, autoadmin.NewMetrics()).Run
		advising := New(f.term, intervals.Node, f.servePlatform())
		end := f.begin(intervals.Run, advising.Run, func(ctx context.Context) {
			if err := f.term.Dispatcher.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		f.logf("there are %d datanodes", len(f.nodes))
		for time.Since(f.began) < 18*day {
			f.beat()
			select {
			case o := <-f.advised:
				f.follow(o)
			default:
			}
		}
		f.logf("there are %d datanodes", len(f.nodes))
		end()
		f.setRunning(&f.executing, false)
		f.setRunning(&f.balancing, false)
		if want := []int{1, 2, 3, 4, 5, 4, 3}; !slices.Equal(f.sizes, want) {
			t.Errorf("the numbers of datanodes were %v, want %v", f.sizes, want)
		}
		for d, err := range decision.Latest(f.View(), decision.Filter{Policy: capacityPolicy}, 0) {
			if err != nil {
				t.Fatal(err)
			}
			if d.State != stateDone || d.Reason == "" {
				t.Errorf("decision: %v", d)
			}
		}
	})
}
