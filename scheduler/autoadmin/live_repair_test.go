package autoadmin

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// copiesTake makes each new replica need some time until it is in sync.
func (s *site) copiesTake(d time.Duration) {
	began := map[uint64]time.Time{}
	s.placements(func(p heartbeat.Placement) { began[uint64(p.Report.Replica)] = time.Time{} })
	s.change = func(_ metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
		for _, r := range req.RegionStats {
			if at, known := began[r.ReplicaId]; !known {
				r.ApproximateSize = 0
			} else if time.Since(at) < d {
				r.ApproximateSize = uint64(10e9 * time.Since(at).Seconds() / d.Seconds())
			}
		}
		req.InSyncChanges = slices.DeleteFunc(req.InSyncChanges, func(c *metasrvpb.InSyncChange) bool {
			return slices.ContainsFunc(c.InSyncReplicaIds, func(id uint64) bool {
				if _, known := began[id]; !known {
					began[id] = time.Now()
				}
				return time.Since(began[id]) < d
			})
		})
	}
}

func (s *site) copying() (n int) {
	for r := range procedure.Running(s.View()) {
		if procedure.IsCopyingReplica(r) {
			n++
		}
	}
	return n
}

// A datanode is dead for good, and the metasrv leader changes every 6 minutes. Its replicas
// are rebuilt.
func TestRepairSurvivesLeaderChanges(t *testing.T) {
	liveWithRecovery(t, 3, func(t *testing.T, s *site) {
		s.CreateTable("t", 4, 1, 2)
		s.pass(time.Minute)
		s.stop(2)
		for range 2 {
			s.pass(6 * time.Minute)
			s.lead()
		}
		if got := s.replicas(); got[2] > 0 {
			t.Errorf("12 minutes after node 2 has died, the nodes have %v replicas", got)
		}
	})
}

// One of 40 datanodes dies. The operator allows 100 copies at once. Far more than 8 run.
func TestRepairUsesTheWholeCluster(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	liveWithRecovery(t, 40, func(t *testing.T, s *site) {
		for i := range metasrv.NodeID(39) {
			s.CreateTable(fmt.Sprint("t", i), 4, 2+i, 1)
		}
		s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Limits{Limits: &metasrvpb.SchedulerLimits{
			Copies: proto.Uint32(100), CopiesPerNode: proto.Uint32(4),
		}}})
		s.copiesTake(200 * time.Second)
		s.stop(1)
		if s.pass(repairAfter + time.Minute); s.copying() < 30 {
			t.Errorf("156 regions have one copy left, on 39 datanodes, and %d are being repaired", s.copying())
		}
	})
}

// Nodes 1 and 2 die. 160 regions have two copies left, and 8 regions of a younger table only one.
// A copy takes 20 s. The 8 come first.
func TestRepairBeginsWithLastCopies(t *testing.T) {
	liveWithRecovery(t, 10, func(t *testing.T, s *site) {
		for i := range metasrv.NodeID(80) {
			s.CreateTable(fmt.Sprint("t", i), 2, 3+i%8, 3+(i+1)%8, 1+i%2)
		}
		for i := range metasrv.NodeID(8) {
			s.CreateTable(fmt.Sprint("last", i), 1, 3+i, 1, 2)
		}
		s.copiesTake(20 * time.Second)
		s.stop(1, 2)
		s.pass(repairAfter)
		for began := time.Now(); time.Since(began) < time.Hour; s.pass(5 * time.Second) {
			copies, with := map[metasrv.RegionID]int{}, map[int]int{}
			s.placements(func(p heartbeat.Placement) {
				if p.Node > 2 && !p.OutOfSync {
					copies[p.Report.Region]++
				}
			})
			for _, n := range copies {
				with[n]++
			}
			if with[1] == 0 {
				if with[3] > 24 {
					t.Errorf("the last single copy got its second after %s, when %d regions had got their third", time.Since(began), with[3])
				}
				return
			}
		}
		t.Error("single copies remain")
	})
}

