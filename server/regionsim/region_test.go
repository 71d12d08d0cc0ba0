package regionsim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	kit "github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	// writePause is the pause between two writes to a region. writeTimeout is how long a client
	// waits for a write.
	writePause   = 100 * time.Millisecond
	writeTimeout = 2 * time.Second
)

var errNoLeader = errors.New("the route names no leader")

// region is the clients' record of the writes to one region. c.mu guards it.
type region struct {
	c         *cluster
	id, table uint64
	ancestry
	// writes is the number of attempted writes.
	writes uint64
	// acknowledged has the acknowledged writes, oldest first.
	acknowledged []logPosition
	// epoch and last are the epoch and the time of the latest acknowledged write.
	epoch uint64
	last  time.Time
	// retained is the last time at which the table was seen in state RETAINED.
	retained time.Time
	// routeEpoch is the epoch in the last route that the client has got.
	routeEpoch atomic.Uint64
	// longestGap is the longest time between two acknowledged writes.
	longestGap time.Duration
	// checked is the process and the epoch whose log was compared with all acknowledged writes.
	checked leadership
	// leader is the node that the client writes to, or 0.
	leader uint64
	// lossAccepted is set if the region has lost a disk that it needed. Then it is no longer
	// checked.
	lossAccepted bool
	// lastErr is the error of the latest attempt.
	lastErr error
	// led is the latest epoch in which a replica has begun to lead. eligible has the replicas that
	// have been in sync at any time since an active leader last changed the in-sync set.
	led      uint64
	eligible map[uint64]bool
	// outOfSyncSince has the times since which replicas are out of sync. unreported is the number
	// of successive checks in which metasrv has not reported a problem of the region.
	outOfSyncSince map[uint64]time.Time
	unreported     int
}

// logPosition is the position of an acknowledged write in the log of its region.
type logPosition struct {
	length int
	write  uint64
}

// createTable creates a table as a frontend does, and starts clients that write to its regions.
func (c *cluster) createTable(request *metasrvpb.CreateRequest) ([]*region, error) {
	ctx, cancel := context.WithTimeout(c.ctx, 30*time.Second)
	defer cancel()
	creation, err := c.operator.Router().Create(ctx, request)
	if err != nil {
		return nil, err
	}
	route := creation.GetTableRoutes()[0]
	commit := &metasrvpb.CommitTableRequest{TableId: route.GetTable().GetId(), CreationToken: route.GetCreationToken()}
	var created []*region
	c.mu.Lock()
	for _, r := range route.GetRegionRoutes() {
		config := &metasrvpb.RegionConfig{
			RegionId: r.GetRegion().GetId(), LeaderEpoch: r.GetLeaderEpoch(), ConfVersion: r.GetConfVersion(), LeaderReplicaId: r.GetLeaderReplicaId(),
		}
		place := func(peer, id uint64, role metasrvpb.ReplicaRole) {
			n := c.node(creation.GetPeers()[peer].GetId())
			config.Replicas = append(config.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: id, Peer: creation.GetPeers()[peer], InSync: true})
			if !n.reachesMetasrv() || n.process.checkWritable() != nil {
				return // the commit is refused
			}
			n.disk.replicas[config.RegionId] = &replica{region: config.RegionId, id: id, role: role, table: route.GetTable()}
			n.disk.replicas[config.RegionId].applyConfig(config)
			commit.Replicas = append(commit.Replicas, &metasrvpb.CreatedReplica{
				RegionId: r.GetRegion().GetId(), ReplicaId: id, NodeId: n.id, Incarnation: n.process.task.Incarnation(),
			})
		}
		place(r.GetLeaderPeerIndex(), r.GetLeaderReplicaId(), leaderRole)
		for i, peer := range r.GetFollowerPeerIndexes() {
			place(peer, r.GetFollowerReplicaIds()[i], followerRole)
		}
		hosts := hostsIn(partition.KeysOf(route.GetTable().GetPartitionRule(), r.GetRegion().GetPartitionNumber()), route.GetTable())
		created = append(created, &region{c: c, hosts: hosts, id: config.RegionId, table: route.GetTable().GetId()})
	}
	c.mu.Unlock()
	if _, err := c.operator.Catalog().CommitTable(ctx, commit); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tables = append(c.tables, request.GetTableName().GetTableName())
	for _, g := range created {
		c.begin(g)
	}
	return created, nil
}

// begin starts the clients of a region. c.mu is held.
func (c *cluster) begin(g *region) {
	g.last, g.outOfSyncSince = time.Now(), map[uint64]time.Time{}
	c.regions = append(c.regions, g)
	c.work.Go(g.write)
}

