package autoadmin

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/digest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// catchUp is how long the replicas of a restarted datanode take to be in sync.
const catchUp = 2 * time.Second

// liveWithRecovery is like live, with failover and repairs.
func liveWithRecovery(t *testing.T, nodes int, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, nodes, true)
		defer func() { s.end() }()
		test(t, s)
	})
}

// stop ends the processes of datanodes.
func (s *site) stop(ids ...metasrv.NodeID) {
	for _, id := range ids {
		s.joined[id].Disconnect()
		s.nodes = slices.DeleteFunc(s.nodes, func(n *clustertest.Datanode) bool { return n == s.joined[id] })
	}
	s.behind = append(s.behind, ids...)
}

// start starts stopped datanodes, and lets their replicas catch up.
func (s *site) start(ids ...metasrv.NodeID) {
	for _, id := range ids {
		s.joined[id].Restart(s.loop.Tracker, s.loop.Dispatcher)
		s.nodes = append(s.nodes, s.joined[id])
	}
	s.pass(catchUp)
	s.behind = slices.DeleteFunc(s.behind, func(id metasrv.NodeID) bool { return slices.Contains(ids, id) })
}

// fail stops a datanode, and waits until it has lost its leaders.
func (s *site) fail(id metasrv.NodeID) {
	s.t.Helper()
	s.stop(id)
	if s.pass(15 * time.Second); s.leaders()[id-1] > 0 {
		s.t.Fatalf("node %d is down, and the nodes lead %v regions", id, s.leaders())
	}
}

func (s *site) placements(f func(heartbeat.Placement)) {
	if err := router.Placements(s.View(), f); err != nil {
		s.t.Fatal(err)
	}
}

// leaders returns how many regions each datanode leads, in the order of the ids.
func (s *site) leaders() []int {
	count := make([]int, len(s.joined))
	s.placements(func(p heartbeat.Placement) {
		if p.Report.Leads() {
			count[p.Node-1]++
		}
	})
	return count
}

func (s *site) wantLeaders(when string, want ...int) {
	s.t.Helper()
	if got := s.leaders(); !slices.Equal(got, want) {
		s.tell(40)
		s.t.Fatalf("%s, the nodes lead %v regions, want %v. Status: %v", when, got, want, s.loop.Policies())
	}
}

// replicated creates 12 regions on three datanodes. Each datanode leads four.
func (s *site) replicated() {
	s.CreateTable("a", 4, 1, 2, 3)
	s.CreateTable("b", 4, 2, 3, 1)
	s.CreateTable("c", 4, 3, 1, 2)
}

// reading lets each region leader serve reads.
func reading(_ metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
	for _, r := range req.RegionStats {
		if r.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
			r.Rcus = 30
			req.NodeStat.Rcus += r.Rcus
		}
	}
	req.NodeStat.CpuUsage += float64(req.NodeStat.Rcus) / 1000
}

// Within 20 s after a rolling restart of the datanodes, the region leaders are even again.
func TestLiveLeadersAreEvenAfterARollingRestart(t *testing.T) {
	suite.Simulation(t)
	for name, test := range map[string]struct {
		// age is the age of the cluster, and pause the time before each restart.
		age, pause time.Duration
		// The metasrv leader changes while each datanode is down, or after its restart.
		electsDuring, electsAfter bool
	}{
		"no history":                     {age: time.Minute, pause: 2 * time.Second},
		"no history, and pauses":         {age: time.Minute, pause: 30 * time.Second},
		"a history":                      {age: 11 * time.Minute, pause: 30 * time.Second},
		"no history, and elections":      {age: time.Minute, pause: 30 * time.Second, electsAfter: true},
		"an election after each restart": {age: 11 * time.Minute, pause: 30 * time.Second, electsAfter: true},
		"an election in each restart":    {age: 11 * time.Minute, pause: 30 * time.Second, electsDuring: true},
	} {
		t.Run(name, func(t *testing.T) {
			if test.age > time.Minute {
				termtest.SkipUnderRace(t)
			}
			liveWithRecovery(t, 3, func(_ *testing.T, s *site) {
				s.writes, s.change = each(20), reading
				s.replicated()
				s.pass(test.age)
				for id := metasrv.NodeID(1); id <= 3; id++ {
					s.pass(test.pause)
					if s.fail(id); test.electsDuring {
						s.lead()
						s.pass(7 * time.Second)
					}
					if s.start(id); test.electsAfter {
						s.lead()
					}
				}
				s.pass(20*time.Second - catchUp)
				s.wantLeaders("20 s after the last restart", 4, 4, 4)
			})
		})
	}
}

