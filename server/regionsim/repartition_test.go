package regionsim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

const (
	stepCopy   = metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY
	stepSeal   = metasrvpb.ProcedureStep_PROCEDURE_STEP_SEAL
	stepRetire = metasrvpb.ProcedureStep_PROCEDURE_STEP_RETIRE
)

// regionsOfTable returns the current regions of the table that has had a region.
func (c *scenario) regionsOfTable(region uint64) (ids []uint64) {
	for _, r := range must(router.Route(c.quorum.View(), metasrv.RegionID(region).Table()))(c).Regions {
		ids = append(ids, r.RegionId)
	}
	return ids
}

// awaitTidy waits until all regions of a table are written, and nothing else is left of the table.
// It returns these regions.
func (c *scenario) awaitTidy(region uint64) []uint64 {
	c.t.Helper()
	ids, since := c.regionsOfTable(region), time.Now()
	c.eventually("the table is written, and has no leftovers", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return !slices.ContainsFunc(ids, func(id uint64) bool {
			g := c.modelOf(id)
			return g == nil || g.lossAccepted || !g.last.After(since) || g.leftover() != ""
		})
	})
	return ids
}

func (n *datanode) cutOffMetasrv() {
	n.change(func() { n.partitioned = true })
	n.setPartitioned()
}

func TestSplitMergeAndTruncate(t *testing.T) {
	for name, tc := range map[string]struct {
		rule          func(*metasrvpb.CreateRequest)
		at            []string
		before, after int
	}{
		"hash":    {func(*metasrvpb.CreateRequest) {}, nil, 2, 4},
		"range":   {ranged, []string{"h250"}, 2, 3},
		"no rule": {func(r *metasrvpb.CreateRequest) { r.PartitionRule = nil }, []string{"h250"}, 1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 5, neverDown, func(t *testing.T, c *scenario) {
				regions := c.table("t", 2, 3, tc.rule)
				then := func(request *metasrvpb.StartProcedureRequest, want int) {
					t.Helper()
					p := c.run(request)
					if slices.Min(p.GetTargetRegionIds()) <= slices.Max(regions) {
						t.Errorf("regions %v came after %v", p.GetTargetRegionIds(), regions)
					}
					if regions = c.awaitTidy(regions[0]); len(regions) != want {
						t.Fatalf("%v has left the regions %v, want %d", request, regions, want)
					}
					c.mu.Lock()
					defer c.mu.Unlock()
					for _, id := range p.GetTargetRegionIds() {
						g := c.modelOf(id)
						if g.longestGap >= time.Second || (len(g.inherited) == 0) != (request.GetTruncateTable() != nil) {
							t.Errorf("%v: writes waited %s, and the region began with %d rows", request, g.longestGap, len(g.inherited))
						}
					}
				}
				then(split(regions[0], tc.at...), tc.after)
				c.run(migrate(regions[0], 0, 0)) // the merge must bring the halves together again
				then(merge(regions[0]), tc.before)
				then(truncate("t"), tc.before)
				then(split(regions[0], tc.at...), tc.after)
			})
		})
	}
}

func TestRegionsOfOneTableSplitTogether(t *testing.T) {
	runScenario(t, 4, neverDown, func(t *testing.T, c *scenario) {
		regions := c.table("t", 2, 2, ranged)
		for _, id := range []uint64{c.start(split(regions[1], "h700")), c.start(split(regions[0], "h100"))} {
			c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE)
		}
		if got := c.awaitTidy(regions[0]); len(got) != 4 {
			t.Errorf("the regions are %v", got)
		}
	})
}

// Whatever happens after any step, the procedure ends, and the table is written again.
func TestRepartitionIsDisturbedAtEachStep(t *testing.T) {
	suite.Simulation(t)
	restart := func(n *datanode) { n.kill(); n.start() }
	faults := map[string]func(c *scenario, id uint64, leader, follower *datanode){
		"metasrv leader": func(c *scenario, _ uint64, _, _ *datanode) { c.changeLeader() },
		"leader dies":    func(_ *scenario, _ uint64, n, _ *datanode) { n.kill() },
		"follower dies":  func(_ *scenario, _ uint64, _, n *datanode) { n.kill() },
		"both restart":   func(_ *scenario, _ uint64, a, b *datanode) { restart(a); restart(b) },
		"full disk":      func(_ *scenario, _ uint64, n, _ *datanode) { n.change(func() { n.full = true }) },
		"leader cut off": func(_ *scenario, _ uint64, n, _ *datanode) { n.cutOffMetasrv() },
		"cancel":         func(c *scenario, id uint64, _, _ *datanode) { c.cancel(id) },
	}
	requests := map[string]func(uint64) *metasrvpb.StartProcedureRequest{
		"split": func(id uint64) *metasrvpb.StartProcedureRequest { return split(id) }, "merge": merge,
		"truncate": func(uint64) *metasrvpb.StartProcedureRequest { return truncate("t") },
	}
	for kind, request := range requests {
		for _, step := range []metasrvpb.ProcedureStep{stepCopy, stepSeal, stepRetire} {
			for name, disturb := range faults {
				t.Run(fmt.Sprintf("%s/%s/%s", kind, step, name), func(t *testing.T) {
					runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
						c.nodes[0].change(func() { c.neverShrink = false })
						region := c.table("t", 2, 3)[0]
						leader, followers, _ := c.roles(region)
						id, resume := c.stopAfter(step, request(region))
						disturb(c, id, leader, followers[0])
						resume()
						c.within(2*waitLimit, "the procedure ends", func() bool { return c.procedure(id).GetEndedAtMs() != 0 })
						c.awaitTidy(region)
						c.heal()
						c.await(waitLimit, "not well", c.regionProblem)
						c.run(split(c.awaitTidy(region)[0]))
						c.awaitTidy(region)
					})
				})
			}
		}
	}
}

