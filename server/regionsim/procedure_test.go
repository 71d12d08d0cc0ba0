package regionsim

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestProcedureKinds(t *testing.T) {
	runScenario(t, 4, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		then := func(request *metasrvpb.StartProcedureRequest, want ...*datanode) {
			t.Helper()
			c.run(request)
			c.awaitLeases(region)
			c.wantLayout(region, want...)
		}
		a, followers, free := c.roles(region)
		b, leader := followers[0], free[0]
		then(transfer(region, b.id), b, a)
		then(migrate(region, b.id, leader.id), leader, a)
		c.run(migrate(region, a.id, 0))
		_, followers, free = c.roles(region)
		if c.wantLayout(region, leader, followers[0]); followers[0] == a {
			t.Fatalf("the follower is still on node %d", a.id)
		}
		then(add(region, free[0].id), leader, followers[0], free[0])
		c.run(remove(region, leader.id))
		if got := c.layout(region); c.inSync(region, leader) || len(got.inSync) != 2 {
			t.Fatalf("after the removal of the leader: %+v", got)
		}
	})
}

// atEachStep migrates the leader of a region with two replicas, and calls test after a step. It
// does so for each step except for the first one.
func atEachStep(t *testing.T, test func(t *testing.T, c *scenario, m migration)) {
	for _, step := range []metasrvpb.ProcedureStep{
		metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP,
		metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE,
		metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_DEMOTION,
		metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_PROMOTION,
		metasrvpb.ProcedureStep_PROCEDURE_STEP_REMOVE,
	} {
		t.Run(step.String(), func(t *testing.T) {
			runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) { test(t, c, c.migrateUntil(step)) })
		})
	}
}

// migration is a procedure that moves the leader of a region, and is stopped after a step.
type migration struct {
	id, region         uint64
	step               metasrvpb.ProcedureStep
	from, to, follower *datanode
	resume             func()
}

func (c *scenario) migrateUntil(step metasrvpb.ProcedureStep) migration {
	c.t.Helper()
	region := c.table("t", 1, 2)[0]
	from, followers, free := c.roles(region)
	id, resume := c.stopAfter(step, migrate(region, from.id, free[0].id))
	return migration{id, region, step, from, free[0], followers[0], resume}
}

// The term of the metasrv leader ends after any step. The next metasrv leader must continue with
// the next step.
func TestProcedureGoesOnUnderAnotherLeader(t *testing.T) {
	atEachStep(t, func(t *testing.T, c *scenario, m migration) {
		c.changeLeader()
		if p := c.wantEndState(m.id, done); p.GetAttempts() != 0 {
			t.Errorf("the procedure ended as %v", p)
		}
		c.wantLayout(m.region, m.to, m.follower)
		c.awaitLeases(m.region)
		c.eventually("the old replica is dropped", func() bool { return !m.from.has(m.region) })
	})
}

// A procedure is cancelled at any step. It must reverse its changes, even under another metasrv
// leader. Once the region has its new leader, the procedure can't be cancelled.
func TestProcedureIsCancelled(t *testing.T) {
	atEachStep(t, func(t *testing.T, c *scenario, m migration) {
		var want refusal
		if m.step == metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_PROMOTION || m.step == metasrvpb.ProcedureStep_PROCEDURE_STEP_REMOVE {
			want = precondition("PROCEDURE_ENDED")
		}
		if got := c.cancel(m.id); got != want {
			t.Fatalf("refused with %+v, want %+v", got, want)
		}
		if want.reason != "" {
			return
		}
		c.changeLeader()
		if p := c.wantEndState(m.id, cancelled); p.GetError() != "never mind" {
			t.Errorf("the procedure ended as %v", p)
		}
		c.wantLayout(m.region, m.from, m.follower)
		c.awaitLeases(m.region)
		c.eventually("the new replica is dropped", func() bool { return !m.to.has(m.region) })
	})
}

// A region leader doesn't get its demotion, and stops when its lease ends. No other replica may be
// elected before that.
func TestProcedureWaitsForTheLease(t *testing.T) {
	runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		leader.change(func() { leader.misses = demotions })
		leased := leader.leaseEnd()
		id := c.start(transfer(region, followers[0].id))
		c.awaitFailover(leader, region)
		if early := time.Until(leased); early > 0 {
			t.Errorf("another node leads %s before the lease ended", early)
		}
		c.wantEndState(id, done)
		c.eventually("the new leader has a lease", func() bool { return followers[0].hasLease(region) })
	})
}

// If failover changes the region first, a migration must continue from the new configuration.
func TestProcedureLosesToFailover(t *testing.T) {
	runScenario(t, 3, neverDown, func(_ *testing.T, c *scenario) {
		m := c.migrateUntil(metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE)
		m.from.change(func() { // the leader fails, so it acknowledges no more writes
			m.from.disk.replicas[m.region].demoted = true
		})
		m.from.process.manager.Refresh(metasrv.RegionID(m.region))
		c.propose(m.region, &storagepb.RegionChange{Change: &storagepb.RegionChange_Elect{
			Elect: &storagepb.ElectReplica{ReplicaId: m.follower.replicaID(m.region)},
		}})
		m.resume()
		c.wantEndState(m.id, done)
		c.wantLayout(m.region, m.follower, m.to)
	})
}

