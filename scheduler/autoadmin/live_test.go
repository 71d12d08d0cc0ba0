package autoadmin

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// site is a world with any number of datanodes. Each can serve 1000 RCU/s and 1000 WCU/s.
type site struct {
	*world
	// writes returns what a region writes in this second.
	writes func(metasrv.RegionID) float64
	// cpu returns the CPU usage of a datanode that serves a part of its reported capacity.
	cpu func(node metasrv.NodeID, served float64) float64
	// change can change each heartbeat.
	change func(metasrv.NodeID, *metasrvpb.HeartbeatRequest)
	// stalled is true if copies don't end.
	stalled bool
	// joined has all datanodes, by id. world.nodes lacks the stopped ones.
	joined map[metasrv.NodeID]*clustertest.Datanode
	// behind has the datanodes whose replicas are not in sync.
	behind []metasrv.NodeID
}

func newSite(t *testing.T, nodes int, recovers bool) *site {
	s := &site{
		world:  &world{Cluster: clustertest.New(t), t: t, loadHistory: history.NewStore(), recovers: recovers},
		joined: map[metasrv.NodeID]*clustertest.Datanode{},
	}
	s.writes = func(metasrv.RegionID) float64 { return 0 }
	s.cpu = func(_ metasrv.NodeID, served float64) float64 { return served }
	s.change = func(metasrv.NodeID, *metasrvpb.HeartbeatRequest) {}
	s.lead()
	for range nodes {
		s.join()
	}
	return s
}

func (s *site) join() {
	id := metasrv.NodeID(len(s.joined) + 1)
	node := s.Connect(id, s.loop.Tracker, s.loop.Dispatcher)
	node.OnReport = func(req *metasrvpb.HeartbeatRequest) { s.fill(id, req) }
	s.nodes, s.joined[id] = append(s.nodes, node), node
}

func (s *site) fill(id metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
	req.NodeStat = &metasrvpb.NodeStat{}
	for _, r := range req.RegionStats {
		r.ApproximateSize, r.Wcus = 10e9, uint64(math.Round(s.writes(metasrv.RegionID(r.RegionId))))
		req.NodeStat.Wcus += r.Wcus
	}
	if !s.stalled {
		s.AddInSyncChanges(req, s.behind...)
	}
	req.NodeStat.CpuUsage = min(1, s.cpu(id, float64(req.NodeStat.Wcus)/1000))
	s.change(id, req)
}

func each(writes float64) func(metasrv.RegionID) float64 {
	return func(metasrv.RegionID) float64 { return writes }
}

// spread creates a table whose regions have one replica. Node 1 has the first count, and so on.
func (s *site) spread(name string, counts ...int) metasrv.TableID {
	var nodes []metasrv.NodeID
	for i, count := range counts {
		for range count {
			nodes = append(nodes, metasrv.NodeID(i+1))
		}
	}
	return s.CreateSpreadTable(name, nodes...)
}

// moved returns the decisions that have moved a replica.
func (s *site) moved() (all []*metasrvpb.Decision) {
	for _, d := range s.decisions() {
		if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA && d.State == metasrvpb.DecisionState_DECISION_STATE_DONE {
			all = append(all, d)
		}
	}
	return all
}

func (s *site) tell(limit int) {
	s.t.Helper()
	all := s.decisions()
	for _, d := range all[:min(limit, len(all))] {
		s.t.Logf("%s %s %s, region %s, node %d to %d: %s", time.UnixMilli(d.DecidedAtMs).UTC().Format("15:04"), policyName(d.Policy), d.State,
			metasrv.RegionID(d.RegionId), d.FromNodeId, d.ToNodeId, d.Reason)
	}
}

func (s *site) configure(change *storagepb.ConfigureScheduler) {
	s.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, change)
}

func (s *site) drain(node uint64) {
	command, err := s.loop.moves.Start(s.t.Context(), &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: node}},
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command)
}

func live(t *testing.T, nodes int, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, nodes, false)
		defer func() { s.end() }()
		test(t, s)
	})
}

func (s *site) mode(p metasrvpb.SchedulerPolicy) metasrvpb.PolicyMode {
	m, err := s.loop.readState(time.Now())
	if err != nil {
		s.t.Fatal(err)
	}
	return m.Mode(p)
}