// Replicas that metasrv doesn't reach serve without a lease. They must not if they were replaced.
func TestSealedRegionServesNobodyWithoutMetasrv(t *testing.T) {
	runScenario(t, 3, neverDown, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader := c.leaderOf(region)
		id, resume := c.stopAfter(stepSeal, split(region))
		time.Sleep(interval / 2)
		leader.cutOffMetasrv()
		resume()
		c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE)
		c.awaitTidy(region)
	})
}

// The leader of an idle region has the same log end before and after a seal, but may write again.
func TestNoSwitchUntilTheLeaderHasTheSeal(t *testing.T) {
	runScenario(t, 1, neverDown, func(t *testing.T, c *scenario) {
		region, n := c.table("t", 1, 1)[0], c.nodes[0]
		n.change(func() {
			n.misses = func(i *metasrvpb.Instruction) bool { return i.GetPromoteRegion().GetConfig().GetLineage().GetSealed() }
		})
		id := c.start(truncate("t"))
		c.eventually("the status names the procedure", func() bool {
			status := must(c.api().Status(c.ctx, &metasrvpb.StatusRequest{}))(c)
			return contains(strings.Join(status.GetNotices(), "\n"), "node 1 to confirm the seal", fmt.Sprint("metactl procedure cancel ", id))
		})
		c.within(3*waitLimit, "the procedure ends", func() bool { return c.procedure(id).GetEndedAtMs() != 0 })
		if p := c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED); !contains(p.GetError(), "node 1 to confirm the seal") {
			t.Errorf("the error is %q", p.GetError())
		}
		c.awaitTidy(region)
	})
}

func TestSlowDatanodeSplitsInALaterAttempt(t *testing.T) {
	runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
		region, n := c.table("t", 1, 2)[0], c.nodes[1]
		n.change(func() { n.fillDelay = 1200 * time.Millisecond })
		id := c.start(split(region))
		c.within(4*waitLimit, "the procedure ends", func() bool { return c.procedure(id).GetEndedAtMs() != 0 })
		if p := c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE); p.GetAttempts() == 0 {
			t.Errorf("the first seal has lasted too long: %v", p)
		}
		c.awaitTidy(region)
	})
}

func TestRegionSplitsThatIsWrittenFasterThanCopied(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		_, followers, _ := c.roles(region)
		followers[0].change(func() { followers[0].fillDelayPerWrite = 2 * writePause })
		id := c.start(split(region))
		c.within(4*waitLimit, "the procedure ends", func() bool { return c.procedure(id).GetEndedAtMs() != 0 })
		c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE)
		c.awaitTidy(region)
	})
}

func TestHalfFilledReplicaOnAnOlderDiskTakesNoRole(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		c.nodes[0].change(func() { c.neverShrink = false })
		region := c.table("t", 1, 3)[0]
		n := c.leaderOf(region)
		id := c.start(split(region))
		time.Sleep(fillTime / 2)
		old := n.backup()
		c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE)
		n.mount(old)
		c.awaitTidy(region)
		c.checkHealed()
	})
}

func TestRepartitionCrossesOtherChanges(t *testing.T) {
	runScenario(t, 4, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		n := c.leaderOf(region)
		id := c.start(split(region))
		c.wantRefused(truncate("t"), precondition("PROCEDURE_CONFLICT"))
		c.run(drain(n.id))
		c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE)
		halves := c.awaitTidy(region)

		id, resume := c.stopAfter(stepSeal, merge(halves[0]))
		c.dropTable("t")
		resume()
		if p := c.awaitEnd(id); !contains(p.GetError(), "dropped") {
			t.Errorf("the merge has ended with %v", p)
		}
		c.eventually("all replicas are dropped", func() bool {
			return !slices.ContainsFunc(c.nodes, func(n *datanode) bool { return len(n.backup().replicas) > 0 })
		})
	})
}

