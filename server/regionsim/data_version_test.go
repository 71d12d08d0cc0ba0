package regionsim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/clienttest"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

// program is what a datanode says about its build and its data versions.
type program struct {
	versions kit.DataVersions
	stored   uint32
}

func (p program) build() string {
	if !p.versions.IsDeclared() {
		return ""
	}
	return fmt.Sprint("v", p.versions.Highest)
}

func (p program) report() *metasrvpb.ProgramReport {
	if p.stored == 0 {
		return nil
	}
	return &metasrvpb.ProgramReport{StoredDataVersion: p.stored}
}

// supporting prepares a datanode that declares a range of data versions.
func supporting(lowest, highest uint32) func(*datanode) {
	return func(n *datanode) { n.program.versions = kit.DataVersions{Lowest: lowest, Highest: highest} }
}

// restartWith restarts a datanode with another program.
func (c *scenario) restartWith(n *datanode, prepare func(*datanode)) {
	n.kill()
	n.change(func() { prepare(n) })
	n.start()
	c.awaitRegistered(n)
}

// restartSharedWith restarts a datanode of a shared store with another program.
func (c *scenario) restartSharedWith(n *sharedNode, p program) {
	n.kill()
	c.locked(func() { n.program = p })
	n.start()
}

// cohort returns the only cohort.
func (c *scenario) cohort() *metasrvpb.Cohort {
	c.t.Helper()
	cohorts := must(c.api().GetDataVersions(c.ctx, &metasrvpb.GetDataVersionsRequest{}))(c).Cohorts
	if len(cohorts) != 1 {
		c.t.Fatalf("the cohorts are %v", cohorts)
	}
	return cohorts[0]
}

// wantDataVersion checks the version after the metasrv leader has had time to raise it.
func (c *scenario) wantDataVersion(want uint32) {
	c.t.Helper()
	time.Sleep(3 * time.Second)
	if got := c.cohort(); got.DataVersion != want {
		c.t.Fatalf("the cohort is {%v}, want version %d", got, want)
	}
}

func TestDataVersionRisesAfterTheLastUpgradeAndTheRelease(t *testing.T) {
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		first := c.join()
		last := c.join()
		c.table("t", 1, 2)
		c.restartWith(first, supporting(1, 3))
		c.wantDataVersion(1)
		if awaited := c.cohort().AwaitedNodes; len(awaited) != 1 || awaited[0].NodeId != last.id {
			t.Errorf("the version waits for %v", awaited)
		}
		must(c.api().HoldDataVersion(c.ctx, &metasrvpb.HoldDataVersionRequest{DataVersion: 2}))(c)
		c.restartWith(last, supporting(1, 3))
		c.wantDataVersion(2)
		c.changeLeader()
		c.wantDataVersion(2)
		must(c.api().ReleaseDataVersion(c.ctx, &metasrvpb.ReleaseDataVersionRequest{}))(c)
		c.wantDataVersion(3)
		if got := first.process.task.DataVersion(); got != 3 {
			t.Errorf("the datanode uses version %d", got)
		}
		c.wantEvents(ofKind("data_version"), "on local disks is held at 2", "rose from 1 to 2", "may rise again", "rose from 2 to 3")
	})
}

func TestDataVersionWaitsForTheClusterVersion(t *testing.T) {
	s := &schedule{latency: time.Millisecond, timeouts: noRepairs, version: 5}
	for _, problem := range problemsOf(t, s, 0, func(t *testing.T, c *scenario) {
		c.join(supporting(2, 3))
		c.wantDataVersion(1)
		if _, err := c.api().HoldDataVersion(c.ctx, &metasrvpb.HoldDataVersionRequest{}); refusalOf(err) != precondition("CLUSTER_VERSION") {
			t.Errorf("a hold: %v", err)
		}
		// A replica of version 1 would keep the version from ever rising.
		if _, err := c.createTable(clienttest.HashTable("early", 1, 1)); !errors.Is(err, metasrv.ErrTooFewDatanodes) {
			t.Errorf("a table on a datanode whose record lacks its versions: %v", err)
		}
		(&fault{cluster: c.cluster}).raiseVersion(machine.EntryVersion)
		c.wantDataVersion(3)
		c.table("t", 1, 1)
	}) {
		t.Error(problem)
	}
}