// stalledMigration starts to migrate the leader of a new region to a node that never catches up.
func (c *scenario) stalledMigration() migration {
	c.t.Helper()
	region := c.table("t", 1, 2)[0]
	from, _, free := c.roles(region)
	to := free[0]
	to.change(func() { to.stalled = true })
	return migration{id: c.start(migrate(region, from.id, to.id)), region: region, from: from, to: to}
}

// Two procedures must never change the same region. The error for the second one must name the
// first.
func TestProceduresConflict(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		m := c.stalledMigration()
		if s := c.wantRefused(transfer(m.region, 0), precondition("PROCEDURE_CONFLICT")); !contains(s, "procedure 1 (migrate region 1024/0", "metactl procedure cancel 1") {
			t.Errorf("the message is %q", s)
		}
		c.eventually("what it waits for is shown", func() bool {
			p := c.procedure(m.id)
			return contains(p.GetWaitingFor(), "to catch up") && p.GetStepTimeoutMs() > 0 && p.GetExpectedEndMs() > 0
		})
		if p := must(c.api().GetRegion(c.ctx, &metasrvpb.GetRegionRequest{RegionId: m.region}))(c).GetProcedure(); p.GetProcedureId() != m.id {
			t.Errorf("the region shows %v", p)
		}
		c.cancel(m.id)
		c.wantEndState(m.id, cancelled)
		c.run(transfer(m.region, 0))
	})
}

// The new replica has some rows, but never gets the rest. The procedure must then have no expected
// end. Otherwise the end would always seem to be a moment away.
func TestStalledProcedureHasNoExpectedEnd(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		m := c.stalledMigration()
		copying := func(p *metasrvpb.Procedure) bool {
			return p.GetStep() == metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP && p.GetProgressPermille() > 0
		}
		c.eventually("an end is expected", func() bool { p := c.procedure(m.id); return copying(p) && p.GetExpectedEndMs() > 0 })
		time.Sleep(time.Minute)
		if p := c.procedure(m.id); !copying(p) || p.GetExpectedEndMs() != 0 {
			t.Errorf("a minute later the procedure is %v", p)
		}
	})
}

func TestDroppingTheTableCancels(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		m := c.stalledMigration()
		c.dropTable("t")
		if p := c.wantEndState(m.id, cancelled); p.GetError() != "the table was dropped" {
			t.Errorf("the procedure ended as %v", p)
		}
		c.eventually("all replicas are dropped", func() bool { return !m.to.has(m.region) && !m.from.has(m.region) })
	})
}

func TestProcedureRefusals(t *testing.T) {
	runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
		region, old := c.table("t", 1, 2)[0], c.join(leaseless)
		leader, followers, _ := c.roles(region)
		c.wantRefused(&metasrvpb.StartProcedureRequest{}, invalid("procedure"))
		c.wantRefused(migrate(region+5, 0, 0), notFound("REGION_NOT_FOUND"))
		c.wantRefused(migrate(region, 0, 77), notFound("NODE_NOT_FOUND"))
		c.wantRefused(migrate(region, old.id, 0), notFound("REPLICA_NOT_FOUND"))
		c.wantRefused(migrate(region, leader.id, followers[0].id), refusal{code: codes.AlreadyExists, reason: "REPLICA_ALREADY_EXISTS"})
		c.wantRefused(add(region, old.id), keepsNoLease)
		c.wantRefused(add(region, 0), precondition("TOO_FEW_DATANODES"))
		c.wantRefused(transfer(region, leader.id), precondition("REPLICA_LEADS"))
		c.wantRefused(transfer(region, old.id), notFound("REPLICA_NOT_FOUND"))
		c.run(remove(region, followers[0].id))
		c.wantRefused(remove(region, leader.id), lastReplica)
		c.wantRefused(transfer(region, 0), precondition("REPLICA_NOT_IN_SYNC"))
		for id, want := range map[uint64]refusal{99: notFound("PROCEDURE_NOT_FOUND"), 1: precondition("PROCEDURE_ENDED")} {
			if got := c.cancel(id); got != want {
				t.Errorf("the cancellation of procedure %d is refused with %+v, want %+v", id, got, want)
			}
		}
	})
}

func TestSetReplicas(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		regions := c.table("a", 3, 1)
		for _, n := range []uint32{3, 2, 1} {
			c.run(setReplicas("a", n))
			for _, region := range regions {
				if got := c.layout(region); len(got.inSync) != int(n) || len(got.others) > 0 {
					t.Errorf("with %d replicas, region %d is %+v", n, region, got)
				}
			}
		}
		c.wantRefused(setReplicas("a", 0), invalid("replicas"))
		c.wantRefused(setReplicas("nope", 2), notFound("TABLE_NOT_FOUND"))

		// There are fewer nodes than wanted replicas, so the procedure waits. When it is cancelled,
		// the earlier number must be restored.
		id := c.start(setReplicas("a", 5))
		c.awaitBlocked(id, "can't be moved")
		c.cancel(id)
		c.wantEndState(id, cancelled)
		if problem := c.region(regions[0]).GetProblem(); contains(problem, "of 5") {
			t.Errorf("the region's problem is %q", problem)
		}
	})
}
