package regionsim

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// wrongClock sets the clock of a datanode, or of metasrv as that node hears it, 40 days off.
func (f *fault) wrongClock() {
	n := f.randomNode(func(n *datanode) bool { return n.clockOffset == 0 && n.leaderClockOffset == 0 })
	if n == nil {
		return
	}
	clock, offset := []*time.Duration{&n.clockOffset, &n.leaderClockOffset}[n.id%2], []time.Duration{40, 40, -40}[f.random.IntN(3)]*24*time.Hour
	f.note("the clocks of node %d and of metasrv differ by %s", n.id, offset)
	n.change(func() { *clock = offset })
	f.pause(f.duration)
	n.change(func() { *clock = 0 })
}

// truncateFor truncates a table as a frontend does, but gives up after timeout.
func (c *cluster) truncateFor(name string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	c.requestDeletion(c.idOf(name), timeout)
	err := c.operator.TruncateTable(ctx, catalog.NameOf(clienttest.TableName(name)))
	c.note("a frontend has truncated table %s: %v", name, err)
	return err
}

func (c *cluster) rename(from, to string) (*metasrvpb.RenameTableResponse, error) {
	ctx, cancel := context.WithTimeout(c.ctx, 5*time.Second)
	defer cancel()
	resp, err := c.operator.Catalog().RenameTable(ctx, &metasrvpb.RenameTableRequest{TableName: clienttest.TableName(from), NewTableName: to})
	c.note("table %s is renamed to %s: %v", from, to, err)
	return resp, err
}

func (f *fault) tableName() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.tables[f.random.IntN(len(f.tables))]
}

// swapNames swaps the names of two tables, while a truncation of the first waits for a move.
func (f *fault) swapNames() {
	var truncation sync.WaitGroup
	defer truncation.Wait()
	f.leading <- struct{}{} // the truncation must find the table that has the name now
	defer func() { <-f.leading }()
	a, b := f.tableName(), f.tableName()
	regions := readPlan(f.quorum.View()).table(f.idOf(a)).Route.GetRegions()
	if len(regions) == 0 || !f.isAnswering() {
		return
	}
	f.ask("move a region of table "+a, func(ctx context.Context, c metasrvpb.ClusterClient) error {
		_, err := c.StartProcedure(ctx, migrate(regions[0].RegionId, 0, 0))
		return err
	})
	truncation.Go(func() { _ = f.truncateFor(a, 20*time.Second) })
	f.pause(200 * time.Millisecond)
	for _, names := range [][2]string{{a, "swapped"}, {b, a}, {"swapped", b}} {
		_, _ = f.rename(names[0], names[1])
	}
}

// isAnswering reports whether the operator reaches a metasrv leader that renames no restored
// tables.
func (f *fault) isAnswering() bool {
	return !router.HasUnreconciledTables(f.quorum.View()) && f.ask("read the settings", func(ctx context.Context, c metasrvpb.ClusterClient) error {
		_, err := c.GetConfig(ctx, &metasrvpb.GetConfigRequest{})
		return err
	})
}

// abandonTruncation gives a truncation up at any step. Sometimes metasrv fails before that.
func (f *fault) abandonTruncation() {
	f.leading <- struct{}{}
	defer func() { <-f.leading }()
	if !f.isAnswering() {
		return
	}
	_ = f.truncateFor(f.tableName(), f.upTo(400*time.Millisecond))
	if f.random.IntN(2) == 0 {
		f.note("metasrv has no leader for some time")
		defer f.stopMetasrv()()
		f.pause(f.duration % (30 * time.Second))
	}
}

// images returns a copy of each node's disk.
func (c *cluster) images() map[*datanode]*disk {
	c.mu.Lock()
	defer c.mu.Unlock()
	images := map[*datanode]*disk{}
	for _, n := range c.nodes {
		images[n] = n.disk.clone()
	}
	return images
}

