package regionsim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/clienttest"
	kit "github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/router"
)

func setDefaultMinInSync(n uint32) *metasrvpb.ConfigureRequest {
	return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_MinInSyncReplicas{MinInSyncReplicas: n}}
}

func twoInSync(r *metasrvpb.CreateRequest) { r.MinInSyncReplicas = 2 }

// requireInSync changes the minimum of in-sync replicas of the cluster or of a table.
func (f *fault) requireInSync() {
	n := []uint32{0, 1, 2, 2, 2, 3}[f.random.IntN(6)]
	if f.random.IntN(2) == 0 {
		f.configure(fmt.Sprintf("require %d in-sync replicas", n), setDefaultMinInSync(n))
		return
	}
	f.mu.Lock()
	name := f.tables[f.random.IntN(len(f.tables))]
	f.mu.Unlock()
	f.ask(fmt.Sprintf("require %d in-sync replicas for table %s", n, name), func(ctx context.Context, _ metasrvpb.ClusterClient) error {
		_, err := f.operator.Catalog().ChangeTable(ctx, &metasrvpb.ChangeTableRequest{
			TableName: clienttest.TableName(name), Changes: []*metasrvpb.TableChange{schema.SetMinInSync(n)},
		})
		return err
	})
}

func (c *cluster) minInSync(region uint64) int {
	return int(router.Stored(c.quorum.View(), metasrv.RegionID(region).Table()).MinInSync().Replicas)
}

// meetsMinInSync reports whether enough connected, working replicas are in sync. c.mu is held.
func (g *region) meetsMinInSync() bool {
	needed, working := g.c.minInSync(g.id), []uint64(nil)
	for _, r := range g.record().GetReplicas() {
		isSevered := func(other uint64) bool { return g.c.severed[pair(other, r.NodeId)] }
		if r.InSync && g.c.node(r.NodeId).canLead(g.id) && !slices.ContainsFunc(working, isSevered) {
			working = append(working, r.NodeId)
		}
	}
	return needed < 2 || len(working) >= needed
}

// checkCopies checks that an acknowledged write is on enough disks, if its leader has the current
// configuration. A node that was disturbed during the write may have lost its disk since. c.mu is
// held.
func (g *region) checkCopies(w attempt) {
	needed := g.c.minInSync(g.id)
	if own := w.p.disk.replicas[g.id]; needed < 2 || own == nil || own.conf != g.record().GetConfVersion() {
		return
	}
	copies := len(g.nodesWith(w.at))
	justDisturbed := func(n *datanode) bool {
		return !n.disturbed.Before(w.storedAt) && w.storedAt.Sub(n.undisturbed) < time.Second
	}
	if copies < needed && !slices.ContainsFunc(g.c.nodes, justDisturbed) {
		g.c.problem("region %d: node %d has acknowledged a write with %d of %d copies", g.id, w.p.n.id, copies, needed)
	}
}

// awaitReadOnly waits until region refuses writes for its minimum, and checks that reads work.
func (c *scenario) awaitReadOnly(region uint64, leader *datanode) {
	c.t.Helper()
	route := &kit.Route{RegionId: region, ReplicaId: leader.replicaID(region)}
	c.eventually("writes are refused", func() bool {
		c.mu.Lock()
		route.LeaderEpoch = leader.disk.replicas[region].epoch
		c.mu.Unlock()
		return errors.Is(leader.process.manager.CheckWrite(c.ctx, route), metasrv.ErrTooFewInSync)
	})
	if err := leader.process.manager.Read(c.ctx, route, func() error { return nil }); err != nil {
		c.t.Errorf("read: %v", err)
	}
}

func TestMinInSyncRefusesWritesAndServesReads(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 0, twoInSync)[0]
		leader, followers, _ := c.roles(region)
		c.eventually("one datanode may fail", func() bool { return contains(c.healthStatus().String(), "1 more datanode may fail") })
		c.bringDown(followers[0])
		c.awaitWrites(region)
		c.eventually("no datanode may fail", func() bool { return *c.healthStatus().DatanodeFailures == 0 })
		followers[1].kill()
		time.Sleep(writePause)
		before := c.writes(region)
		c.awaitReadOnly(region, leader)
		c.awaitStatus("1 region is below the minimum of in-sync replicas", "Start node")
		c.awaitProblem("requires 2 in-sync replicas, and it has 1")

		resume := c.stopMetasrv()
		time.Sleep(3 * lease)
		c.awaitReadOnly(region, leader)
		resume()
		if c.writes(region) != before {
			t.Error("a write was acknowledged with one copy")
		}
		c.alter("t", schema.SetMinInSync(1))
		c.awaitWrites(region)
		c.alter("t", schema.SetMinInSync(2))
		c.awaitReadOnly(region, leader)
		followers[0].start()
		c.awaitWrites(region)
	})
}

