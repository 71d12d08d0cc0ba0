package regionsim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func setDropRetention(d time.Duration) *metasrvpb.ConfigureRequest {
	return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_DropRetentionMs{DropRetentionMs: uint64(d.Milliseconds())}}
}

func (c *cluster) isRetained(table uint64) bool {
	return catalog.StateIn(catalog.TableValue(c.quorum.View(), metasrv.TableID(table))) == metasrvpb.TableState_TABLE_STATE_RETAINED
}

// dropAndUndrop drops a table, may create another one with its name, and undrops it later. The
// checks of its regions go on, so their leaders must have every acknowledged write afterwards.
func (f *fault) dropAndUndrop() {
	f.mu.Lock()
	name, enough := f.tables[f.random.IntN(len(f.tables))], len(f.tables) >= 6
	f.mu.Unlock()
	var id uint64
	f.leading <- struct{}{} // a restore may lose the setting
	if f.configure("retain dropped tables", setDropRetention(maxSimulatedTime)) {
		f.ask("drop and retain table "+name, func(ctx context.Context, _ metasrvpb.ClusterClient) error {
			resp, err := f.operator.Router().Delete(ctx, &metasrvpb.DeleteRequest{TableName: clienttest.TableName(name)})
			if err == nil {
				id = resp.GetTableRoutes()[0].GetTable().GetId()
			}
			return err
		})
	}
	<-f.leading
	if id != 0 && f.random.IntN(3) == 0 && !enough {
		f.create(name)
	}
	if id != 0 && f.awaitEnd() {
		f.undrop(id)
	}
}

// undrop brings a table back, under another name if its own is taken.
func (c *cluster) undrop(id uint64) bool {
	return (&fault{cluster: c}).ask(fmt.Sprint("undrop table ", id), func(ctx context.Context, _ metasrvpb.ClusterClient) error {
		_, err := c.operator.Router().Undrop(ctx, &metasrvpb.UndropRequest{TableId: id})
		if errors.Is(err, metasrv.ErrTableExists) {
			_, err = c.operator.Router().Undrop(ctx, &metasrvpb.UndropRequest{TableId: id, NewTableName: fmt.Sprint("undropped", id)})
		}
		return err
	})
}

// undropAll brings all retained tables back, until the cluster ends.
func (c *cluster) undropAll() {
	for ok := true; ok; ok = c.pause(time.Second) {
		for id := range catalog.RetainedIDs(c.quorum.View(), 0, catalog.NoDeadline) {
			c.undrop(uint64(id))
		}
	}
}

// retain drops a table for the given time, and waits until its datanodes know that.
func (c *scenario) retain(name string, d time.Duration) {
	c.t.Helper()
	c.configure(setDropRetention(d))
	must(c.operator.Router().Delete(c.ctx, &metasrvpb.DeleteRequest{TableName: clienttest.TableName(name)}))(c)
	time.Sleep(interval)
}

// wantUndropped undrops the table of regions, and waits for writes, which check the earlier ones.
func (c *scenario) wantUndropped(regions ...uint64) {
	c.t.Helper()
	c.eventually("the table is undropped", func() bool { return c.undrop(tableOf(regions[0])) })
	c.awaitWrites(regions...)
}

func (c *scenario) anyNodeHas(region uint64) bool {
	return slices.ContainsFunc(c.nodes, func(n *datanode) bool { return n.has(region) })
}

// The client doesn't watch routes, so only the datanode can stop its writes.
func TestRetainedTableTakesNoWrites(t *testing.T) {
	withOldAndNewNodes(t, 2, func(t *testing.T, c *scenario, _ func(*datanode)) {
		region := c.table("t", 1, 2)[0]
		c.retain("t", time.Hour)
		c.wantNoWrites(region)
		if v := c.healthStatus(); v.State != health.Healthy || len(v.Notices) > 0 {
			t.Errorf("the status is %+v", v)
		}
		c.wantUndropped(region)
	})
}

// All datanodes of a retained table are replaced: one dies, and the other is drained and removed.
func TestRetainedTableOutlivesItsDatanodes(t *testing.T) {
	runScenario(t, 2, repairing, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 2, 2)
		c.retain("t", time.Hour)
		c.join()
		c.node(1).kill()
		c.awaitReplicated(regions, 2, 1)
		c.join()
		c.changeLeader()
		c.wantRefused(removeNode(2, false, false), notDrained)
		c.run(drain(2))
		c.run(removeNode(2, false, false))
		c.awaitReplicated(regions, 2, 2)
		c.wantUndropped(regions...)
	})
}

func TestLastCopyOfARetainedTableBlocksARemoval(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		dead := c.leaderOf(region)
		c.retain("t", time.Hour)
		c.bringDown(dead)
		c.wantRefused(removeNode(dead.id, true, false), lastReplica)
		if c.stats().GetUnservedRegions() != 1 {
			t.Errorf("the stats are %v", c.stats())
		}
		must(c.operator.Router().Purge(c.ctx, &metasrvpb.PurgeRequest{TableId: tableOf(region)}))(c)
		c.run(removeNode(dead.id, true, false))
	})
}

// The retention counts from the last drop. Neither a new setting nor a new leader changes it.
func TestRetentionEnds(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		c.retain("t", 20*time.Second)
		c.wantUndropped(region)
		c.retain("t", time.Minute)
		c.configure(setDropRetention(0))
		c.changeLeader()
		if time.Sleep(55 * time.Second); !c.isRetained(tableOf(region)) {
			t.Fatal("the table was purged early")
		}
		c.acceptLoss(region)
		c.within(10*time.Second, "the replicas are dropped", func() bool { return !c.anyNodeHas(region) })
	})
}

// The backup has two retained tables. One was undropped and written later, and the other purged.
func TestRestoreKeepsATableThatWasUndroppedLater(t *testing.T) {
	withOldAndNewNodes(t, 2, func(t *testing.T, c *scenario, _ func(*datanode)) {
		region, purged := c.table("t", 1, 2)[0], c.table("u", 1, 2)[0]
		c.retain("t", 30*time.Second)
		c.retain("u", 30*time.Second)
		c.table("u", 1, 2)
		backup := c.backUp()
		c.wantUndropped(region)
		c.acceptLoss(purged)
		c.within(time.Minute, "the table is purged", func() bool { return !c.anyNodeHas(purged) })
		c.restoreFrom(backup)
		c.confirm(false)
		time.Sleep(2 * time.Minute)
		if got := strings.Join(c.healthStatus().Notices, ""); !contains(got, "1 dropped table", "metactl table undrop --id 1024") {
			t.Errorf("the notices are %q", got)
		}
		c.wantUndropped(region)
		c.dropTable("u") // the later table still has the name
	})
}

// The backup is older than the drop, so the table is public again, and keeps its name.
func TestRestoreUndoesARetainedDrop(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		old := c.table("t", 1, 2)[0]
		backup := c.backUp()
		c.retain("t", time.Hour)
		later := c.table("t", 1, 2)[0]
		c.restoreFrom(backup)
		c.awaitWrites(old, later)
		if table := c.awaitTableState(later, tableAdopted); table.GetTableName().GetTableName() != "t_1025" {
			t.Errorf("the later table is listed as %v", table)
		}
	})
}
