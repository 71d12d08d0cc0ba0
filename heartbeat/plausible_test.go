package heartbeat

import (
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

// reporter is a datanode with four replicas that reports once a second.
type reporter struct {
	t        *testing.T
	tracker  *Tracker
	state    *memory.Node
	stream   *nodes.Stream
	capacity *metasrvpb.Capacity
	now      time.Duration
}

var capacities = map[string]*metasrvpb.Capacity{
	"stated capacity": {RcusPerSecond: 1000, WcusPerSecond: 1000, CpuCores: 1, DiskBytes: 1e12},
	"no capacity":     nil,
}

func newReporter(t *testing.T, capacity *metasrvpb.Capacity) *reporter {
	r := &reporter{t: t, tracker: newTracker(t), state: memory.New(NewApplier()), capacity: capacity}
	if _, err := registerCommand(t, r.state, &storagepb.RegisterNode{Peer: peer(1), Info: info(1)}); err != nil {
		t.Fatal(err)
	}
	r.stream = mustConnect(t, r.tracker, 1, 1)
	return r
}

// send sends heartbeats in which each replica has served the given number of units of each kind.
func (r *reporter) send(beats int, each uint64, changes ...func(*metasrvpb.HeartbeatRequest)) NodeStatus {
	r.t.Helper()
	for range beats {
		req := &metasrvpb.HeartbeatRequest{
			FullReport: true, RegionStats: regionStats(4), Node: &metasrvpb.NodeInfo{Capacity: r.capacity},
			NodeStat: &metasrvpb.NodeStat{Rcus: 4 * each, Wcus: 4 * each, Ccus: 4 * each, CpuUsage: 0.4, DiskUsedBytes: 1e9},
		}
		for _, s := range req.RegionStats {
			s.Rcus, s.Wcus, s.Ccus = each, each, each
		}
		for _, change := range changes {
			change(req)
		}
		r.now += time.Second
		mustObserve(r.t, r.tracker, r.now, r.stream, req)
	}
	status, err := r.tracker.Node(r.state.View(), 1, start.Add(r.now))
	if err != nil || status.State != live || status.Replicas != 4 {
		r.t.Fatalf("%+v, %v", status, err)
	}
	return status
}

func (r *reporter) dropped() uint64 { return r.tracker.nodes.Counters.Implausible.Load() }

func TestOneWrongCounterIsDropped(t *testing.T) {
	counters := map[string]func(*metasrvpb.HeartbeatRequest, uint64){
		"RCUs of the node": func(r *metasrvpb.HeartbeatRequest, n uint64) { r.NodeStat.Rcus = n },
		"WCUs of the node": func(r *metasrvpb.HeartbeatRequest, n uint64) { r.NodeStat.Wcus = n },
		"CCUs of the node": func(r *metasrvpb.HeartbeatRequest, n uint64) { r.NodeStat.Ccus = n },
		"RCUs of a region": func(r *metasrvpb.HeartbeatRequest, n uint64) { r.RegionStats[0].Rcus = n },
		"WCUs of a region": func(r *metasrvpb.HeartbeatRequest, n uint64) { r.RegionStats[1].Wcus = n },
		"CCUs of a region": func(r *metasrvpb.HeartbeatRequest, n uint64) { r.RegionStats[3].Ccus = n },
		"WCUs of all": func(r *metasrvpb.HeartbeatRequest, n uint64) {
			r.NodeStat.Wcus = n
			for _, s := range r.RegionStats {
				s.Wcus = n
			}
		},
	}
	for kind, capacity := range capacities {
		for name, set := range counters {
			for _, wrong := range []uint64{math.MaxUint64 - 1000, 1 << 63, math.MaxInt64, 1 << 32, 1<<32 - 9, 1<<31 - 9, 100_000, 5000} {
				t.Run(fmt.Sprintf("%s/%s/%d", kind, name, wrong), func(t *testing.T) {
					r := newReporter(t, capacity)
					r.send(10, 100)
					status := r.send(1, 100, func(req *metasrvpb.HeartbeatRequest) { set(req, wrong) })
					if want := (Rates{RCUs: 400, WCUs: 400, CCUs: 400}); status.Rates != want || status.ReadLoad != 400 || status.Implausible != "" {
						t.Errorf("the status is %+v", status)
					}
					for _, report := range r.tracker.AppendRegions(nil, 1) {
						if report.RCUs != 100 || report.WCUs != 100 || report.CCUs != 100 {
							t.Errorf("a replica has the report %+v", report)
						}
					}
					r.send(10, 100)
					if got, want := r.tracker.TakeNodeUnits()[0], (NodeUnits{Node: 1, RCUs: 8000, WCUs: 8000, Peak: Rates{RCUs: 400, WCUs: 400}}); got != want {
						t.Errorf("the node has served %+v, want %+v", got, want)
					}
					for _, u := range r.tracker.TakeRegionUnits(nil, 1, start) {
						if u.Units != (Units{RCUs: 2000, WCUs: 2000}) {
							t.Errorf("a region has served %+v", u)
						}
					}
					if r.dropped() != 1 {
						t.Errorf("%d reports were counted", r.dropped())
					}
				})
			}
		}
	}
}

func TestGaugeWithInvalidValueIsDropped(t *testing.T) {
	for name, set := range map[string]func(*metasrvpb.NodeStat, float64){
		"CPU usage":    func(s *metasrvpb.NodeStat, v float64) { s.CpuUsage = v },
		"load average": func(s *metasrvpb.NodeStat, v float64) { s.Load = v },
		"read rate":    func(s *metasrvpb.NodeStat, v float64) { s.ReadIoRate = v },
		"write rate":   func(s *metasrvpb.NodeStat, v float64) { s.WriteIoRate = v },
	} {
		for _, wrong := range []float64{math.NaN(), math.Inf(1), math.Inf(-1), -1} {
			t.Run(fmt.Sprintf("%s/%g", name, wrong), func(t *testing.T) {
				r := newReporter(t, nil)
				before := r.send(3, 100, func(req *metasrvpb.HeartbeatRequest) { set(req.NodeStat, 0.5) }).Stat
				after := r.send(1, 100, func(req *metasrvpb.HeartbeatRequest) { set(req.NodeStat, wrong) }).Stat
				if !proto.Equal(before, after) || r.dropped() != 1 {
					t.Errorf("%v follows %v, and %d reports were counted", after, before, r.dropped())
				}
			})
		}
	}
}

func TestLastingLoadIsAccepted(t *testing.T) {
	for kind, capacity := range capacities {
		for _, each := range []uint64{250, 500, 2500, 25_000} {
			t.Run(fmt.Sprintf("%s/%d", kind, 4*each), func(t *testing.T) {
				r := newReporter(t, capacity)
				r.send(10, 0)
				if got := r.send(3, each).Rates; got.WCUs != float64(4*each) || got.RCUs != got.WCUs || got.CCUs != got.WCUs {
					t.Errorf("after three heartbeats, the rates are %+v", got)
				}
				if status := r.send(100, each); r.dropped() > 2 || status.Implausible != "" {
					t.Errorf("%d reports were dropped: %q", r.dropped(), status.Implausible)
				}
			})
		}
	}
}

// A client writes a batch once a minute.
func TestRegularBurstsAreAccepted(t *testing.T) {
	for kind, capacity := range capacities {
		t.Run(kind, func(t *testing.T) {
			r := newReporter(t, capacity)
			for minute := range 30 {
				r.send(59, 0)
				if got := r.send(1, 2000).Rates.WCUs; got != 8000 && minute >= 2 {
					t.Fatalf("the burst in minute %d counts as %g", minute, got)
				}
			}
		})
	}
}

// A new metasrv leader has no earlier report to compare with.
func TestFirstReportOfATerm(t *testing.T) {
	busy := newReporter(t, nil)
	if got := busy.send(2, 25_000).Rates.WCUs; got != 100_000 || busy.dropped() > 0 {
		t.Errorf("a busy node has %g WCU/s, and %d dropped reports", got, busy.dropped())
	}
	wrong := newReporter(t, nil)
	wrong.send(1, 100_000)
	wrong.send(1, 100)
	if got := wrong.send(1, 100_000).Rates.WCUs; got != 400 {
		t.Errorf("after a wrong first report, the next wrong one counts as %g WCU/s", got)
	}
}

func TestNodeThatKeepsSendingWrongReportsIsNamed(t *testing.T) {
	for kind, capacity := range capacities {
		for name, c := range map[string]struct {
			between int
			wcus    uint64
		}{"wrapped each time": {0, 1<<32 - 9}, "cumulative each minute": {59, 400_000}} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				r := newReporter(t, capacity)
				status := r.send(10, 100)
				for range 20 {
					r.send(c.between, 100)
					status = r.send(1, 100, func(req *metasrvpb.HeartbeatRequest) { req.NodeStat.Wcus = c.wcus })
					if status.Rates.WCUs != 400 {
						t.Fatalf("the node has %g WCU/s", status.Rates.WCUs)
					}
				}
				if !strings.Contains(status.Implausible, fmt.Sprint(c.wcus, " WCUs")) || r.dropped() != 20 {
					t.Errorf("%d reports were dropped, and the status says %q", r.dropped(), status.Implausible)
				}
				if status = r.send(601, 100); status.Implausible != "" {
					t.Errorf("ten minutes later the status says %q", status.Implausible)
				}
			})
		}
	}
}

