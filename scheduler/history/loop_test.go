package history

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/load"
)

// cluster has two datanodes with two replicas of each region. Each region serves the same load.
type cluster struct {
	*clustertest.Cluster
	nodes []*clustertest.Datanode
	loop  *Loop
	// load returns the load of a region at a time. Node 1 leads all regions, and serves the reads.
	load func(time.Time) load.Load
	// period is the time between two heartbeats.
	period time.Duration
	// catchUp is called between the beginning of a term and its loop, if it is set.
	catchUp func()
	// end ends the loop.
	end func()
}

func newCluster(t *testing.T, at func(time.Time) load.Load, change ...func(*control.Config)) *cluster {
	t.Helper()
	c := &cluster{Cluster: clustertest.New(t), load: at, period: 20 * time.Second}
	term := termtest.Begin(t, c, 1, change...)
	for id := metasrv.NodeID(1); id <= 2; id++ {
		node := c.Connect(id, term.Tracker, term.Dispatcher)
		node.OnReport = func(req *metasrvpb.HeartbeatRequest) { c.count(id, req) }
		c.nodes = append(c.nodes, node)
	}
	c.lead(t, term, NewStore())
	time.Sleep(7 * time.Second) // no heartbeat arrives at the end of a minute
	return c
}

// lead runs the loop of a term.
func (c *cluster) lead(t *testing.T, term *control.Term, store *Store) {
	t.Helper()
	c.loop = New(term, store)
	ctx, end := context.WithCancel(t.Context())
	c.end = end
	if c.catchUp != nil {
		c.catchUp()
	}
	go c.loop.Run(ctx) // the other loops of a term have much to do in simulated days
}

// succeed begins the term of the next metasrv leader.
func (c *cluster) succeed(t *testing.T, store *Store) {
	t.Helper()
	c.end()
	term := termtest.Begin(t, c, c.loop.term.Number+1)
	for _, n := range c.nodes {
		if err := n.ConnectTo(term.Tracker, term.Dispatcher); err != nil {
			t.Fatal(err)
		}
	}
	c.lead(t, term, store)
}

// count adds the load since the last heartbeat to a report.
func (c *cluster) count(id metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
	l := c.load(time.Now())
	req.NodeStat = &metasrvpb.NodeStat{}
	for _, s := range req.RegionStats {
		s.Wcus = uint64(float64(l.Write) * c.period.Seconds())
		if id == 1 {
			s.Rcus = uint64(float64(l.Read) * c.period.Seconds())
		}
		req.NodeStat.Rcus += s.Rcus
		req.NodeStat.Wcus += s.Wcus
	}
}

// pass lets time pass. The datanodes send heartbeats meanwhile.
func (c *cluster) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(c.period)
		for _, n := range c.nodes {
			n.SendHeartbeat()
		}
	}
	synctest.Wait()
}

func steady(time.Time) load.Load { return load.Load{Write: 10, Read: 40} }

// near reports whether two loads differ by at most a part of the second one.
func near(got, want load.Load, part float64) bool {
	off := func(a, b float32) bool { return math.Abs(float64(a-b)) > part*math.Abs(float64(b)) }
	return !off(got.Write, want.Write) && !off(got.Read, want.Read)
}

// Each replica counts the writes that it stores, but a region has served them once.
func TestLoadOfARegionIsCountedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		id := c.CreateTable("t", 3, 1, 2)
		region := clustertest.RegionID(id, 2)
		c.pass(5 * time.Minute)
		if r := c.loop.Region(region, time.Now()); r.Known {
			t.Errorf("after 5 minutes there is a report: %+v", r)
		}
		c.pass(20 * time.Minute)
		for _, test := range []struct {
			of   string
			got  Report
			want load.Load
		}{
			{"region", c.loop.Region(region, time.Now()), load.Load{Write: 10, Read: 40}},
			{"table", c.loop.Table(id, time.Now()), load.Load{Write: 30, Read: 120}},
			{"leader's node", c.loop.Node(1, time.Now()), load.Load{Write: 30, Read: 120}},
			{"follower's node", c.loop.Node(2, time.Now()), load.Load{Write: 30}},
		} {
			if !near(test.got.Present, test.want, 0.1) || len(test.got.Forecasts) != 24 || !near(test.got.Forecasts[5].Load, test.want, 0.1) {
				t.Errorf("%s: the load is %+v and expected to be %+v, want %+v", test.of, test.got.Present, test.got.Forecasts, test.want)
			}
			if test.got.Forecasts[0].Tested {
				t.Errorf("%s: a forecast was tested within half an hour", test.of)
			}
		}
	})
}