func TestRepartitionIsRefused(t *testing.T) {
	runScenario(t, 1, neverDown, func(t *testing.T, c *scenario) {
		ranges, odd, one := c.table("ranges", 3, 1, ranged), c.table("odd", 3, 1), c.table("one", 1, 1)
		c.join(func(n *datanode) { n.oldRelease = true })
		old, apart := c.table("old", 2, 2), merge(ranges[0])
		apart.GetMergeRegions().OtherRegionId = ranges[2]
		for _, tc := range []struct {
			request *metasrvpb.StartProcedureRequest
			want    refusal
			text    string
		}{
			{split(ranges[1], "h333"), invalid("at"), "above 'h333', and below 'h666'"},
			{split(ranges[1], "h666"), invalid("at"), "doesn't divide"},
			{split(ranges[1], "h400", "x"), invalid("at"), "(host)"},
			{split(odd[0], "h400"), invalid("at"), "hash rule"},
			{merge(odd[0]), precondition("CANNOT_REPARTITION"), "odd number"},
			{merge(one[0]), precondition("CANNOT_REPARTITION"), "only one region"},
			{apart, precondition("CANNOT_REPARTITION"), "adjacent region: 1024/1"},
			{split(old[0]), precondition("NODE_LACKS_ABILITY"), "datanode 2"},
			{merge(old[0]), precondition("NODE_LACKS_ABILITY"), "datanode 2"},
			{truncate("old"), precondition("NODE_LACKS_ABILITY"), "datanode 2"},
		} {
			if got := c.wantRefused(tc.request, tc.want); !contains(got, tc.text) {
				t.Errorf("%v: %q lacks %q", tc.request, got, tc.text)
			}
		}
	})
}

func TestSwitchIsRefusedAfterAChangeOfItsSource(t *testing.T) {
	runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		_, followers, _ := c.roles(region)
		id, resume := c.stopAfter(stepSeal, split(region))
		time.Sleep(interval / 2)
		seen, record := c.region(region), must(procedure.Get(c.quorum.View(), id))(c)
		c.leaderOf(region).kill()
		c.propose(region, &storagepb.RegionChange{Change: &storagepb.RegionChange_Elect{Elect: &storagepb.ElectReplica{ReplicaId: followers[0].replicaID(region)}}})
		leader, _ := c.leader()
		_, err := leader.Propose(c.ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE, Payload: &storagepb.StepProcedure{
			Id: id, Version: record.Version, State: record.State, Step: stepRetire, Repartition: &storagepb.RepartitionChange{
				Action:  storagepb.RepartitionAction_REPARTITION_ACTION_SWITCH,
				Sources: []*storagepb.SealedRegion{{RegionId: region, LeaderEpoch: seen.GetLeaderEpoch(), ConfVersion: seen.GetConfVersion()}},
			},
		}})
		if !errors.Is(err, metasrv.ErrRegionChanged) {
			t.Fatalf("the outdated switch: %v", err)
		}
		for _, n := range c.nodes {
			n.start()
		}
		resume()
		c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE)
		c.awaitTidy(region)
	})
}

func TestWideTableSplitsAndMerges(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 8, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 32, 2)[0]
		c.run(split(region))
		halves := c.awaitTidy(region)
		c.run(merge(halves[0]))
		if merged := c.awaitTidy(region); len(halves) != 64 || len(merged) != 32 {
			t.Errorf("the table has had %d and then %d regions", len(halves), len(merged))
		}
	})
}

func TestFailedMergeCancelsItsMigrations(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 2, 1)
		for _, n := range c.nodes {
			n.change(func() { n.stalled = true })
		}
		id, resume := c.stopAfter(metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP, merge(regions[0]))
		part := c.parts(id)[0]
		resume()
		c.bringDown(c.leaderOf(part.GetRegionId()))
		c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED)
		c.wantEndState(part.GetProcedureId(), metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED)
	})
}

func TestWideTableMergesThroughRestarts(t *testing.T) {
	runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 24, 2)[0]
		id, resume := c.stopAfter(stepSeal, merge(region))
		for _, n := range c.nodes {
			c.eventually("the seals share a write", func() bool { return n.disk.seals.Load() != nil })
		}
		for _, n := range c.nodes {
			n.kill()
			n.start()
		}
		resume()
		c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE)
		if got := len(c.awaitTidy(region)); got != 12 {
			t.Errorf("the table has %d regions", got)
		}
		c.eventually("the seals are deleted", func() bool { return len(*c.nodes[0].disk.seals.Load()) == 0 })
	})
}