// An approved move is checked again when it begins.
func TestLiveApprovedMoveIsCheckedAgain(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	for name, meanwhile := range map[string]func(*site){
		"the disk of the target is 99 % full": func(s *site) {
			s.change = func(id metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
				labelled(id, req)
				if id == 2 {
					req.NodeStat.DiskUsedBytes = 495e9
				}
			}
		},
		"a rule forbids the target": func(s *site) {
			s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Rule{
				Rule: &metasrvpb.PlacementRule{Name: "old-host", Forbid: map[string]string{"host": "h2"}},
			}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			live(t, 2, func(t *testing.T, s *site) {
				s.set(balancePolicy, metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
				s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Windows{Windows: &metasrvpb.TimeWindows{
					Windows: []*metasrvpb.TimeWindow{{BeginMinute: 60, EndMinute: 120}},
				}}})
				s.writes, s.change = each(100), labelled
				s.spread("t", 4)
				s.pass(25 * time.Minute)
				s.review(s.decisions()[0].DecisionId, true)
				meanwhile(s)
				s.pass(40 * time.Minute)
				if d := s.decisions()[0]; d.State == metasrvpb.DecisionState_DECISION_STATE_DONE {
					s.tell(4)
					t.Errorf("10 GB were copied to node %d", d.ToNodeId)
				}
			})
		})
	}
}

// labelled gives each datanode a label host, and a disk of 500 GB.
func labelled(id metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
	req.Node.Labels, req.Node.Capacity.DiskBytes = map[string]string{"host": "h" + id.String()}, 500e9
	req.NodeStat.DiskUsedBytes = 10e9 * uint64(len(req.RegionStats))
}

// A drain puts no replica where a placement rule forbids it, if there is another datanode.
func TestLiveDrainFollowsRules(t *testing.T) {
	live(t, 3, func(t *testing.T, s *site) {
		s.change = labelled
		s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Rule{
			Rule: &metasrvpb.PlacementRule{Name: "old-host", Forbid: map[string]string{"host": "h3"}},
		}})
		s.spread("t", 6, 6)
		s.pass(time.Minute)
		s.drain(1)
		s.pass(2 * time.Minute)
		if got := s.replicas(); got[3] > 0 {
			t.Errorf("the nodes have %v replicas, although the rule forbids node 3", got)
		}
	})
}

// A drain keeps the limits of copies.
func TestLiveDrainKeepsTheLimits(t *testing.T) {
	live(t, 3, func(t *testing.T, s *site) {
		s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Limits{Limits: &metasrvpb.SchedulerLimits{
			Copies: proto.Uint32(1), CopiesPerNode: proto.Uint32(1), CopyBytesPerSecond: proto.Uint64(1e6),
		}}})
		s.spread("t", 20)
		s.stalled = true
		s.pass(time.Minute)
		s.drain(1)
		s.pass(10 * time.Second)
		copies := 0
		for r := range procedure.Running(s.View()) {
			if procedure.IsCopyingReplica(r) {
				copies++
			}
		}
		if copies > 1 {
			t.Errorf("%d copies run at once, with --copies 1 --copies-per-node 1 --copy-mbps 1", copies)
		}
	})
}

// reserving creates a table with one region on a node, which reserves writes.
func (s *site) reserving(name string, node metasrv.NodeID, wcus string) {
	current, _ := heartbeat.Registration(s.View(), node)
	s.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, &storagepb.CreateTable{
		Name: clustertest.TableName(name), CreationToken: 1, CreationTimeoutMs: 60_000, Commit: true, Replicas: 1,
		Schema:  &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "host"}}, Options: map[string]string{catalog.OptionWCUs: wcus}},
		Regions: []*storagepb.PlannedRegion{{Replicas: []*storagepb.PlannedReplica{{NodeId: uint64(node), Incarnation: uint64(current.Incarnation)}}}},
	})
}

// What is reserved counts as used, even if the table is idle.
func TestLiveReservedIsNotGivenTwice(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	live(t, 2, func(t *testing.T, s *site) {
		s.reserving("idle", 2, "900")
		for _, name := range []string{"a", "b", "c", "d"} {
			s.reserving(name, 1, "200")
		}
		s.writes = func(id metasrv.RegionID) float64 {
			if id.Table() == metasrv.FirstTableID {
				return 0
			}
			return 150
		}
		s.pass(time.Hour)
		counts, err := s.loop.Placed.At(t.Context(), s.View())
		if err != nil {
			t.Fatal(err)
		}
		if got := counts[2].Reserved.WCUs; got > 1000 {
			s.tell(4)
			t.Errorf("%d WCU/s of 1000 are reserved on node 2", got)
		}
	})
}

