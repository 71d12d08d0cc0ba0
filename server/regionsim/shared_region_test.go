package regionsim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/client/clienttest"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/objectlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// sharedStorage has the datanodes with a shared store, and the models of their tables. c.mu guards
// it.
type sharedStorage struct {
	store   storetest.Memory
	nodes   []*sharedNode
	regions []*sharedRegion
	// dropped has the tables that an operator has asked to purge.
	dropped map[metasrv.TableID]bool
}

// sharedRegion is the clients' record of a region in a shared store. c.mu guards it.
type sharedRegion struct {
	c  *cluster
	id metasrv.RegionID
	// routes has the last route to each node that has owned the region. Clients use all of them.
	routes   map[*sharedNode]*kit.Route
	writing  map[*sharedNode]bool
	attempts uint64
	// acknowledged has the ids of the writes that a log has accepted.
	acknowledged []uint64
	// epoch is that of the latest opening, and replayed has the writes that it found.
	epoch    uint64
	replayed map[uint64]bool
	// watermark is the number of writes that the latest opening had to find.
	watermark uint64
	// openedIn has the epochs in which a process has tried to open the region.
	openedIn []uint64
	// mayBeLost says that a restore need not bring the table back. See markUnopenedTables.
	mayBeLost bool
	// collectedIn is the highest epoch with a garbage collection.
	collectedIn uint64
	// last is when a client last got a response. longestGap is the longest time between two.
	last       time.Time
	longestGap time.Duration
}

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// sharedRegion returns the model of a region, or nil before its commit. c.mu is held.
func (c *cluster) sharedRegion(id metasrv.RegionID) *sharedRegion {
	if i := slices.IndexFunc(c.shared.regions, func(g *sharedRegion) bool { return g.id == id }); i >= 0 {
		return c.shared.regions[i]
	}
	return nil
}

func sharedTable(name string, regions uint32) *metasrvpb.CreateRequest {
	request := clienttest.HashTable(name, regions, 0)
	request.Storage = metasrvpb.StorageKind_STORAGE_KIND_SHARED
	return request
}

// createSharedTable creates a table as a frontend does, and starts clients that write to it.
func (c *cluster) createSharedTable(request *metasrvpb.CreateRequest) (created []*sharedRegion, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, 10*time.Second)
	defer cancel()
	creation, err := c.operator.Router().Create(ctx, request)
	if err != nil {
		return nil, err
	}
	route := creation.TableRoutes[0]
	commit := &metasrvpb.CommitTableRequest{TableId: route.Table.Id, CreationToken: route.CreationToken}
	for _, r := range route.RegionRoutes {
		peer := creation.Peers[r.LeaderPeerIndex]
		var node *shared.Node[*openRegion]
		if c.locked(func() { node = c.shared.nodes[peer.Id-firstSharedNode].serving() }); node == nil {
			return nil, errUnreachable
		}
		resp, err := node.CreateReplica(ctx, &datanodepb.CreateReplicaRequest{
			Route: &kit.Route{RegionId: r.Region.Id, ReplicaId: r.LeaderReplicaId}, Table: route.Table,
			Config: &metasrvpb.RegionConfig{
				RegionId: r.Region.Id, LeaderEpoch: r.LeaderEpoch, ConfVersion: r.ConfVersion, LeaderReplicaId: r.LeaderReplicaId,
				Replicas: []*metasrvpb.ReplicaConfig{{ReplicaId: r.LeaderReplicaId, Peer: peer, InSync: true}},
			},
		})
		if err != nil {
			return nil, err
		}
		commit.Replicas = append(commit.Replicas, &metasrvpb.CreatedReplica{
			RegionId: r.Region.Id, ReplicaId: r.LeaderReplicaId, NodeId: peer.Id, Incarnation: resp.Incarnation,
		})
		created = append(created, &sharedRegion{
			c: c, id: metasrv.RegionID(r.Region.Id), routes: map[*sharedNode]*kit.Route{}, writing: map[*sharedNode]bool{}, last: time.Now(),
		})
	}
	if _, err := c.operator.Catalog().CommitTable(ctx, commit); err != nil {
		return nil, err
	}
	c.locked(func() { c.shared.regions = append(c.shared.regions, created...) })
	for _, g := range created {
		c.work.Go(g.keepWriting)
	}
	return created, nil
}

// serving returns the kit of the node's process, or nil if it takes no requests. c.mu is held.
func (n *sharedNode) serving() *shared.Node[*openRegion] {
	if n.process == nil || n.asleep != nil {
		return nil
	}
	return n.process.node
}

