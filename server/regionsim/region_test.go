package regionsim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// writePause is the pause between two writes to a region. writeTimeout is how long a client
	// waits for a write.
	writePause   = 100 * time.Millisecond
	writeTimeout = 2 * time.Second
	// groupTimeout is how long a region leader waits for its followers.
	groupTimeout = 4 * time.Second
)

// region is the clients' record of the writes to one region. c.mu guards it.
type region struct {
	c         *cluster
	id, table uint64
	// writes is the number of attempted writes.
	writes uint64
	// acknowledged has the acknowledged writes, oldest first.
	acknowledged []logPosition
	// epoch and last are the epoch and the time of the latest acknowledged write.
	epoch uint64
	last  time.Time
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
		created = append(created, &region{c: c, id: config.RegionId, table: route.GetTable().GetId()})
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
	var node uint64
	for ok := true; ok; ok = g.c.pause(writePause) {
		var err error
		if node == 0 {
			node, err = g.route()
		}
		if err == nil {
			err = g.writeTo(node)
		}
		g.c.mu.Lock()
		g.lastErr = err
		g.c.mu.Unlock()
		if err != nil {
			node = 0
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
			return resp.GetPeers()[i].GetId(), nil
		}
	}
	return 0, errors.New("the route names no leader")
}

// writeTo sends a write to a node, and waits for the response as a client does.
func (g *region) writeTo(node uint64) error {
	c := g.c
	c.mu.Lock()
	p := c.node(node).process
	g.writes++
	write := g.writes
	c.mu.Unlock()
	if p == nil {
		return fmt.Errorf("node %d: %w", node, errUnreachable)
	}
	response := make(chan error, 1)
	c.work.Go(func() { response <- p.write(g, write) })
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

// write stores a write on all in-sync replicas, and acknowledges it under a lease.
func (p *process) write(g *region, write uint64) error {
	if err := p.awaitResume(); err != nil {
		return err
	}
	c := p.n.c
	c.mu.Lock()
	l := p.led[g.id]
	lease, err := p.beginWrite(g.id)
	switch {
	case err != nil:
	case l == nil || lease.epoch != l.epoch:
		err = metasrv.ErrNoLease.With("the region is being handed over")
	case l.writing:
		err = errors.New("another write is under way")
	default:
		l.writing = true
	}
	c.mu.Unlock()
	if err != nil {
		return err
	}
	defer func() {
		c.mu.Lock()
		l.writing = false
		c.mu.Unlock()
	}()
	length, err := l.store(write)
	if err != nil {
		return err
	}
	if err := p.awaitResume(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := lease.end(l.confirmed(length)); err != nil && c.broken != "lease" {
		return err
	}
	g.acknowledge(l, logPosition{length, write})
	p.written[g.id]++
	return nil
}

// leasedWrite is a write that has begun under a lease. end gets the nodes that have stored it.
type leasedWrite struct {
	epoch uint64
	end   func(stored []uint64) error
}

// beginWrite asks the keeper of a region or of the group for a write. c.mu is held.
func (p *process) beginWrite(region uint64) (leasedWrite, error) {
	if region == groupLog && p.writer != nil {
		w, err := p.writer.BeginWrite()
		if err != nil {
			return leasedWrite{}, err
		}
		return leasedWrite{w.Epoch(), w.End}, nil
	}
	w, err := p.keeper.BeginWrite(metasrv.RegionID(region))
	if err != nil {
		return leasedWrite{}, err
	}
	return leasedWrite{w.Epoch(), func([]uint64) error { return w.End() }}, nil
}

// confirmed returns the nodes of the followers that have the log up to a length.
func (l *leadership) confirmed(length int) (nodes []uint64) {
	for _, f := range l.followers {
		if f.confirmed >= length {
			nodes = append(nodes, f.node)
		}
	}
	return nodes
}

// store stores a write on the leader, and then waits until all required replicas have it.
func (l *leadership) store(write uint64) (length int, err error) {
	if err := l.await(-1); err != nil {
		return 0, err
	}
	c := l.p.n.c
	c.mu.Lock()
	if err = l.p.checkWritable(); err == nil && !l.ended {
		l.r.log = append(l.r.log, record{epoch: l.epoch, write: write})
		length = len(l.r.log)
	}
	c.mu.Unlock()
	if err != nil {
		return 0, err
	}
	if !sleep(l.p.ctx, c.latency) {
		return 0, l.p.ctx.Err()
	}
	if err := l.await(length); err != nil {
		return 0, err
	}
	if !sleep(l.p.ctx, c.latency) { // the responses of the followers take this time
		return 0, l.p.ctx.Err()
	}
	return length, nil
}

// await waits until all required replicas have the log up to length. -1 means the whole log.
func (l *leadership) await(length int) error {
	c := l.p.n.c
	for began := time.Now(); ; {
		c.mu.Lock()
		l.replicateAll()
		if length < 0 {
			length = len(l.r.log)
		}
		over, done, laggards := l.ended, l.allContacted() && l.committed >= length, l.laggards(length)
		c.mu.Unlock()
		switch {
		case over:
			return errors.New("the replica does not lead any more")
		case done:
			return nil
		case time.Since(began) > groupTimeout:
			return laggards
		}
		if !sleep(l.p.ctx, 20*time.Millisecond) {
			return l.p.ctx.Err()
		}
	}
}

// laggards returns an error that names the required replicas without a write.
func (l *leadership) laggards(length int) error {
	var errs []error
	for _, id := range l.order {
		if f := l.followers[id]; f != nil && f.required() && f.confirmed < length {
			errs = append(errs, fmt.Errorf("replica %d on node %d lacks the write: %w", id, f.node, f.err))
		}
	}
	return errors.Join(errs...)
}
