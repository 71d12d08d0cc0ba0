package regionsim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/router"
)

func (c *scenario) recordOfTable(region uint64) router.Record {
	return must(router.Get(c.quorum.View(), metasrv.RegionID(region).Table()))(c)
}

// wantRegions waits until a table has exactly these regions, and until they are written.
func (c *scenario) wantRegions(want []uint64) {
	c.t.Helper()
	c.eventually(fmt.Sprint("the table has the regions ", want), func() bool { return slices.Equal(c.regionsOfTable(want[0]), want) })
	c.awaitTidy(want[0])
}

// setMisses sets which instructions get lost on their way to nodes.
func setMisses(misses func(*metasrvpb.Instruction) bool, nodes ...*datanode) {
	for _, n := range nodes {
		n.change(func() { n.misses = misses })
	}
}

// rolesAbove matches the instructions that give a role to a replica of a later region.
func rolesAbove(region uint64) func(*metasrvpb.Instruction) bool {
	return func(i *metasrvpb.Instruction) bool {
		return max(i.GetPromoteRegion().GetConfig().GetRegionId(), i.GetCatchUpRegion().GetConfig().GetRegionId()) > region
	}
}

// runToSwitch runs a repartition until the datanodes have had time to hear of its switch. It
// returns the regions of the table.
func (c *scenario) runToSwitch(region uint64, request *metasrvpb.StartProcedureRequest) []uint64 {
	c.t.Helper()
	_, resume := c.stopAfter(stepRetire, request)
	resume()
	time.Sleep(2 * interval)
	return c.regionsOfTable(region)
}

// Backups of each generation are restored in turn. The first one is the empty state of a rebuild.
func TestRestoreAfterSeveralRepartitions(t *testing.T) {
	suite.Simulation(t)
	for name, tc := range map[string]struct {
		rule func(*metasrvpb.CreateRequest)
		at   []string
	}{
		"hash":    {func(*metasrvpb.CreateRequest) {}, nil},
		"range":   {ranged, []string{"h250"}},
		"no rule": {func(r *metasrvpb.CreateRequest) { r.PartitionRule = nil }, []string{"h250"}},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 4, neverDown, func(t *testing.T, c *scenario) {
				regions, backups := c.table("t", 2, 2, tc.rule), []*machine.View{machine.NewEmptyView(memory.ClusterID)}
				then := func(request *metasrvpb.StartProcedureRequest) {
					backups = append(backups, c.backUp())
					c.run(request)
					regions = c.awaitTidy(regions[0])
				}
				then(split(regions[0], tc.at...))
				then(truncate("t"))
				then(merge(regions[0]))
				then(split(regions[0], tc.at...))
				c.run(migrate(regions[0], 0, 0))
				time.Sleep(lease) // the replicas hear of the end of the move
				want := c.recordOfTable(regions[0])
				for i, backup := range backups {
					c.restoreFrom(backup)
					c.awaitTableState(regions[0], tableAdopted)
					c.confirm(false)
					c.wantRegions(regions)
					got := c.recordOfTable(regions[0])
					if !proto.Equal(got.Table.PartitionRule, want.Table.PartitionRule) || got.Route.NextRegionNumber != want.Route.NextRegionNumber ||
						!slices.Contains(got.Route.RequiredAbilities, metasrvpb.Ability_ABILITY_REPARTITION) {
						t.Errorf("backup %d has become %v, want %v", i, got, want)
					}
				}
				then(merge(regions[0]))
			})
		})
	}
}

// A switch is completed if the backup or any replica knows of it. Otherwise it is undone.
func TestRestoreDuringASwitch(t *testing.T) {
	suite.Simulation(t)
	for kind, request := range map[string]func(uint64) *metasrvpb.StartProcedureRequest{
		"split": func(id uint64) *metasrvpb.StartProcedureRequest { return split(id) }, "merge": merge,
		"truncate": func(uint64) *metasrvpb.StartProcedureRequest { return truncate("t") },
	} {
		for _, witness := range []string{"nobody", "the backup", "one region"} {
			t.Run(kind+"/"+witness, func(t *testing.T) {
				runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
					sources, backup := c.table("t", 4, 2), c.backUp()
					setMisses(rolesAbove(sources[3]), c.nodes...)
					if witness == "one region" {
						setMisses(rolesAbove(sources[3]+1), c.nodes...)
					}
					want := c.runToSwitch(sources[0], request(sources[0]))
					switch witness {
					case "nobody":
						want = sources
					case "the backup":
						backup = c.backUp()
					}
					c.restore(backup, time.Second)
					setMisses(nil, c.nodes...)
					c.confirm(false)
					c.wantRegions(want)
				})
			})
		}
	}
}