// With short windows, the current load is known and followed within seconds. The load history has
// the same times as otherwise.
func TestShortWindows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writes := float32(10)
		c := newCluster(t, func(time.Time) load.Load { return load.Load{Write: writes} }, func(cfg *control.Config) { cfg.Flags.LoadWindow = 10 * time.Second })
		c.period = 5 * time.Second
		id := c.CreateTable("t", 1, 1, 2)
		c.pass(time.Minute) // the first window has only a part of the load
		if r := c.loop.Table(id, time.Now()); !near(r.Present, load.Load{Write: 10}, 0.2) {
			t.Errorf("after a minute, the load is %+v", r.Present)
		}
		writes = 100
		c.pass(time.Minute)
		if r := c.loop.Table(id, time.Now()); !near(r.Present, load.Load{Write: 100}, 0.3) {
			t.Errorf("a minute after a change, the load is %+v", r.Present)
		}
		if r := c.loop.Node(1, time.Now()); !near(r.Present, load.Load{Write: 100}, 0.3) {
			t.Errorf("a minute after a change, the load of a datanode is %+v", r.Present)
		}
		c.pass(5 * time.Hour)
		r := c.loop.Region(clustertest.RegionID(id, 0), time.Now())
		if len(r.Samples) < 2 || len(r.Samples) > 3 || len(r.Minutes) < 59 {
			t.Errorf("after 5 hours, %d samples and %d minutes are known", len(r.Samples), len(r.Minutes))
		}
	})
}

// After some days, the forecast knows the time of the peak, and its own error.
func TestDailyPattern(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		daily := func(at time.Time) load.Load {
			x := float32(100 + 80*math.Sin(2*math.Pi*float64(at.Unix())/(24*hour)))
			return load.Load{Write: x, Read: 2 * x}
		}
		c := newCluster(t, daily)
		id := c.CreateTable("t", 2, 1, 2)
		c.period = 200 * time.Second // so that days pass quickly
		c.pass(6 * 24 * time.Hour)
		region, table, node := c.loop.Region(clustertest.RegionID(id, 1), time.Now()), c.loop.Table(id, time.Now()), c.loop.Node(1, time.Now())
		for name, r := range map[string]Report{"region": region, "table": table, "node": node} {
			for _, f := range r.Forecasts {
				if !f.Tested || !f.Pattern || f.Error > 0.25 {
					t.Errorf("%s, %s ahead: tested %t, pattern %t, error %.2f", name, f.Ahead, f.Tested, f.Pattern, f.Error)
				}
			}
		}
		if want := daily(time.Now().Add(6 * time.Hour)); !near(region.Forecasts[5].Load, want, 0.2) {
			t.Errorf("in 6 hours %+v are expected, want %+v", region.Forecasts[5].Load, want)
		}
		if len(region.Samples) != load.Samples {
			t.Fatalf("%d samples", len(region.Samples))
		}
		for i, s := range region.Samples {
			if want := daily(time.Unix(s.Start+load.Window/2, 0)); !near(s.Load, want, 0.1) {
				t.Errorf("at %d the load was %+v, want %+v", s.Start, s.Load, want)
			}
			if i > 0 && s.Start <= region.Samples[i-1].Start {
				t.Errorf("sample %d is out of order", i)
			}
		}
		if len(node.Minutes) != 18 || len(node.Hours) != 6*24 {
			t.Errorf("%d minutes and %d hours are kept", len(node.Minutes), len(node.Hours))
		}
	})
}

// The histories of dropped tables are deleted. A region whose nodes are silent keeps its load.
func TestForgetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		id := c.CreateTable("t", 1, 1, 2)
		c.pass(25 * time.Minute)
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if r := c.loop.Table(id, time.Now()); !near(r.Present, steady(time.Now()), 0.2) {
			t.Errorf("after an outage the load is %+v", r.Present)
		}
		if n := c.loop.Node(1, time.Now()); len(n.Minutes) > 0 || len(n.Hours) != 1 {
			t.Errorf("of a silent node, the last hour has %d minutes, and the last week has %d hours", len(n.Minutes), len(n.Hours))
		}
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: clustertest.TableName("t")})
		time.Sleep(11 * time.Minute)
		synctest.Wait()
		if r := c.loop.Table(id, time.Now()); r.Known {
			t.Errorf("a dropped table still has a report: %+v", r)
		}
	})
}