// A restarted datanode gets its part of the leaders from the replicas that it has opened.
func TestLiveUnopenedReplicasDelayNoOthers(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	liveWithRecovery(t, 2, func(_ *testing.T, s *site) {
		s.writes = each(20)
		slow := s.CreateTable("slow", 4, 1, 2)
		s.CreateTable("quick", 4, 2, 1)
		s.pass(time.Minute)
		s.fail(2)
		s.change = func(id metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
			req.RegionStats = slices.DeleteFunc(req.RegionStats, func(r *metasrvpb.RegionStat) bool {
				return id == 2 && metasrv.RegionID(r.RegionId).Table() == slow
			})
			req.Digest = new(digest.Of(req.RegionStats))
		}
		s.start(2)
		s.pass(12*time.Second - catchUp)
		s.wantLeaders("12 s after the restart", 4, 4)
	})
}

// A datanode that restarts again and again gets leaders back twice, and then not until it stays.
func TestLiveFlappingDatanodeGetsNoLeaders(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	liveWithRecovery(t, 3, func(t *testing.T, s *site) {
		s.writes = each(20)
		s.replicated()
		s.pass(time.Minute)
		var led []int
		for range 6 {
			s.fail(3)
			s.start(3)
			s.pass(time.Minute)
			led = append(led, s.leaders()[2])
		}
		if want := []int{4, 4, 0, 0, 0, 0}; !slices.Equal(led, want) {
			t.Errorf("a minute after each restart, node 3 has led %v regions, want %v", led, want)
		}
		if got := s.loop.FlappingNodes(); !slices.Equal(got, []metasrv.NodeID{3}) {
			t.Errorf("the nodes %v are flapping", got)
		}
		s.pass(14 * time.Minute)
		s.wantLeaders("15 minutes after the sixth restart", 6, 6, 0)
		s.pass(2 * time.Minute)
		s.wantLeaders("17 minutes after the sixth restart", 4, 4, 4)
		if got := s.loop.FlappingNodes(); len(got) > 0 {
			t.Errorf("the nodes %v are still flapping", got)
		}
	})
}

// closeWindows allows changes only from 12:00 to 13:00. Simulated time begins at midnight.
func (s *site) closeWindows() {
	s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Windows{Windows: &metasrvpb.TimeWindows{
		Windows: []*metasrvpb.TimeWindow{{BeginMinute: 12 * 60, EndMinute: 13 * 60}},
	}}})
}

// After a zone has returned, the regions that were repaired in the other zone use both zones again,
// also outside the time windows.
func TestLiveRegionsSpreadOverAZoneThatReturned(t *testing.T) {
	liveWithRecovery(t, 4, func(t *testing.T, s *site) {
		zones := map[metasrv.NodeID]string{1: "a", 2: "a", 3: "b", 4: "b"}
		s.change = func(id metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
			req.Node.Labels = map[string]string{"zone": zones[id]}
		}
		want := func(when string, inA, inB int) {
			t.Helper()
			used := map[metasrv.RegionID]map[string]int{}
			s.placements(func(p heartbeat.Placement) {
				if used[p.Report.Region] == nil {
					used[p.Report.Region] = map[string]int{}
				}
				used[p.Report.Region][zones[p.Node]]++
			})
			for region, in := range used {
				if in["a"] != inA || in["b"] != inB {
					s.tell(12)
					t.Fatalf("%s, region %s has replicas in %v. Status: %v", when, region, in, s.loop.Policies())
				}
			}
		}
		s.closeWindows()
		s.writes = each(20)
		s.CreateTable("t", 4, 1, 3)
		s.CreateTable("u", 4, 4, 2)
		s.pass(time.Minute)
		s.stop(3, 4)
		s.pass(repairAfter + 2*time.Minute)
		want("after the repairs", 2, 0)
		s.start(3, 4)
		s.pass(2 * time.Minute)
		want("while the zone may fail again", 2, 0)
		s.pass(3 * time.Minute)
		want("5 minutes after the return", 1, 1)
		if s.pass(5 * time.Minute); len(s.moved()) != 8 {
			t.Errorf("%d replicas of 8 regions have moved", len(s.moved()))
		}
	})
}