func TestRollbackOfReplicasKeepsAnExplicitMinimum(t *testing.T) {
	runScenario(t, 2, repairing, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		id := c.start(setReplicas("t", 3))
		c.awaitReplicated([]uint64{region}, 2, 0)
		c.alter("t", schema.SetMinInSync(2))
		c.cancel(id)
		if c.awaitEnd(id); c.minInSync(region) != 2 || len(c.layout(region).inSync) != 2 {
			t.Errorf("the region is %+v, and needs %d", c.layout(region), c.minInSync(region))
		}
	})
}

func TestDefaultMinInSyncReachesExistingTables(t *testing.T) {
	runShrinking(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		one, two, own := c.table("one", 1, 1)[0], c.table("two", 1, 2)[0], c.table("own", 1, 2)[0]
		old := c.join(func(n *datanode) { n.oldRelease = true })
		mixed := c.table("mixed", 1, 3)[0]
		await := func(want ...int) {
			t.Helper()
			c.eventually(fmt.Sprint("the minimums are ", want), func() bool {
				return slices.Equal(want, []int{c.minInSync(one), c.minInSync(two), c.minInSync(own), c.minInSync(mixed)})
			})
		}
		c.alter("own", schema.SetMinInSync(1))
		c.wantAlterRefused("mixed", schema.SetMinInSync(2), metasrv.ErrNodeLacksAbility, "datanode 3", "min_in_sync")
		c.wantAlterRefused("two", schema.SetMinInSync(3), metasrv.ErrInvalidArgument, "set-replicas")
		c.configure(setDefaultMinInSync(2))
		await(0, 2, 1, 0)
		c.awaitStatus("doesn't apply to 1 table yet", "datanode 3")
		c.awaitStatus("writes to 2 tables need all replicas", "set-replicas greptime.public.one 3")
		c.wantRefused(setReplicas("two", 1), invalid("replicas"))
		c.wantRefused(remove(two, 1), precondition("LAST_REPLICA"))
		c.wantRefused(add(two, old.id), precondition("NODE_LACKS_ABILITY"))

		old.kill()
		old.change(func() { old.oldRelease = false })
		old.start()
		c.run(setReplicas("one", 3))
		await(2, 2, 1, 2)
		if later := c.table("later", 1, 0)[0]; c.minInSync(later) != 2 || len(c.layout(later).inSync) != 3 {
			t.Errorf("a new table is %+v, and needs %d", c.layout(later), c.minInSync(later))
		}
		c.configure(setDefaultMinInSync(1))
		await(0, 0, 1, 0)
	})
}

func TestMinInSyncSurvivesASplitAndRestores(t *testing.T) {
	runShrinking(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		withoutTable := c.backUp()
		region := c.table("t", 1, 2)[0]
		backups := []*machine.View{c.backUp(), withoutTable}
		c.alter("t", schema.SetMinInSync(2))
		time.Sleep(interval)
		for i, backup := range backups {
			c.restoreFrom(backup)
			c.awaitWrites(region)
			if c.confirm(false); c.minInSync(region) != 2 {
				t.Errorf("after restore %d, the minimum is %d", i, c.minInSync(region))
			}
		}
		c.run(split(region))
		target := c.awaitTidy(region)[0]
		leader, followers, _ := c.roles(target)
		followers[0].kill()
		c.awaitReadOnly(target, leader)
	})
}

func TestSlowFollowerStaysIfTheMinimumNeedsIt(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2, twoInSync)[0]
		_, followers, _ := c.roles(region)
		followers[0].suffer(diskIsSlow, 0)
		c.awaitStatus("is slow")
		time.Sleep(10 * time.Second)
		c.awaitWrites(region)
	})
}

func TestUncleanFailoverIsNoOption(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		c.table("t", 1, 1)
		c.wantAlterRefused("t", schema.SetOption("unclean_failover", "true"), metasrv.ErrInvalidArgument, "metactl region recover")
	})
}
