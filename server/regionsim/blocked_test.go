package regionsim

import (
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// reportBlocked adds the blocked replicas of the node to report. c.mu is held.
func (p *process) reportBlocked(report *client.HeartbeatReport) {
	for region, need := range p.n.blocked {
		if r := p.disk.replicas[region]; r != nil {
			b := proto.CloneOf(need)
			b.RegionId = region
			b.ReplicaId = r.id
			report.Program = &metasrvpb.ProgramReport{Blocked: append(report.Program.GetBlocked(), b)}
		}
	}
}

// block makes the nodes report at once that their replicas of a region need the build v1.
func (c *scenario) block(region uint64, nodes ...*datanode) {
	c.blockWith(region, &metasrvpb.BlockedReplica{NeededBuild: "v1", Cause: "value too\nlong"}, nodes...)
}

func (c *scenario) blockWith(region uint64, need *metasrvpb.BlockedReplica, nodes ...*datanode) {
	for _, n := range nodes {
		n.change(func() { n.blocked = map[uint64]*metasrvpb.BlockedReplica{region: need} })
	}
	time.Sleep(interval)
}

// restartWith restarts a node with a build that blocks no replica.
func (n *datanode) restartWith(build string) {
	n.kill()
	n.change(func() {
		n.build = build
		n.blocked = nil
	})
	n.start()
}

// wantUnchanged checks that the leader and the in-sync replicas of a region stay the same for the
// given time after do.
func (c *scenario) wantUnchanged(region uint64, d time.Duration, do func()) {
	c.t.Helper()
	before := c.region(region)
	do()
	time.Sleep(d)
	if after := c.region(region); after.GetLeaderEpoch() != before.GetLeaderEpoch() || after.GetConfVersion() != before.GetConfVersion() {
		c.t.Fatalf("the region has changed from %v to %v", before, after)
	}
}

// wantBlockedOutage checks that the status and the regions name all parts, and that they give no
// advice that is meant for lost or faulty replicas.
func (c *scenario) wantBlockedOutage(parts ...string) {
	c.t.Helper()
	s := c.healthStatus()
	if !s.Outage {
		c.t.Errorf("the status has no outage: %q", s.Problems)
	}
	for _, text := range []string{fmt.Sprint(s.Problems, s.Notices), c.regionProblems()} {
		if !contains(text, parts...) || misleadingAdvice.MatchString(text) {
			c.t.Errorf("got %q, want %q", text, parts)
		}
	}
}

var misleadingAdvice = regexp.MustCompile(`disk|recover|backup|drain|Fix the|reaches|has opened`)

func TestBlockedLeaderHandsOverToAnUnblockedReplica(t *testing.T) {
	runScenario(t, 3, defaults, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		c.block(region, followers[0], leader)
		c.within(lease+time.Second, "the unblocked replica leads", func() bool { return followers[1].hasLease(region) })
		c.wantLayout(region, followers[1], leader, followers[0])
		c.awaitStatus("builds disagree", "Finish or roll back the upgrade", "gets a snapshot", "up to an hour", "stop it with SIGTERM")
		if s := c.healthStatus(); len(s.Problems) > 0 || *s.DatanodeFailures != 0 {
			t.Errorf("the status is %s, with the problems %q", s, s.Problems)
		}
		leader.restartWith("v1")
		followers[0].change(func() { followers[0].blocked = nil })
		c.awaitCleanStatus()
	})
}

func TestRegionWaitsWhileAllReplicasAreBlocked(t *testing.T) {
	runShrinking(t, 4, repairing, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3, unclean)[0]
		leader, followers, _ := c.roles(region)
		c.wantUnchanged(region, 2*repairing.repairAfter, func() { c.block(region, followers[0], followers[1], leader) })
		c.wantBlockedOutage("builds disagree", "runs build (unknown), but the region needs build v1 (value too long)",
			"Run build v1 on node ", "Stop that node with SIGTERM", "waits until the node is back")
		c.wantVerdict(reserveStop("upgrade", followers[0].id), "")
		if r := c.recoverRegion(region, true); !contains(r.Refusal, "needs build v1") {
			t.Errorf("the recovery is not refused: %v", r)
		}
		c.wantUnchanged(region, 2*lease, func() {
			if err := followers[0].stop(); err != nil {
				t.Errorf("the orderly stop has failed: %v", err)
			}
		})
		followers[0].restartWith("v1")
		c.within(5*time.Second, "the restarted replica leads", func() bool { return followers[0].hasLease(region) })
	})
}

