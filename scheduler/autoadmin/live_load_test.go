package autoadmin

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// Equal datanodes with a constant load come to rest, also if their processors are busier than
// their reported capacity explains.
func TestLiveSteadyLoadComesToRest(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	for name, cpu := range map[string]func(metasrv.NodeID, float64) float64{
		"exact capacity":        func(_ metasrv.NodeID, served float64) float64 { return served },
		"half of the capacity":  func(_ metasrv.NodeID, served float64) float64 { return 2 * served },
		"10 % CPU without load": func(_ metasrv.NodeID, served float64) float64 { return 0.1 + served },
	} {
		t.Run(name, func(t *testing.T) {
			live(t, 4, func(t *testing.T, s *site) {
				s.cpu, s.writes = cpu, each(8)
				s.spread("t", 13, 12, 12, 12)
				s.pass(2 * time.Hour)
				if n := len(s.moved()); n > 0 {
					s.tell(8)
					t.Errorf("%d moves in 2 hours; the nodes have %v replicas; balance is %s", n, s.replicas(), s.mode(balancePolicy))
				}
			})
		})
	}
}

// A cluster that is used to 0.001 % copies nothing.
func TestLiveNearlyIdleClusterStays(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	live(t, 4, func(t *testing.T, s *site) {
		chance := rand.New(rand.NewPCG(1, 1))
		s.writes = func(metasrv.RegionID) float64 { // one write in 10 minutes, on average
			if chance.IntN(600) == 0 {
				return 1
			}
			return 0
		}
		s.cpu = func(metasrv.NodeID, float64) float64 { return 0.01 }
		s.spread("t", 12, 12, 12, 12)
		s.pass(2 * time.Hour)
		if n := len(s.moved()); n > 0 {
			s.tell(3)
			t.Errorf("%d moves of 10 GB in 2 hours", n)
		}
	})
}

// Two regions that each need 85 % of a datanode don't stay on the same one while others are empty.
func TestLiveTwoHeavyRegionsPart(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	t.Run("reported capacity", func(t *testing.T) {
		live(t, 4, func(t *testing.T, s *site) {
			s.writes, s.cpu = each(850), func(_ metasrv.NodeID, served float64) float64 { return served / 1.7 }
			s.spread("t", 2)
			s.pass(30 * time.Minute)
			if got := s.replicas(); got[1] == 2 {
				s.tell(3)
				t.Errorf("the nodes have %v replicas", got)
			}
		})
	})
	t.Run("neither capacity nor CPU", func(t *testing.T) {
		live(t, 10, func(t *testing.T, s *site) {
			s.writes, s.cpu = each(5), func(metasrv.NodeID, float64) float64 { return 0 }
			s.change = func(_ metasrv.NodeID, req *metasrvpb.HeartbeatRequest) { req.Node.Capacity = nil }
			s.spread("t", 3)
			s.pass(30 * time.Minute)
			if got := s.replicas(); got[1] == 3 {
				s.tell(3)
				t.Errorf("the nodes have %v replicas", got)
			}
		})
	})
}

// "How do I stop it? metactl scheduler set balance off"
func TestLiveBalanceOffStopsMoves(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	live(t, 2, func(t *testing.T, s *site) {
		s.set(balancePolicy, metasrvpb.PolicyMode_POLICY_MODE_OFF)
		s.writes = each(110)
		s.spread("t", 8)
		s.pass(time.Hour)
		if n := len(s.moved()); n > 0 {
			s.tell(3)
			t.Errorf("%d replicas have moved", n)
		}
	})
}

// After failovers, as in a rolling restart, the region leaders of a table that is only written are
// spread again.
func TestLiveLeadersOfWrittenRegionsSpread(t *testing.T) {
	live(t, 3, func(t *testing.T, s *site) {
		s.writes = each(40)
		s.cpu = func(id metasrv.NodeID, served float64) float64 {
			if id == 1 { // it leads, and replicates to the others
				return 2 * served
			}
			return served
		}
		s.CreateTable("t", 12, 1, 2, 3)
		s.pass(20 * time.Second)
		counts, err := s.loop.Placed.At(t.Context(), s.View())
		if err != nil {
			t.Fatal(err)
		}
		if counts[1].Leaders != 4 || counts[2].Leaders != 4 {
			s.tell(12)
			t.Errorf("the nodes have %+v. Why: %q", counts, s.loop.WhyNotMoved(clustertest.RegionID(metasrv.FirstTableID, 0)))
		}
	})
}