// owner returns the node that owns the region in the state, or nil, and the route to it.
func (g *sharedRegion) owner() (n *sharedNode, route *kit.Route) {
	record, err := router.Route(g.c.quorum.View(), g.id.Table())
	region := router.FindRegion(record, g.id)
	if err != nil || leaderIn(region) == 0 {
		return nil, nil
	}
	g.c.locked(func() { n = g.c.shared.nodes[leaderIn(region)-firstSharedNode] })
	return n, &kit.Route{RegionId: region.RegionId, ReplicaId: region.LeaderReplicaId, LeaderEpoch: region.LeaderEpoch}
}

// keepWriting writes to the owner and to all former owners, until the cluster ends.
func (g *sharedRegion) keepWriting() {
	for c := g.c; c.pause(writePause); {
		owner, route := g.owner()
		c.locked(func() {
			if owner != nil {
				g.routes[owner] = route
			}
			g.checkLeases()
			for n, route := range g.routes {
				if node := n.serving(); node != nil && !g.writing[n] {
					g.writing[n], g.attempts = true, g.attempts+1
					id := g.attempts
					c.work.Go(func() { g.write(n, node, route, id) })
				}
			}
		})
	}
}

func (g *sharedRegion) write(n *sharedNode, node *shared.Node[*openRegion], route *kit.Route, id uint64) {
	ctx, cancel := context.WithTimeout(g.c.ctx, writeTimeout)
	defer cancel()
	err := node.Write(ctx, route, func(ctx context.Context, r *openRegion) (int, error) { return r.write(ctx, g, id) })
	g.c.locked(func() {
		if delete(g.writing, n); err == nil {
			g.longestGap, g.last = max(g.longestGap, time.Since(g.last)), time.Now()
		}
	})
}

// checkLeases checks that at most one process has a lease for the region. c.mu is held.
func (g *sharedRegion) checkLeases() {
	var holders []uint64
	for n, route := range g.routes {
		if n.process != nil && n.process.keeper.Lease(g.id, route.LeaderEpoch).Valid {
			holders = append(holders, n.id)
		}
	}
	if len(holders) > 1 {
		g.c.problem("region %s: nodes %v have leases at the same time", g.id, holders)
	}
}

// acknowledge records a write that the log of an epoch has accepted.
func (g *sharedRegion) acknowledge(epoch, id uint64) {
	g.c.locked(func() {
		if g.acknowledged = append(g.acknowledged, id); epoch < g.epoch && !g.replayed[id] && !g.c.shared.dropped[g.id.Table()] {
			g.c.problem("region %s: epoch %d has acknowledged write %d, which epoch %d lacks", g.id, epoch, id, g.epoch)
		}
	})
}

// checkOpening checks that an opening has found every acknowledged write.
func (c *cluster) checkOpening(n *sharedNode, info shared.RegionInfo, writes []byte, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.sharedRegion(info.Region)
	if g == nil || c.shared.dropped[g.id.Table()] {
		return
	}
	c.event("node %d opens region %s in epoch %d: %v", n.id, g.id, info.Epoch, err)
	if slices.Contains(g.openedIn, info.Epoch) {
		c.problem("region %s: node %d opens epoch %d, which was opened before", g.id, n.id, info.Epoch)
	}
	g.openedIn, g.mayBeLost = append(g.openedIn, info.Epoch), false
	if errors.Is(err, objectlog.ErrDamaged) || errors.Is(err, objectlog.ErrNoCheckpoint) {
		c.problem("region %s: node %d misses objects: %v", g.id, n.id, err)
	}
	if err != nil || info.Epoch < g.epoch {
		return
	}
	g.epoch, g.replayed = info.Epoch, map[uint64]bool{}
	g.watermark = info.Watermark.Seq
	for id := range slices.Chunk(writes, 8) {
		g.replayed[binary.BigEndian.Uint64(id)] = true
	}
	if i := slices.IndexFunc(g.acknowledged, func(id uint64) bool { return !g.replayed[id] }); i >= 0 {
		c.problem("region %s: node %d has opened epoch %d without the acknowledged write %d", g.id, n.id, info.Epoch, g.acknowledged[i])
	}
}

// checkPurge checks a deletion that is no garbage collection. It must be of a table that was
// dropped, or never committed.
func (c *cluster) checkPurge(n *sharedNode, key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.shared.regions {
		table := g.id.Table()
		if !c.shared.dropped[table] && slices.ContainsFunc(tablePrefixes(table), func(prefix string) bool { return strings.HasPrefix(key, prefix) }) {
			c.problem("region %s: node %d deletes %s, although the table was not dropped", g.id, n.id, key)
		}
	}
}