func TestAdviceNamesOnlyTheNodesThatNeedTheBuild(t *testing.T) {
	runScenario(t, 3, defaults, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		for _, n := range append(followers, leader) {
			c.blockWith(region, &metasrvpb.BlockedReplica{NeededBuild: fmt.Sprint("for-", n.id), Cause: "refused"}, n)
		}
		first := c.region(region).GetReplicas()[0].GetPeer().GetId()
		c.wantBlockedOutage(fmt.Sprintf("Run build for-%d on node %d, and wait", first, first))
	})
}

func TestBlockedReplicasDontReplaceADeadLeader(t *testing.T) {
	runScenario(t, 3, defaults, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3, unclean)[0]
		leader, followers, _ := c.roles(region)
		c.fallBehind(region, followers[1])
		c.block(region, followers[0])
		c.wantUnchanged(region, 2*defaults.downAfter, leader.kill)
		c.wantBlockedOutage("needs build v1", fmt.Sprintf("Start node %d again on its data folder", leader.id))
		c.metricsHave(`metasrv_regions_without_leader{reason="in_sync_replicas_blocked"} 1`)
		followers[0].restartWith("v1")
		c.within(5*time.Second, "the restarted replica leads", func() bool { return followers[0].hasLease(region) })
	})
}

func TestBlockedFollowerIsNotRebuilt(t *testing.T) {
	runScenario(t, 4, repairing, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		_, followers, _ := c.roles(region)
		c.fallBehind(region, followers[0])
		c.wantUnchanged(region, 3*repairing.repairAfter, func() { c.block(region, followers[0]) })
		followers[0].kill()
		c.awaitReplicated([]uint64{region}, 3, followers[0].id)
	})
}

func TestLastUnblockedReplicaKeepsTheRegion(t *testing.T) {
	runScenario(t, 2, defaults, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		c.block(region, followers[0])
		const cause = "needs build v1 (value too long)"
		for _, refusal := range []string{
			c.wantRefused(transfer(region, followers[0].id), precondition("REPLICA_NOT_IN_SYNC")),
			c.wantRefused(transfer(region, 0), precondition("REPLICA_NOT_IN_SYNC")),
			c.wantRefused(remove(region, leader.id), precondition("LAST_REPLICA")),
		} {
			if !contains(refusal, cause) {
				t.Errorf("the refusal lacks the cause: %s", refusal)
			}
		}
		if verdict := c.checkStop(leader.id); !contains(fmt.Sprint(verdict.Reasons), "only blocked in-sync replicas", "stop it with SIGTERM") {
			t.Errorf("the verdict on the leader's stop is %v", verdict)
		}
		c.wantVerification(region, func() {}, "RESULT_INCOMPLETE", cause)
		c.wantUnchanged(region, 0, func() { _ = leader.stop() })
	})
}

func TestDrainPausesBetweenCopiesThatCantLead(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 2, defaults, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		leader, _, others := c.roles(region)
		c.block(region, others[0])
		id := c.start(drain(leader.id))
		time.Sleep(20 * time.Minute)
		ended := c.parts(id)
		if len(ended) > 12 || !contains(fmt.Sprint(ended), "needs build v1") {
			t.Errorf("the drain has %d procedures, the last of which is %v", len(ended), ended[len(ended)-1])
		}
		if waiting := c.procedure(id).GetWaitingFor(); !contains(waiting, "were blocked", "metactl procedure list --all") {
			t.Errorf("the drain waits for %s", waiting)
		}
		others[0].restartWith("v1")
		time.Sleep(16 * time.Minute)
		if p := c.procedure(id); p.GetState() != done {
			t.Errorf("the drain is %v", p)
		}
	})
}