// One heartbeat with a counter that has wrapped around moves nothing.
func TestLiveOneWrongCounter(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	live(t, 4, func(t *testing.T, s *site) {
		s.writes = each(40)
		s.spread("t", 12, 12, 12, 12)
		s.pass(45 * time.Minute)
		once := true
		s.change = func(id metasrv.NodeID, req *metasrvpb.HeartbeatRequest) {
			if once && id == 1 {
				once, req.RegionStats[0].Wcus, req.NodeStat.Wcus = false, math.MaxUint64-1000, math.MaxUint64-1000
			}
		}
		s.pass(3 * time.Hour)
		if n := len(s.moved()); n > 0 {
			s.tell(5)
			t.Errorf("%d moves; the nodes have %v replicas, each of which takes 4 %% of a node; balance is %s", n, s.replicas(), s.mode(balancePolicy))
		}
	})
}

// Nothing moves while the scheduler is paused or the table is excluded. Afterwards replicas move.
func TestLivePauseAndExclusion(t *testing.T) {
	suite.Simulation(t)
	termtest.SkipUnderRace(t)
	table := clustertest.TableName("t")
	for name, change := range map[string][2]*storagepb.ConfigureScheduler{
		"pause": {
			{Change: &storagepb.ConfigureScheduler_Pause{Pause: &metasrvpb.SchedulerPause{SinceMs: 1}}},
			{Change: &storagepb.ConfigureScheduler_Resume{Resume: true}},
		},
		"exclusion": {
			{Change: &storagepb.ConfigureScheduler_ExcludeTable{ExcludeTable: table}},
			{Change: &storagepb.ConfigureScheduler_IncludeTable{IncludeTable: table}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			live(t, 2, func(t *testing.T, s *site) {
				s.writes = each(100)
				s.spread("t", 4)
				s.configure(change[0])
				if s.pass(30 * time.Minute); len(s.decisions()) > 0 {
					t.Fatalf("%d decisions were made", len(s.decisions()))
				}
				s.configure(change[1])
				if s.pass(15 * time.Minute); len(s.moved()) == 0 {
					t.Error("nothing has moved afterwards")
				}
			})
		})
	}
}

// An overbooked datanode gives replicas away as soon as another one has free capacity, also outside
// the time windows. No more replicas move than must.
func TestLiveOverbookedDatanodeIsCorrected(t *testing.T) {
	live(t, 2, func(t *testing.T, s *site) {
		s.closeWindows()
		s.reserving("large", 2, "900")
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			s.reserving(name, 1, "300")
		}
		if s.pass(2 * time.Minute); len(s.decisions()) > 0 {
			s.tell(4)
			t.Fatal("there are decisions, although no datanode has free capacity")
		}
		s.join()
		s.pass(5 * time.Minute)
		counts, err := s.loop.Placed.At(t.Context(), s.View())
		if err != nil {
			t.Fatal(err)
		}
		if counts[1].Reserved.WCUs != 900 || counts[2].Reserved.WCUs != 900 || len(s.moved()) != 2 {
			s.tell(4)
			t.Errorf("after %d moves, the nodes have %+v", len(s.moved()), counts)
		}
	})
}

// A change for the load that came to nothing doesn't keep a region where a rule forbids it.
func TestLiveRuleIsFollowedAfterASetback(t *testing.T) {
	for _, state := range []metasrvpb.DecisionState{metasrvpb.DecisionState_DECISION_STATE_FAILED, metasrvpb.DecisionState_DECISION_STATE_REJECTED} {
		for policy, want := range map[metasrvpb.SchedulerPolicy]int{
			balancePolicy: 0, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES: 1, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF: 1,
		} {
			live(t, 2, func(t *testing.T, s *site) {
				s.change = labelled
				region, now := clustertest.RegionID(s.spread("t", 1), 0), time.Now().UnixMilli()
				s.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{{
					Policy: policy, Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, State: state,
					RegionId: uint64(region), FromNodeId: 1, ToNodeId: 2, DecidedAtMs: now, EndedAtMs: now,
					Before: &metasrvpb.LoadBalance{FromUtilisation: 0.9},
				}}})
				s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Rule{
					Rule: &metasrvpb.PlacementRule{Name: "old-host", Forbid: map[string]string{"host": "h1"}},
				}})
				if s.pass(time.Minute); s.replicas()[1] != want {
					t.Errorf("after a decision of %s was %s, the nodes have %v replicas", policyName(policy), state, s.replicas())
				}
			})
		}
	}
}