// tablePrefixes returns the prefixes of a table's data and of its definitions.
func tablePrefixes(table metasrv.TableID) []string {
	return []string{fmt.Sprintf("%d/%d/", uint64(memory.ClusterID), table), fmt.Sprintf("%d/catalog/%020d/", uint64(memory.ClusterID), table)}
}

// purgeShared drops a shared table without retaining it.
func (c *cluster) purgeShared(id metasrv.TableID) error {
	table, err := catalog.GetTable(c.quorum.View(), id)
	if err != nil {
		return err
	}
	c.locked(func() { c.shared.dropped[id] = true })
	ctx, cancel := context.WithTimeout(c.ctx, 5*time.Second)
	defer cancel()
	_, err = c.operator.Router().Delete(ctx, &metasrvpb.DeleteRequest{TableName: table.Name, TableId: uint64(id), Purge: true})
	return err
}

// markUnopenedTables marks the tables that backup lacks, and of which no region was ever opened.
// They have no rows, and the store may not know of their commit. c.mu is held.
func (c *cluster) markUnopenedTables(backup state.View) {
	opened := map[metasrv.TableID]bool{}
	for _, g := range c.shared.regions {
		// openedIn lacks an opening from before the reply to the commit.
		opened[g.id.Table()] = opened[g.id.Table()] || len(g.openedIn)+len(g.acknowledged) > 0
	}
	for _, g := range c.shared.regions {
		g.mayBeLost = !opened[g.id.Table()] && !isPublic(backup, g.id.Table())
	}
}

func isPublic(v state.View, table metasrv.TableID) bool {
	return catalog.StateIn(catalog.TableValue(v, table)) == metasrvpb.TableState_TABLE_STATE_PUBLIC
}

// unwrittenShared returns the regions of the tables that must exist, whose clients have had no
// response for the given time.
func (c *cluster) unwrittenShared(d time.Duration) (regions []metasrv.RegionID) {
	view := c.quorum.View()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.shared.regions {
		lost := g.mayBeLost && len(g.acknowledged) == 0 && !isPublic(view, g.id.Table())
		if !lost && !c.shared.dropped[g.id.Table()] && time.Since(g.last) > d {
			regions = append(regions, g.id)
		}
	}
	return regions
}

// watchSharedHealth checks that the cluster is not healthy while a shared region is long without
// writes, until the cluster ends.
func (c *cluster) watchSharedHealth() {
	for unreported := 0; c.pause(time.Second); {
		var limit time.Duration
		c.locked(func() { limit = 2*c.longestLease() + maxUnnamed })
		regions := c.unwrittenShared(limit)
		if len(regions) == 0 || time.Since(c.quorum.heardFrom()) < limit {
			unreported = 0
		} else if status, _, ok := c.health(); !ok || status.State != health.Healthy {
			unreported = 0
		} else if unreported++; unreported == 2*maxUnreported {
			c.locked(func() {
				c.problem("the cluster is healthy, although regions %v have not been written for %s", regions, limit)
			})
		}
	}
}

// checkSharedHealed checks that all shared regions are written, and that dropped tables are purged.
// It then restarts the nodes, so that checkOpening sees what the store has in the end.
func (c *cluster) checkSharedHealed() {
	await := func(what string) {
		wrong := func() bool {
			pending := slices.ContainsFunc(c.shared.regions, func(g *sharedRegion) bool {
				return catalog.StateIn(catalog.TableValue(c.quorum.View(), g.id.Table())) == metasrvpb.TableState_TABLE_STATE_DROPPING
			})
			return pending || len(c.unwrittenShared(time.Second)) > 0
		}
		for began := time.Now(); c.pause(2*time.Second) && wrong(); {
			if time.Since(began) > healLimit+time.Hour {
				said := fmt.Sprint(c.reportedRegionProblems(), c.reportedNodeProblems())
				regions := c.unwrittenShared(time.Second)
				c.locked(func() {
					c.problem("%s: the shared regions %v are not written, or a table is not purged; metasrv says %s", what, regions, said)
				})
				return
			}
		}
	}
	if len(c.shared.regions) == 0 {
		return
	}
	await("after the last fault")
	for _, n := range c.shared.nodes {
		if n.current() != nil {
			n.kill()
			n.start()
		}
	}
	await("after a restart of all nodes")
}