func TestRepairPausesBetweenCopiesThatCantLead(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 3, repairing, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, others := c.roles(region)
		c.block(region, followers[0], others[0])
		leader.suffer(diskIsSlow, 0)
		time.Sleep(20 * time.Minute)
		if all := c.procedures(&metasrvpb.ListProceduresRequest{Ended: true}); len(all) < 2 || len(all) > 8 {
			t.Errorf("the repair has taken %d procedures", len(all))
		}
	})
}

func TestAdviceForBlockedReplicas(t *testing.T) {
	runScenario(t, 0, defaults, func(_ *testing.T, c *scenario) {
		for range 2 {
			c.join(func(n *datanode) { n.build = "v2" })
		}
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		c.blockWith(region, &metasrvpb.BlockedReplica{NeededBuild: "v2"}, followers[0])
		c.awaitStatus("its own build v2", "settings", "local fault")
		c.blockWith(region, &metasrvpb.BlockedReplica{NeededDataVersion: 2}, followers[0])
		c.awaitStatus("runs build v2", "Run a build that supports data version 2 on node")
		c.blockWith(region, &metasrvpb.BlockedReplica{}, followers[0], leader)
		c.awaitStatus("Run the release that ran before on node 1 or 2")
	})
}

func TestBlockedReplicaCountsForTheMinimumOnlyWhileInSync(t *testing.T) {
	runScenario(t, 2, defaults, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2, func(r *metasrvpb.CreateRequest) { r.MinInSyncReplicas = 2 })[0]
		leader, followers, _ := c.roles(region)
		c.block(region, followers[0])
		if n := c.stats().GetReadOnlyRegions(); n != 0 {
			t.Errorf("%d regions count as read-only", n)
		}
		followers[0].change(func() { followers[0].stalled = true })
		time.Sleep(interval)
		c.propose(region, &storagepb.RegionChange{
			Change: &storagepb.RegionChange_SetInSync{SetInSync: &storagepb.SetInSync{ReplicaIds: []uint64{leader.replicaID(region)}}},
		})
		c.awaitStatus("below the minimum", "metactl region list --problem")
		followers[0].change(func() { followers[0].stalled = false })
	})
}

func TestBlockedLeaderThatRefusesItsPromotionIsNotFaulty(t *testing.T) {
	runScenario(t, 2, defaults, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		c.block(region, followers[0], leader)
		leader.change(func() { leader.refuses = errors.New("the replica is blocked") })
		c.propose(region, &storagepb.RegionChange{Change: &storagepb.RegionChange_Elect{Elect: &storagepb.ElectReplica{ReplicaId: leader.replicaID(region)}}})
		c.wantUnchanged(region, 5*lease, func() {})
		if problem := c.status(leader).GetProblem(); problem != "" {
			t.Errorf("the node has the problem %q", problem)
		}
		c.wantBlockedOutage("needs build v1")
		leader.change(func() { leader.refuses = nil })
		leader.restartWith("v1")
		c.awaitWrites(region)
	})
}

func TestDrainPassesOverBlockedReplicas(t *testing.T) {
	runScenario(t, 3, defaults, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, free := c.roles(region)
		c.block(region, followers[0])
		c.run(drain(leader.id))
		c.wantLayout(region, free[0], followers[0])
	})
}

func TestRequestsToBlockedReplicasDontBlameTheNetwork(t *testing.T) {
	runScenario(t, 2, defaults, func(t *testing.T, c *scenario) {
		regions := c.table("t", 2, 2)
		report := &metasrvpb.ReportFailuresRequest{Frontend: "f", FailingRegions: []*metasrvpb.FailingRegion{
			{RegionId: regions[0], DurationMs: 60_000, Error: fmt.Sprintf("the replica of region %s is blocked: refused", metasrv.RegionID(regions[0]))},
			{RegionId: regions[1], DurationMs: 60_000, Error: "timeout"},
		}}
		for _, conn := range c.conns {
			_, _ = metasrvpb.NewRouterClient(conn).ReportFailures(c.ctx, report) // only the metasrv leader accepts it
		}
		c.awaitStatus("timeout")
		if problems := fmt.Sprint(c.healthStatus().Problems); contains(problems, "is blocked") {
			t.Errorf("the problems are %s", problems)
		}
	})
}
