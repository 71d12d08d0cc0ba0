package regionsim

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

func TestAlterSurvivesARestore(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 3, 2)
		backups := []*machine.View{machine.NewEmptyView(memory.ClusterID), c.backUp()}
		c.alter("t", addField("a"), addField("b"))
		backups = append(backups, c.backUp())
		c.alter("t", schema.DropColumn("a"), schema.RenameColumn("b", "a"), addField("b"), schema.RenameTable("u"))
		for _, backup := range backups {
			c.restoreFrom(backup)
			c.wantFields("u", "a#4 b#5")
			c.awaitWrites(regions...)
			c.checkSchemas()
		}
	})
}

func TestAlterWaitsForARestoredTable(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		n, backup := c.leaderOf(region), c.backUp()
		c.alter("t", addField("a"))
		n.kill()
		c.restoreFrom(backup)
		c.confirm(false)
		c.wantAlterRefused("t", addField("b"), metasrv.ErrSchemaNotRestored, "quarantine show")
		n.start()
		c.eventually("the table can be changed", func() bool {
			_, err := c.tryAlter("t", schema.SetOption("k", "v"))
			return err == nil
		})
		c.wantFields("t", "a#3")
	})
}

func TestAlteredNamesSurviveARestore(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		create := func(name string) uint64 { return tableOf(c.table(name, 1, 1)[0]) }
		want := map[string]uint64{"b": create("a"), "a": create("b"), "c_old": create("c"), "e": create("d")}
		create("e")
		backup := c.backUp()
		c.dropTable("e")
		for _, names := range [][2]string{{"a", "x"}, {"b", "a"}, {"x", "b"}, {"c", "c_old"}, {"d", "e"}} {
			c.alter(names[0], schema.RenameTable(names[1]))
		}
		want["c"] = create("c")
		c.restoreFrom(backup)
		for name, id := range want {
			if got := c.tableNamed(name).Id; got != id {
				t.Errorf("the name %s belongs to table %d, want %d", name, got, id)
			}
		}
	})
}

// missedByRestore drops column a and adds b. Only an out-of-sync replica learns of that, and its
// node is down during a restore.
func (c *scenario) missedByRestore() (region uint64, down *datanode) {
	region = c.table("t", 1, 2)[0]
	c.alter("t", addField("a"))
	leader, followers, _ := c.roles(region)
	c.fallBehind(region, followers[0])
	backup := c.backUp()
	leader.change(func() { leader.misses = schemaInstructions })
	c.alter("t", schema.DropColumn("a"), addField("b"))
	followers[0].kill()
	c.restoreFrom(backup)
	leader.change(func() { leader.misses, followers[0].stalled = nil, false })
	c.confirm(false)
	c.wantFields("t", "a#3")
	return region, followers[0]
}

func TestAlterIsAdoptedFromALateNode(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		_, n := c.missedByRestore()
		n.start()
		time.Sleep(3 * lease)
		c.wantFields("t", "b#4")
		c.checkSchemas()
	})
}

// The late replica has erased a column that the table still has, so it must never lead.
func TestAlterAfterAMissedOne(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region, n := c.missedByRestore()
		if id := c.alter("t", addField("c")).Schema.LastColumnId; id <= 4 {
			t.Errorf("column id %d is used again", id)
		}
		n.start()
		c.eventually("the status names the replica", func() bool { return c.statusSays(`"a" was dropped before`) })
		if time.Sleep(lease); c.inSync(region, n) {
			t.Error("the replica is in sync")
		}
		c.run(migrate(region, n.id, 0))
		c.eventually("the problem ends", func() bool { return !c.statusSays("schema") })
	})
}

func TestAlterDuringASplit(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		backup := c.backUp()
		id, resume := c.stopAfter(stepCopy, split(region))
		time.Sleep(interval) // the targets exist
		c.alter("t", addField("a"), schema.EnsureKeyColumn("zone"), schema.RenameTable("u"))
		resume()
		c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_DONE)
		targets := c.awaitTidy(region)
		c.checkSchemas()
		c.restoreFrom(backup)
		c.awaitWrites(targets...)
		c.wantFields("u", "a#3 zone#4")
	})
}