// Only a silent node has heard of a truncation. The region on the other node is sealed and
// complete, but must not bring its rows back.
func TestRestoreWaitsForTheWitnessOfATruncation(t *testing.T) {
	runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
		sources, backup := c.table("t", 2, 1), c.backUp()
		witness, other := c.leaderOf(sources[0]), c.leaderOf(sources[1])
		setMisses(rolesAbove(sources[1]), other)
		targets := c.runToSwitch(sources[0], truncate("t"))
		witness.kill()
		c.restoreFrom(backup)
		setMisses(nil, other)
		c.confirm(false)
		c.wantNoWrites(sources[1])
		table := c.awaitTableState(sources[0], tableWaits)
		if !contains(table.GetWaitsFor(), fmt.Sprint("a report of node ", witness.id), "was interrupted") || !contains(table.GetWouldLose(), "truncated rows") {
			t.Errorf("the table is listed as %v", table)
		}
		witness.start()
		c.wantRegions(targets)
	})
}

// One half of a split is on a silent node. The other half serves, and a placeholder waits.
func TestRestoreWaitsForAnUnknownRegion(t *testing.T) {
	for _, rebuild := range []bool{false, true} {
		runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
			regions, backup := c.table("t", 2, 1, ranged), c.backUp()
			if rebuild {
				backup = machine.NewEmptyView(memory.ClusterID)
			}
			late := c.leaderOf(regions[1]) // it keeps a replica without a lineage
			c.run(split(regions[0], "h250"))
			regions = c.awaitTidy(regions[0])
			c.run(migrate(regions[1], 0, 0))
			time.Sleep(lease)
			late.kill()
			c.restoreFrom(backup)
			c.confirm(false)
			c.changeLeader()
			time.Sleep(3 * lease)
			c.awaitWrites(regions[0])
			if table := c.awaitTableState(regions[0], tableWaits); !contains(table.GetWaitsFor(), "regions are still unknown") {
				t.Errorf("the table is listed as %v", table)
			}
			if v := c.healthStatus(); !contains(fmt.Sprint(v.Problems), "can't be written", "metactl quarantine show") {
				t.Errorf("the health status is %+v", v)
			}
			c.wantRefused(split(regions[0], "h100"), precondition("CANNOT_REPARTITION"))
			late.start()
			c.wantRegions(regions)
		})
	}
}

// The operator gives up the only node that has heard of a split. Its regions have higher numbers,
// but must not replace the source in a later restore.
func TestRestoreGivesUpASplit(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		sources, backup := c.table("t", 1, 2, ranged), c.backUp()
		witness, followers, _ := c.roles(sources[0])
		setMisses(rolesAbove(sources[0]), followers...)
		targets := c.runToSwitch(sources[0], split(sources[0], "h500"))
		witness.kill()
		c.restoreFrom(backup)
		setMisses(nil, followers...)
		c.awaitTableState(sources[0], tableWaits)
		for _, id := range targets {
			c.acceptLoss(id)
		}
		c.confirm(true)
		c.awaitLeases(sources...)
		followers[0].kill()
		c.restore(backup, time.Second)
		witness.start()
		c.eventually("the halves are adopted", func() bool { return slices.Equal(c.regionsOfTable(sources[0]), targets) })
		followers[0].start()
		c.eventually("the source is back", func() bool { return slices.Equal(c.regionsOfTable(sources[0]), sources) })
		c.confirm(true) // the source lacks its replica on the witness
		c.awaitLeases(sources...)
		c.eventually("the halves are dropped", func() bool { return witness.backup().replicas[targets[0]] == nil })
	})
}

// A later backup may name the regions of a cancelled split, which no datanode remembers.
func TestRegionNumbersDoNotRepeatAfterARestore(t *testing.T) {
	runScenario(t, 1, neverDown, func(t *testing.T, c *scenario) {
		region, backup := c.table("t", 1, 1)[0], c.backUp()
		id, resume := c.stopAfter(stepCopy, split(region))
		lost := c.procedure(id).GetTargetRegionIds()
		c.cancel(id)
		resume()
		c.wantEndState(id, cancelled)
		time.Sleep(lease)
		c.restoreFrom(backup)
		c.confirm(false)
		c.awaitWrites(region)
		if got := c.run(split(region)).GetTargetRegionIds(); slices.Min(got) <= slices.Max(lost) {
			t.Errorf("regions %v came after %v", got, lost)
		}
		later := c.table("later", 1, 1)[0]
		if got := c.run(split(later)).GetTargetRegionIds(); got[0] != later+1 {
			t.Errorf("region %d of a new table was split into %v", later, got)
		}
	})
}