func TestDataVersionBindsCreationAndMoves(t *testing.T) {
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		first := c.join(supporting(1, 2))
		c.wantDataVersion(2)
		old := c.join()
		if _, err := c.createTable(clienttest.HashTable("t", 1, 0)); err == nil || !contains(err.Error(), "without the data version of their cohort (node 2") {
			t.Fatalf("a table with the default number of replicas: %v", err)
		}
		c.awaitStatus("node 2 gets no replicas", "supports only data version 1", `supports data version 2, such as "v2"`)
		second := c.join(supporting(1, 2))
		region := c.table("t", 1, 2)[0]
		c.wantRefused(add(region, old.id), lacksAbility)
		c.wantRefused(migrate(region, first.id, old.id), lacksAbility)
		id := c.start(drain(first.id))
		c.awaitBlocked(id, "without the data version of their cohort (node 2")
		c.restartWith(old, supporting(2, 2))
		c.wantEndState(id, done)

		c.restartWith(second, supporting(3, 3))
		c.wantRefused(split(region), lacksAbility)
		c.wantDataVersion(2)
		if !second.has(region) {
			t.Error("the datanode that is too new has lost its replica")
		}
	})
}

func TestDataVersionBindsTheBalancer(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 0, defaults, func(_ *testing.T, c *scenario) {
		c.join(withLoadReports, supporting(1, 2))
		regions := c.table("busy", 4, 1)
		c.wantDataVersion(2)
		c.join(withLoadReports)
		c.join(withLoadReports, supporting(1, 2))
		c.within(25*time.Minute, "node 3 leads half of the regions", func() bool { return c.ledBy(regions)[3] == 2 })
	})
}

func TestDataVersionBindsRepairs(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		c.join(supporting(1, 2))
		failed := c.join(supporting(1, 2))
		regions := c.table("t", 1, 2)
		c.wantDataVersion(2)
		old := c.join()
		c.bringDown(failed)
		time.Sleep(15 * time.Minute)
		if old.has(regions[0]) {
			t.Fatal("the region was repaired on a datanode without the data version")
		}
		c.restartWith(old, supporting(1, 2))
		c.eventually("the region is repaired", func() bool { return c.inSync(regions[0], old) })
	})
}

func TestDataVersionBindsSharedRegions(t *testing.T) {
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		nodes := c.joinShared(2)
		regions := c.sharedTable("t", 4)
		c.restartSharedWith(nodes[0], program{versions: kit.DataVersions{Lowest: 2, Highest: 2}})
		time.Sleep(3 * lease)
		c.awaitSharedWrites()
		if owned := ownedBy(nodes[1], regions); owned != len(regions) {
			t.Errorf("the datanode that supports the version has %d regions", owned)
		}
	})
}

func TestStatusNamesTheDataVersionThatAStoreLacks(t *testing.T) {
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		n := c.joinShared(1)[0]
		c.sharedTable("t", 4)
		current := program{versions: kit.DataVersions{Lowest: 1, Highest: 2}}
		c.restartSharedWith(n, current)
		c.wantDataVersion(2)
		c.restartSharedWith(n, program{})
		c.eventually("the status names the version", func() bool {
			return contains(fmt.Sprint(c.healthStatus().Causes), "needs a program that supports data version 2")
		})
		c.awaitStatus("4 regions can't be written")
		if problems := fmt.Sprint(c.healthStatus().Problems); contains(problems, "Start any datanode") {
			t.Errorf("the problems are %s", problems)
		}
		c.awaitProblem("needs a program that supports data version 2")
		c.restartSharedWith(n, current)
		c.awaitCleanStatus()
	})
}

func TestDataVersionAfterARestore(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		must(c.api().HoldDataVersion(c.ctx, &metasrvpb.HoldDataVersionRequest{}))(c)
		running := c.join(supporting(1, 3))
		silent := c.join(supporting(1, 3))
		backup := c.backUp()
		silent.kill()
		running.change(func() { running.program.stored = 2 })
		c.restoreFrom(backup)
		c.wantDataVersion(2)
		must(c.api().ReleaseDataVersion(c.ctx, &metasrvpb.ReleaseDataVersionRequest{}))(c)
		c.confirm(false)
		time.Sleep(time.Minute)
		c.wantDataVersion(2) // the silent datanode may have been rolled back since the backup
		c.restartWith(silent, supporting(1, 3))
		c.wantDataVersion(3)
	})
}

// A datanode without a disk learns the stored version only from a region that it opens.
func TestDataVersionOfASharedStoreAfterARebuild(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		n := c.joinShared(1)[0]
		c.sharedTable("t", 1)
		c.restartSharedWith(n, program{versions: kit.DataVersions{Lowest: 1, Highest: 2}})
		c.wantDataVersion(2)
		c.restartSharedWith(n, program{versions: kit.DataVersions{Lowest: 2, Highest: 3}})
		c.restore(machine.NewEmptyView(memory.ClusterID), time.Second)
		c.awaitMetasrv()
		(&fault{cluster: c.cluster}).raiseVersion(machine.EntryVersion)
		time.Sleep(3 * lease)
		c.awaitSharedWrites()
		c.wantDataVersion(1)
	})
}