func TestWrongGaugesAreDropped(t *testing.T) {
	for name, change := range map[string]func(*metasrvpb.HeartbeatRequest){
		"CPU in per cent":  func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.CpuUsage = 40 },
		"CPU in ns":        func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.CpuUsage = 1e9 },
		"ten disks":        func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.DiskUsedBytes = 1e13 },
		"negative memory":  func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.MemoryUsedBytes = math.MaxUint64 },
		"negative queries": func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.Queries = math.MaxUint32 },
		"negative size":    func(r *metasrvpb.HeartbeatRequest) { r.RegionStats[0].ApproximateSize = math.MaxUint64 - 5 },
		"negative rows":    func(r *metasrvpb.HeartbeatRequest) { r.RegionStats[0].ApproximateRows = 1 << 63 },
	} {
		t.Run(name, func(t *testing.T) {
			r := newReporter(t, capacities["stated capacity"])
			r.send(5, 100)
			stat, replica := r.send(1, 100, change).Stat, r.tracker.AppendRegions(nil, 1)[0]
			if stat.CpuUsage != 0.4 || stat.DiskUsedBytes != 1e9 || stat.MemoryUsedBytes != 0 || stat.Queries != 0 || stat.Wcus != 400 ||
				replica.Size != 1<<20 || replica.Rows != 0 || r.dropped() != 1 {
				t.Errorf("%v, %+v, %d dropped", stat, replica, r.dropped())
			}
		})
	}
	r := newReporter(t, nil)
	if got := r.send(1, 100, func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.CpuUsage = 1.05 }).Stat.CpuUsage; got != 1 || r.dropped() > 0 {
		t.Errorf("a CPU usage of 1.05 counts as %g", got)
	}
	if got := r.send(5, 100, func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.CpuUsage = 40 }).Stat.CpuUsage; got != 0 {
		t.Errorf("a CPU usage that stays wrong counts as %g, and not as unknown", got)
	}
}

func TestWrongReportGetsItsLeaseAndIsLoggedOnce(t *testing.T) {
	c := newCluster(t)
	s := c.session(t)
	var logs strings.Builder
	s.cfg.Logger = slog.New(slog.NewTextHandler(&logs, nil))
	for sequence := range uint64(5) {
		req := leaseBeat(sequence+1, regionStats(3)...)
		req.RegionStats[0].Wcus = math.MaxUint64
		if resp := mustBeat(t, s, req); resp.GetLeaseMs() == 0 || resp.GetFullReportWanted() || len(resp.GetUngranted()) > 0 {
			t.Fatalf("the response is %v", resp)
		}
	}
	if got := logs.String(); strings.Count(got, `implausible stats, which were dropped" node_id=1`) != 1 {
		t.Errorf("the log has:\n%s", got)
	}
}