// The minutes of the last hour and the hours of the last week are kept, with means and peaks.
func TestIntervalsOfANode(t *testing.T) {
	n := &nodeHistory{}
	const minutes = 8 * 24 * 60
	for i := range int64(minutes) {
		x := float32(i % 60)
		n.addMinute(Interval{Start: i * minute, Mean: load.Load{Write: x}, Peak: load.Load{Write: 2 * x}})
	}
	if len(n.minutes) != 60 || n.minutes[0].Start != (minutes-60)*minute {
		t.Errorf("%d minutes are kept, from %d on", len(n.minutes), n.minutes[0].Start)
	}
	if len(n.hours) != 7*24 || n.hours[0].Start != 24*hour {
		t.Errorf("%d hours are kept, from %d on", len(n.hours), n.hours[0].Start)
	}
	for _, h := range n.hours {
		if !near(h.Mean, load.Load{Write: 29.5}, 0.001) || h.Peak.Write != 118 {
			t.Errorf("in the hour from %d the mean load was %+v and the peak %+v", h.Start, h.Mean, h.Peak)
		}
	}
}

// A restarted metasrv leader continues with the busiest regions that it has copied.
func TestCopiedRegionsStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		id := c.CreateTable("t", 1, 1, 2)
		c.pass(3 * time.Hour)
		former, restarted := c.loop.Store, NewStore()
		now := time.Now()
		// The next load.Window ends in a minute.
		c.pass(now.Truncate(10 * time.Minute).Add(19 * time.Minute).Sub(now))
		c.catchUp = func() { restarted.CatchUp(t.Context(), (&link{leader: former}).ask) }
		c.succeed(t, restarted)
		c.pass(12 * time.Minute)
		if r := c.loop.Region(clustertest.RegionID(id, 0), time.Now()); len(r.Hours) < 3 {
			t.Errorf("%d hours are known", len(r.Hours))
		}
	})
}

// Loads are also recorded after the clock of the metasrv leader was set back.
func TestLoadsAreRecordedAfterTheClockIsSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		id := c.CreateTable("t", 1, 1, 2)
		c.end()
		synctest.Wait()
		c.loop.lastMinute += 24 * hour / minute // as if the day before had been tomorrow
		c.loop.lastWindow += 24 * hour / load.Window
		go c.loop.Run(t.Context())
		c.pass(25 * time.Minute)
		if n, r := c.loop.Node(1, time.Now()), c.loop.Table(id, time.Now()); len(n.Minutes) < 20 || !r.Known {
			t.Errorf("%d minutes of a node are known, and of the table %+v", len(n.Minutes), r)
		}
	})
}

// A datanode that had many replicas may come back with none, or lose them otherwise. Then the load
// of its next replicas is expected of it, and not its earlier load.
func TestNodeThatLostItsReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		c.CreateTable("many", 20, 1, 2)
		c.pass(3 * time.Hour)
		if l, known := c.loop.NodePeakForecast(1); !known || !near(l, load.Load{Write: 200, Read: 800}, 0.1) {
			t.Fatalf("with 20 replicas, %+v is expected, known: %t", l, known)
		}
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: clustertest.TableName("many")})
		if err := router.Placements(c.View(), func(p heartbeat.Placement) { c.nodes[p.Node-1].OmittedReplicas[p.Report.Replica] = true }); err != nil {
			t.Fatal(err)
		}
		c.pass(25 * time.Minute)
		if l, known := c.loop.NodePeakForecast(1); known {
			t.Errorf("without replicas, %+v is expected", l)
		}
		c.CreateTable("one", 1, 1, 2)
		c.pass(25 * time.Minute)
		want, report := load.Load{Write: 10, Read: 40}, c.loop.Node(1, time.Now())
		if l, known := c.loop.NodePeakForecast(1); !known || !near(l, want, 0.1) {
			t.Errorf("with one replica, %+v is expected, known: %t", l, known)
		}
		if f := report.Forecasts; len(f) != 24 || !near(f[23].Load, want, 0.1) {
			t.Errorf("the report expects %+v", f)
		}
		if h := report.Hours; len(h) < 3 || !near(h[1].Mean, load.Load{Write: 200, Read: 800}, 0.1) {
			t.Errorf("the hours of the history are %+v", h)
		}
	})
}