// write writes to the region until the cluster ends. It uses the region leader in the route.
func (g *region) write() {
	var node, cached uint64
	var retryAt time.Time
	for ok := true; ok; ok = g.c.pause(writePause) {
		var err error
		if cached != 0 && time.Now().Before(retryAt) && g.c.inLongOutage.Load() {
			node = cached
		} else if node == 0 {
			node, err = g.route()
		}
		if err != nil && cached != 0 && !errors.Is(err, errNoLeader) && !errors.Is(err, metasrv.ErrTableNotFound) {
			node, err = cached, nil // as client.RouteCache does
			retryAt = time.Now().Add(3 * time.Second)
		}
		if cached = node; err == nil {
			request := g.c.frontend.NewRequest()
			err = request.Attempt(metasrv.RegionID(g.id), client.Endpoint{NodeID: metasrv.NodeID(node)}, func() error { return g.writeTo(node) })
			request.End()
		}
		g.c.mu.Lock()
		if g.lastErr = err; err != nil {
			node = 0
		}
		g.leader = node
		replaced := len(g.targets) > 0
		g.c.mu.Unlock()
		if replaced {
			return
		}
	}
}

// route returns the node of the region leader in the route.
func (g *region) route() (uint64, error) {
	ctx, cancel := context.WithTimeout(g.c.ctx, time.Second)
	defer cancel()
	if g.id == groupLog {
		return g.c.groupWriter(ctx)
	}
	resp, err := g.c.operator.Router().Route(ctx, &metasrvpb.RouteRequest{TableIds: []uint64{g.table}})
	if err != nil {
		return 0, err
	}
	if len(resp.GetTableRoutes()) == 0 {
		return 0, metasrv.ErrTableNotFound
	}
	for _, r := range resp.GetTableRoutes()[0].GetRegionRoutes() {
		if i := r.GetLeaderPeerIndex(); r.GetRegion().GetId() == g.id && i < uint64(len(resp.GetPeers())) {
			g.routeEpoch.Store(r.GetLeaderEpoch())
			return resp.GetPeers()[i].GetId(), nil
		}
	}
	return 0, errNoLeader
}

// writeTo sends a write to a node, and waits for the response as a client does.
func (g *region) writeTo(node uint64) error {
	c := g.c
	p := c.dialFromFrontend(node)
	if p == nil {
		return fmt.Errorf("node %d: %w", node, errUnreachable)
	}
	response := make(chan error, 1)
	c.work.Go(func() { response <- p.write(g) })
	select {
	case err := <-response:
		if err != nil {
			return fmt.Errorf("node %d: %w", node, err)
		}
		return nil
	case <-time.After(writeTimeout):
		return fmt.Errorf("node %d does not respond within %s", node, writeTimeout)
	case <-c.ctx.Done():
		return c.ctx.Err()
	}
}

// write makes one write, in the epoch that the replica has.
func (p *process) write(g *region) error {
	route, w := &kit.Route{RegionId: g.id}, attempt{}
	var groupWrite client.GroupWrite
	var schema *metasrvpb.TableSchema
	err := cmp.Or(p.awaitResume(), p.locked(func() (err error) {
		if r := p.disk.replicas[g.id]; r != nil {
			route.ReplicaId, route.LeaderEpoch = r.id, r.epoch
		}
		if g.c.isRetained(g.table) { // no client can learn a later epoch
			route.LeaderEpoch = g.routeEpoch.Load()
		}
		if p.writing[g.id] {
			return errors.New("another write is under way")
		}
		if g.id == groupLog && p.writer != nil {
			groupWrite, err = p.writer.BeginWrite()
		}
		p.writing[g.id] = err == nil
		return err
	}))
	if err != nil {
		return err
	}
	err = p.manager.Write(p.ctx, route, func(a kit.Append) error {
		if err := p.syncRows(g.id); err != nil {
			return err
		}
		return p.locked(func() error {
			r := p.disk.replicas[g.id]
			if err := p.checkWritable(); err != nil || r == nil {
				return cmp.Or(err, kit.ErrNotFound)
			}
			g.writes++
			r.log, r.committed = append(r.log, record{epoch: a.Epoch, write: g.writes, host: g.hostOf(g.writes)}), max(r.committed, int(a.Committed))
			p.recordKey(g.id, g.hostOf(g.writes))
			w = g.beginAttempt(leadership{p, a.Epoch}, r)
			schema = r.table.GetSchema()
			return nil
		})
	})
	return p.locked(func() error {
		if delete(p.writing, g.id); err == nil && g.id == groupLog {
			err = groupWrite.End(g.nodesWith(w.at))
		}
		if err == nil {
			g.acknowledge(w)
			g.checkSchemaOfWrite(w, schema)
			p.written[g.id]++
		}
		return err
	})
}

// nodesWith returns the nodes that have stored a write. c.mu is held.
func (g *region) nodesWith(at logPosition) (nodes []uint64) {
	for _, n := range g.c.nodes {
		if r := n.disk.replicas[g.id]; r != nil && r.lacks([]logPosition{at}) == 0 {
			nodes = append(nodes, n.id)
		}
	}
	return nodes
}

// hasLease reports whether the process, which may be nil, has a lease for a region or the group.
func (p *process) hasLease(region uint64) bool {
	if p == nil || p.disk.replicas[region] == nil {
		return false
	}
	return controlPlane{p}.Lease(metasrv.RegionID(region), p.disk.replicas[region].epoch).Valid
}