// rollBack calls stopOnImages, and starts the nodes one by one.
func (c *cluster) rollBack(table uint64, images map[*datanode]*disk, gap time.Duration) {
	for _, n := range c.stopOnImages(table, images) {
		n.start()
		c.pause(gap)
	}
}

// stopOnImages stops and returns the running nodes, and sets their replicas of a table back to
// images. From then on, only the deletions of the table are checked.
func (c *cluster) stopOnImages(table uint64, images map[*datanode]*disk) []*datanode {
	c.mu.Lock()
	nodes := slices.DeleteFunc(slices.Clone(c.nodes), func(n *datanode) bool { return !running(n) || images[n] == nil })
	c.event("the disks of table %d are rolled back", table)
	c.mu.Unlock()
	for _, n := range nodes {
		n.kill()
	}
	c.mu.Lock()
	c.deletionsOf(table).rolledBack = !c.hasAcceptedLoss(table)
	for _, g := range c.regions {
		g.lossAccepted = g.lossAccepted || g.table == table
	}
	for _, n := range nodes {
		maps.DeleteFunc(n.disk.replicas, func(id uint64, _ *replica) bool { return tableOf(id) == table })
		maps.DeleteFunc(images[n].replicas, func(id uint64, _ *replica) bool { return tableOf(id) != table })
		maps.Copy(n.disk.replicas, images[n].replicas)
	}
	c.mu.Unlock()
	return nodes
}

// deleteWatermarks removes the stored watermarks of nodes, if there is a metasrv leader.
func (c *cluster) deleteWatermarks(nodes ...*datanode) {
	cmd := &storagepb.StoreWatermarks{}
	for _, n := range nodes {
		cmd.Nodes = append(cmd.Nodes, &storagepb.WatermarksRecord{NodeId: n.id})
	}
	leader, _ := c.leader()
	_, _ = c.quorum.propose(c.ctx, leader, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_STORE_WATERMARKS, Payload: cmd})
}

// rollBackUnseen is rollBack during an outage of metasrv, in a cluster so large that the
// watermarks were not stored yet. So no metasrv leader knows how long the logs were.
func (c *cluster) rollBackUnseen(table uint64, images map[*datanode]*disk) {
	c.deleteWatermarks(slices.Collect(maps.Keys(images))...)
	defer c.stopMetasrv()()
	c.rollBack(table, images, 0)
}

// oldDisksAfterSplit splits a new table, and sets all its replicas back to before the switch.
func (f *fault) oldDisksAfterSplit() {
	f.oldDisksAfter("split", func(ctx context.Context, region uint64) (*metasrvpb.Procedure, error) {
		return f.operator.SplitRegion(ctx, metasrv.RegionID(region))
	}, func(table uint64, images map[*datanode]*disk) {
		f.rollBack(table, images, f.upTo(300*time.Millisecond))
	})
}

// oldDisksAfterMove moves a replica of a new table, and sets all its replicas back to before the
// end of the move.
func (f *fault) oldDisksAfterMove() {
	f.oldDisksAfter("move", func(ctx context.Context, region uint64) (*metasrvpb.Procedure, error) {
		resp, err := f.operator.Cluster().StartProcedure(ctx, migrate(region, 0, 0))
		return resp.GetProcedure(), err
	}, func(table uint64, images map[*datanode]*disk) {
		f.leading <- struct{}{}
		defer func() { <-f.leading }()
		if !f.recordsForks() {
			f.excuseUnevenImages(table, images)
		}
		f.rollBackUnseen(table, images)
	})
}

// excuseUnevenImages allows the deletion of the rows that only some of the table's images have.
// Without a fork, a removed replica is dropped even if it has rows that the leader's image lacks.
func (c *cluster) excuseUnevenImages(table uint64, images map[*datanode]*disk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	replicas, copies := 0, map[row]int{}
	for _, image := range images {
		for _, r := range image.replicas {
			if tableOf(r.region) != table {
				continue
			}
			replicas++
			for _, stored := range rowsIn(r.region, r.log) {
				copies[stored]++
			}
		}
	}
	maps.DeleteFunc(c.deletionsOf(table).storedAt, func(r row, _ time.Time) bool { return copies[r] < replicas })
}