// One of three zones is away for half an hour. Each region still has two copies, in two zones, and
// the datanodes there are at 70 % of their writes and 68 % of their disks. Third copies in the
// same zones don't overload them, or fill their disks.
func TestRepairDoesNotOverloadTheSurvivors(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	liveWithRecovery(t, 6, func(t *testing.T, s *site) {
		s.writes = each(35)
		s.change = func(id metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
			req.Node.Labels, req.Node.Capacity.DiskBytes = map[string]string{"zone": fmt.Sprint((id - 1) / 2)}, 296e9
			req.NodeStat.DiskUsedBytes = 10e9 * uint64(len(req.RegionStats))
		}
		s.CreateTable("a", 20, 1, 3, 5)
		s.CreateTable("b", 20, 4, 2, 6)
		s.pass(25 * time.Minute)
		s.stop(5, 6)
		s.pass(30 * time.Minute)
		for id := metasrv.NodeID(1); id <= 4; id++ {
			if n := float64(s.replicas()[id]); n*3.5 > 95 || n/0.296 > 90 {
				t.Errorf("node %d is asked for %.0f %% of its writes, and its disk is %.0f %% full", id, n*3.5, n/0.296)
			}
		}
		if p := s.loop.moves.RepairProgress(); s.replicas()[1] == 20 || !strings.Contains(p.GetObstacle(), "would use more than 85 % of their disk") {
			t.Errorf("the nodes have %v replicas, and the repair is %v", s.replicas(), p)
		}
	})
}

// Copies take long, and their targets report no bytes or writes until they end.
func TestRepairCountsPlannedCopies(t *testing.T) {
	for name, test := range map[string]struct {
		disk   uint64
		writes float64
		nodes  []metasrv.NodeID
		want   int
	}{
		"disk":                  {100e9, 0, []metasrv.NodeID{1, 2, 3}, 8},
		"writes":                {1e12, 200, []metasrv.NodeID{1, 2, 3}, 4},
		"disk, for last copies": {100e9, 200, []metasrv.NodeID{1, 2}, 9},
	} {
		liveWithRecovery(t, len(test.nodes)+1, func(t *testing.T, s *site) {
			s.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, &storagepb.ConfigureCluster{
				Change: &storagepb.ConfigureCluster_RepairAfterMs{RepairAfterMs: 10_000},
			})
			s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Limits{Limits: &metasrvpb.SchedulerLimits{CopiesPerNode: proto.Uint32(20)}}})
			s.writes, s.stalled = each(test.writes), true
			s.change = func(id metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
				if req.Node.Capacity.DiskBytes = test.disk; int(id) > len(test.nodes) {
					req.NodeStat.Wcus = 0
					for _, r := range req.RegionStats {
						r.ApproximateSize, r.Wcus = 0, 0
					}
				}
			}
			s.CreateTable("t", 12, test.nodes...)
			s.stop(2)
			if s.pass(15 * time.Second); s.copying() != test.want {
				t.Errorf("%s: %d copies run, want %d: %v", name, s.copying(), test.want, s.loop.moves.RepairProgress())
			}
		})
	}
}

// One of 30 datanodes dies with 300 regions. Each copy takes 30 s, and a node has two at a time.
func TestRepairEndsAsEarlyAsTheLimitsAllow(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	liveWithRecovery(t, 30, func(t *testing.T, s *site) {
		for i := range metasrv.NodeID(29) {
			s.CreateTable(fmt.Sprint("t", i), []int{4, 10, 18}[i%3], 2+i, 1)
		}
		s.copiesTake(30 * time.Second)
		s.stop(1)
		ideal := time.Duration(s.replicas()[1]) * 30 * time.Second / 29
		s.pass(repairAfter)
		began := time.Now()
		s.pass(2 * time.Minute)
		estimate := 2*time.Minute + time.Duration(s.loop.moves.RepairProgress().GetDurationMs())*time.Millisecond
		for s.replicas()[1] > 0 && time.Since(began) < 2*ideal {
			s.pass(time.Second)
		}
		took := time.Since(began)
		t.Logf("the repair took %s; the limits allow %s, and the estimate after 2 minutes was %s", took, ideal, estimate)
		if took > ideal*3/2 || (estimate-took).Abs() > took/3 {
			t.Error("the repair is too slow, or the estimate is wrong")
		}
	})
}

// The second replicas are added later, one at a time.
func TestAddedReplicasSpreadOverPartners(t *testing.T) {
	live(t, 6, func(t *testing.T, s *site) {
		s.CreateSpreadTable("t", slices.Repeat([]metasrv.NodeID{1, 2, 3, 4, 5, 6}, 10)...)
		s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Limits{Limits: &metasrvpb.SchedulerLimits{Copies: proto.Uint32(1)}}})
		s.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, &storagepb.CreateProcedure{
			Spec: &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_SET_REPLICAS, TableId: uint64(metasrv.FirstTableID), Replicas: 2},
		})
		s.pass(3 * time.Minute)
		nodes, shared := map[metasrv.RegionID]int{}, map[int]int{} // sets of nodes are bit masks
		s.placements(func(p heartbeat.Placement) { nodes[p.Report.Region] |= 1 << p.Node })
		for _, pair := range nodes {
			shared[pair]++
		}
		if len(shared) != 15 || slices.Max(slices.Collect(maps.Values(shared))) > 7 {
			t.Errorf("the pairs share %v regions", shared)
		}
	})
}