// A datanode that goes from 48 % to 99 % gets relief "within minutes".
func TestLiveReliefWithinMinutes(t *testing.T) {
	live(t, 4, func(t *testing.T, s *site) {
		s.writes = each(80)
		s.spread("t", 6, 6, 6, 6)
		s.pass(38 * time.Minute)
		s.writes = func(id metasrv.RegionID) float64 {
			if clustertest.RegionIndex(id) < 6 {
				return 165
			}
			return 80
		}
		minutes := 0
		for ; minutes < 60 && s.replicas()[1] == 6; minutes++ {
			s.pass(time.Minute)
		}
		if minutes > 5 {
			s.tell(1)
			t.Errorf("the first replica has moved after %d minutes", minutes)
		}
	})
}

// A new datanode gets its part, also if all datanodes use 22 % of their processors for other work.
func TestLiveNewDatanodeIsFilled(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	live(t, 3, func(t *testing.T, s *site) {
		s.writes, s.cpu = each(30), func(_ metasrv.NodeID, served float64) float64 { return 0.22 + served }
		s.spread("t", 16, 16, 16)
		s.pass(25 * time.Minute)
		s.join()
		s.pass(80 * time.Minute)
		if got := s.replicas(); got[4] < 11 {
			s.tell(4)
			t.Errorf("the nodes have %v replicas; balance is %s", got, s.mode(balancePolicy))
		}
	})
}

// Data without any load reaches a new datanode, one replica in each plan. Then nothing moves.
func TestLiveColdDataReachesANewDatanode(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	for name, cpu := range map[string]float64{"1 % CPU": 0.01, "no CPU usage": 0} {
		t.Run(name, func(t *testing.T) {
			live(t, 2, func(t *testing.T, s *site) {
				s.change, s.cpu = labelled, func(metasrv.NodeID, float64) float64 { return cpu }
				s.spread("t", 6, 6)
				s.pass(15 * time.Minute)
				s.join()
				if s.pass(20 * time.Minute); len(s.moved()) == 0 || len(s.moved()) > 2 {
					t.Errorf("%d replicas have moved in 20 minutes, want 1 or 2. Status: %v", len(s.moved()), s.loop.Policies())
				}
				s.pass(time.Hour)
				if got := s.replicas(); got[1] != 4 || got[2] != 4 || len(s.moved()) != 4 {
					s.tell(8)
					t.Errorf("after %d moves, the nodes have %v replicas", len(s.moved()), got)
				}
			})
		})
	}
}

// A datanode that needs three times the CPU time for the same load gives up its leaders, also if
// it is so large that the load is even. It keeps them if other work uses its processors.
func TestLiveSlowDatanodeGivesUpItsLeaders(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	for name, test := range map[string]struct {
		// Node 3 has size times the capacity. It uses base + slope × load ÷ capacity of its CPU.
		size        uint64
		base, slope float64
		within      time.Duration
		want        []int
	}{
		"slow": {1, 0, 3, 15 * time.Minute, []int{6, 6, 0}},
		// It gets leaders for its size before its speed is known, and they rest for an hour.
		"large and slow": {3, 0, 3, 75 * time.Minute, []int{6, 6, 0}},
		"other work":     {1, 0.1, 1, 15 * time.Minute, []int{4, 4, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			live(t, 3, func(_ *testing.T, s *site) {
				s.writes = each(20 * float64(test.size))
				s.cpu = func(id metasrv.NodeID, served float64) float64 {
					if id == 3 {
						return test.base + test.slope*served/float64(test.size)
					}
					return served
				}
				s.change = func(id metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
					if id == 3 {
						req.Node.Capacity.RcusPerSecond *= test.size
						req.Node.Capacity.WcusPerSecond *= test.size
					}
				}
				s.replicated()
				s.pass(test.within)
				s.wantLeaders("after "+test.within.String(), test.want...)
				before := len(s.decisions())
				if s.pass(70 * time.Minute); len(s.decisions()) > before { // leaders rest for an hour
					s.tell(20)
					t.Errorf("%d more decisions were made", len(s.decisions())-before)
				}
			})
		})
	}
}