// oldDisksAfter runs a procedure on a new table, and then passes earlier images to rollBack.
func (f *fault) oldDisksAfter(
	verb string, start func(ctx context.Context, region uint64) (*metasrvpb.Procedure, error), rollBack func(table uint64, images map[*datanode]*disk),
) {
	name := fmt.Sprint("old", f.random.Uint32())
	regions, err := f.createTable(clienttest.HashTable(name, 1, 1+f.random.Uint32N(2)))
	if err != nil {
		return
	}
	table := regions[0].table
	f.pause(2 * time.Second)
	images := f.images()
	if !f.ask(verb+" table "+name, func(ctx context.Context, _ metasrvpb.ClusterClient) error {
		p, err := start(ctx, regions[0].id)
		if err != nil {
			return err
		}
		if f.stays && f.pause(f.upTo(fillTime)) {
			images = f.images()
		}
		return f.operator.AwaitProcedure(ctx, p)
	}) {
		return
	}
	rollBack(table, images)
	f.purgeLater(name, table)
}

// recordsForks reports whether the cluster version and all datanodes support forks. Without them,
// nothing saves the writes that a leader on an unrecognized image lacks.
func (c *cluster) recordsForks() bool {
	c.mu.Lock()
	released := slices.ContainsFunc(c.nodes, func(n *datanode) bool { return n.oldRelease })
	c.mu.Unlock()
	return !released && c.quorum.View().ClusterVersion() >= watermark.MinVersion
}

// unseenOldDisk starts one replica of a new table on an image that nobody can recognize. The other
// replicas return later.
func (f *fault) unseenOldDisk() {
	if !f.recordsForks() {
		return // the releases lose these rows
	}
	name := fmt.Sprint("old", f.random.Uint32())
	regions, err := f.createTable(clienttest.HashTable(name, 1, 2+f.random.Uint32N(2)))
	if err != nil {
		return
	}
	defer f.purgeLater(name, regions[0].table)
	f.pause(f.upTo(2 * time.Second))
	old := f.images()
	f.pause(f.upTo(5 * time.Second))
	f.leading <- struct{}{}
	images := f.images()
	maps.DeleteFunc(images, func(n *datanode, d *disk) bool { return old[n] == nil || d.replicas[regions[0].id] == nil })
	nodes := slices.SortedFunc(maps.Keys(images), func(a, b *datanode) int { return cmp.Compare(a.id, b.id) })
	var first *datanode
	if len(nodes) > 0 {
		first = nodes[f.random.IntN(len(nodes))]
		images[first] = old[first]
	}
	f.deleteWatermarks(nodes...)
	resume := f.stopMetasrv()
	stopped := f.stopOnImages(regions[0].table, images)
	resume()
	<-f.leading
	if slices.Contains(stopped, first) {
		first.start()
		f.pause(f.upTo(30 * time.Second))
	}
	for _, n := range stopped {
		n.start()
	}
}

// purgeLater gives a table the time to delete wrong rows, and then drops it.
func (f *fault) purgeLater(name string, table uint64) {
	f.pause(quietPeriod)
	f.requestDeletion(table, maxSimulatedTime)
	f.mu.Lock()
	for _, g := range f.regions {
		g.lossAccepted = g.lossAccepted || g.table == table
	}
	f.mu.Unlock()
	f.ask("drop table "+name, func(ctx context.Context, _ metasrvpb.ClusterClient) error {
		_, err := f.operator.Router().Delete(ctx, &metasrvpb.DeleteRequest{TableName: clienttest.TableName(name), TableId: table, Purge: true})
		return err
	})
}
