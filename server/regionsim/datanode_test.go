package regionsim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	kit "github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// datanode is a machine with a disk, on which a process may run. c.mu guards it.
type datanode struct {
	c  *cluster
	id uint64
	ip string
	// rate is the speed of the clock that measures leases. It is at most 5 % too slow.
	rate float64

	disk    *disk
	process *process
	// asleep is closed when the process continues after a pause. It is nil while the process is not
	// paused.
	asleep chan struct{}
	// full and readOnly are faults of the disk. partitioned is set if the node can't reach metasrv.
	// collectFails is set if the process can't collect reports.
	full, readOnly, partitioned, collectFails bool
	// onReserve is set if the disk is full, except for the space that the kit has reserved.
	onReserve bool
	// clockOffset is added to the node's wall clock, and leaderClockOffset to the time from
	// metasrv.
	clockOffset, leaderClockOffset time.Duration
	// expiresRows is set if the next process has the ability ttl.
	expiresRows bool
	// stalled is set if the replicas of the node stop catching up after their first records.
	stalled bool
	// misses, if set, reports whether an instruction is lost on its way to the node.
	misses func(*metasrvpb.Instruction) bool
	// refuses, if set, is the error with which each instruction fails.
	refuses error
	// refusesSchemas, if set, is the error with which storing a schema fails.
	refusesSchemas error
	// leaseless is set if the next process keeps no leases. group is the node's group, or "".
	leaseless bool
	group     string
	// zone is the node's zone, or "".
	zone string
	// oldRelease is set if the node can't describe its replicas, like those of earlier releases.
	oldRelease bool
	// name and port are the address of the next process. dead is set if the node never starts
	// again.
	name string
	port int
	dead bool
	// addressTaken is set while the node's address leads to a datanode of another cluster. reported
	// is when a connected node last reported that to metasrv.
	addressTaken bool
	reported     time.Time
	// unmounted is the node's own disk while it runs on another one, or nil.
	unmounted *disk
	// capacity is what the node can serve, or nil if the node reports neither that nor its load.
	capacity *metasrvpb.Capacity
	// leased is the end of the last lease that metasrv has granted to the node.
	leased time.Time
	// openDelay is how long a process takes to open a replica after its start.
	openDelay time.Duration
	// fillDelay slows each round of a fill, and fillDelayPerWrite each write that it catches up on.
	fillDelay, fillDelayPerWrite time.Duration
	// listsUnread is set if reports have the ids of replicas that are not open yet.
	listsUnread bool
	// countsUnlisted is set if reports have only the number of unlisted replicas, as in 04c172bf.
	countsUnlisted bool
	// removed is set after metasrv has refused the node for good.
	removed bool
	// lastReport is the time of the latest heartbeat with a report.
	lastReport time.Time
	// disturbed is the last time at which the node was seen unable to report its replicas.
	disturbed time.Time
	// undisturbed is the last time at which the node was not disturbed.
	undisturbed time.Time
	// busy is set while a fault restarts the node or keeps it down.
	busy bool
	// hasFailed is set once the node was disturbed or has failed. metasrv may then avoid it for
	// long.
	hasFailed bool
	// corrupt, if set, puts a wrong value into each heartbeat. corrupted counts these heartbeats
	// when they get a response, if they were sent after corruptSince.
	corrupt      func(*metasrvpb.HeartbeatRequest)
	corrupted    int
	corruptSince time.Time
}

// addNode adds a machine with an empty disk.
func (c *cluster) addNode(rate float64) *datanode {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := uint64(len(c.nodes) + 1)
	n := &datanode{c: c, id: id, ip: fmt.Sprintf("10.%d.1.%d", id/256, id%256), rate: rate, port: 1, disk: newDisk(fmt.Sprintf("disk-%d", id))}
	n.name = n.ip
	c.nodes = append(c.nodes, n)
	return n
}

// node returns a datanode by its id. c.mu is held.
func (c *cluster) node(id uint64) *datanode { return c.nodes[id-1] }

// addr returns the address of the node's next process. c.mu is held.
func (n *datanode) addr() string { return fmt.Sprintf("%s:%d", n.name, n.port) }

// labels returns the node's labels. c.mu is held.
func (n *datanode) labels() map[string]string {
	labels := map[string]string{"side": fmt.Sprint(n.id % 2)}
	if n.zone != "" {
		labels["zone"] = n.zone
	}
	return labels
}

// process is one process of a datanode, from its start to its end.
type process struct {
	n       *datanode
	host    *memnet.Host
	disk    *disk
	library *client.Client
	keeper  *client.RegionKeeper
	// writer is nil unless the node is in a group.
	writer  *client.GroupKeeper
	addr    string
	task    *client.HeartbeatTask
	ctx     context.Context
	stop    context.CancelFunc
	work    sync.WaitGroup
	manager *kit.Manager
	// announcesFullDisk is false in earlier releases, and without region leases.
	announcesFullDisk bool
	// opens has the time at which each replica will be open, by region.
	opens map[uint64]time.Time
	// writing has the regions with a write in progress.
	writing map[uint64]bool
	// written counts the acknowledged writes since the last report, by region.
	written map[uint64]uint64
	// group is the latest status of the node's group.
	group *metasrvpb.GroupStatus
	// groupChange is the in-sync set that the writer has last asked for.
	groupChange *metasrvpb.InSyncChange
}

// start starts a process, unless one is running.
func (n *datanode) start() {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if n.process != nil || n.removed || n.dead {
		return
	}
	p := &process{
		n: n, host: c.net.Host(n.ip), disk: n.disk, addr: n.addr(),
		opens: map[uint64]time.Time{}, writing: map[uint64]bool{}, written: map[uint64]uint64{},
	}
	p.ctx, p.stop = context.WithCancel(c.ctx)
	if n.group != "" && p.disk.replicas[groupLog] == nil {
		p.disk.replicas[groupLog] = &replica{region: groupLog, id: n.id, role: followerRole}
	}
	for region := range p.disk.replicas {
		p.opens[region] = time.Now().Add(n.openDelay)
	}
	began, rate := time.Now(), n.rate
	clock := func() time.Duration { return time.Duration(float64(time.Since(began)) * rate) }
	if p.keeper = client.NewRegionKeeperWithClock(clock); n.group != "" {
		p.writer = client.NewGroupKeeperWithClock(clock)
	}
	p.connect()
	n.process = p
	p.work.Go(p.beat)
	p.work.Go(p.watch)
}

// kill ends the process like kill -9.
func (n *datanode) kill() {
	c := n.c
	c.mu.Lock()
	p := n.process
	n.process, n.hasFailed = nil, true
	n.disturbed = time.Now() // watchSets would miss a quick restart
	c.mu.Unlock()
	if p == nil {
		return
	}
	c.net.Crash(p.host)
	p.stop()
	p.work.Wait()
}

// change changes the node or its disk, and makes a running process report the change.
func (n *datanode) change(change func()) {
	n.c.mu.Lock()
	change()
	p := n.process
	n.c.mu.Unlock()
	if p != nil {
		p.task.Beat()
	}
}

// sleep pauses the process like SIGSTOP, until wake is called.
func (n *datanode) sleep() {
	n.c.mu.Lock()
	if n.asleep == nil {
		n.asleep = make(chan struct{})
	}
	n.c.mu.Unlock()
	n.setPartitioned()
}

func (n *datanode) wake() {
	n.c.mu.Lock()
	if n.asleep != nil {
		close(n.asleep)
		n.asleep = nil
	}
	n.c.mu.Unlock()
	n.setPartitioned()
}

// setPartitioned blocks or unblocks the messages between the node and metasrv.
func (n *datanode) setPartitioned() {
	n.c.mu.Lock()
	held, cutOff := n.asleep != nil || n.partitioned, n.c.cutOff
	n.c.mu.Unlock()
	for _, member := range endpoints {
		change := n.c.net.Release
		if held || member == cutOff {
			change = n.c.net.Hold
		}
		change(n.ip, member)
		change(member, n.ip)
	}
}

// awaitResume waits until the process is not paused.
func (p *process) awaitResume() error {
	for {
		p.n.c.mu.Lock()
		asleep := p.n.asleep
		p.n.c.mu.Unlock()
		if asleep == nil {
			return p.ctx.Err()
		}
		select {
		case <-asleep:
		case <-p.ctx.Done():
			return p.ctx.Err()
		}
	}
}

// connect creates the client and the heartbeat task.
func (p *process) connect() {
	dial := p.n.c.clientConfig(p.host)
	dial.DialOptions = append(dial.DialOptions, grpc.WithStreamInterceptor(p.n.tap), grpc.WithTransportCredentials(p.n.c.pki.credentials("datanode")))
	var err error
	if p.library, err = client.New(dial); err != nil {
		panic(err)
	}
	p.manager = kit.NewManager(kit.ManagerConfig{
		Self: client.Addressee{Cluster: func() uint64 { return 0 }, Node: metasrv.NodeID(p.n.id)}, Store: modelStore{p}, Heartbeats: controlPlane{p}, Leases: controlPlane{p},
	})
	cfg := client.HeartbeatConfig{
		Peer: &metasrvpb.Peer{Id: p.n.id, Addr: p.addr},
		NodeInfo: &metasrvpb.NodeInfo{
			Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, StorageUuid: p.disk.storage, Group: p.n.group, Capacity: p.n.capacity,
			Labels: p.n.labels(),
		},
		Interval: time.Second, Collect: p.collect, OnInstruction: p.instruct, InstructionWorkers: 4, Keeper: p.keeper,
		OnInSyncResult: p.manager.HandleInSyncResult, OnRegistered: func(uint64) { p.manager.Start() },
	}
	p.n.c.falsifyNodeInfo(cfg.NodeInfo)
	if !p.n.oldRelease {
		cfg.Describe, cfg.SampleKeys = p.manager.Describe, p.manager.SampleKeys
		cfg.NodeInfo.Abilities, cfg.OnInstructionQueued = p.manager.Abilities(), p.handleQueuedInstruction
	}
	if p.n.expiresRows {
		cfg.NodeInfo.Abilities = append(cfg.NodeInfo.Abilities, metasrvpb.Ability_ABILITY_TTL)
	}
	switch {
	case p.n.group != "":
		p.joinGroup(&cfg)
	case p.n.leaseless:
		cfg.Keeper = nil
	}
	cfg.LeaseFreeWrites = cfg.Keeper != nil && !p.n.oldRelease
	p.announcesFullDisk = cfg.LeaseFreeWrites
	p.task = client.NewHeartbeatTask(p.library, cfg)
}

// beat sends heartbeats until the process ends. If metasrv refuses the process, a supervisor starts
// another one.
func (p *process) beat() {
	defer func() { _ = p.library.Close() }()
	err := p.task.Run(p.ctx)
	if err == nil || p.ctx.Err() != nil {
		return
	}
	n, c := p.n, p.n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	c.event("node %d ends: %v", n.id, err)
	n.removed = errors.Is(err, metasrv.ErrNodeRemoved)
	c.work.Go(func() {
		c.mu.Lock()
		own := n.process == p
		c.mu.Unlock()
		if own {
			n.kill()
			c.pause(time.Second)
			n.start()
		}
	})
}

// collect returns a report of the open replicas.
func (p *process) collect(context.Context) (client.HeartbeatReport, error) {
	if err := p.awaitResume(); err != nil {
		return client.HeartbeatReport{}, err
	}
	c, report := p.n.c, p.manager.Report()
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.n.collectFails {
		return client.HeartbeatReport{}, errors.New("the disk does not respond")
	}
	if !p.n.partitioned {
		p.n.lastReport = time.Now()
	}
	p.reportGroup(&report)
	if p.n.oldRelease {
		report.NodeStat.UnlistedReplicas = 0
	}
	if p.n.oldRelease || p.n.countsUnlisted {
		report.UnlistedStats = nil
	}
	for _, stat := range report.RegionStats {
		if p.n.capacity != nil {
			stat.Wcus = p.written[stat.RegionId]
			report.NodeStat.Wcus += stat.Wcus
		}
	}
	for region := range p.opens {
		if r := p.disk.replicas[region]; r != nil && p.n.listsUnread && region != groupLog && p.checkWritable() == nil {
			report.RegionStats = append(report.RegionStats, &metasrvpb.RegionStat{RegionId: region, ReplicaId: r.id})
		}
	}
	clear(p.written)
	return report, nil
}

// instruct executes an instruction of metasrv, which takes some time.
func (p *process) instruct(ctx context.Context, i *metasrvpb.Instruction) error {
	if p.awaitResume() != nil || !sleep(ctx, 5*time.Millisecond) {
		return errUnreachable
	}
	err := p.locked(func() error { return p.n.refuses })
	if err == nil {
		err = p.manager.Instruct(ctx, i)
	}
	return p.locked(func() error {
		p.n.hasFailed = p.n.hasFailed || err != nil
		return err
	})
}

func (p *process) handleQueuedInstruction(i *metasrvpb.Instruction) {
	if p.locked(func() error { return p.n.refuses }) == nil {
		p.manager.HandleQueuedInstruction(i)
	}
}

// isOpen reports whether the process has opened its replica of a region. c.mu is held.
func (p *process) isOpen(region uint64) bool { return p.opens[region].IsZero() }

// watch opens the replicas of the process. It also plays a frontend with old routes, which writes
// to each leader whose lease has expired.
func (p *process) watch() {
	defer p.manager.Close()
	for c, ok := p.n.c, true; ok && p.awaitResume() == nil; ok = sleep(p.ctx, writePause) {
		c.mu.Lock()
		p.checkExpiry()
		var opened []uint64
		for _, region := range slices.Sorted(maps.Keys(p.opens)) {
			if !time.Now().Before(p.opens[region]) {
				delete(p.opens, region)
				opened = append(opened, region)
			}
		}
		for _, g := range c.regions {
			if r := p.disk.replicas[g.id]; r != nil && r.leads() && g.wasChecked {
				route := &kit.Route{RegionId: g.id, ReplicaId: r.id, LeaderEpoch: r.epoch}
				p.work.Go(func() { p.useReplaced(g, route) })
			} else if r != nil && r.leads() && g.leader != p.n.id && !p.writing[g.id] {
				if lease := p.keeper.Lease(metasrv.RegionID(g.id), r.epoch); lease.Optional && !lease.Valid {
					p.work.Go(func() { _ = p.write(g) })
				}
			}
		}
		c.mu.Unlock()
		for _, region := range opened {
			p.manager.Refresh(metasrv.RegionID(region))
			p.task.Beat()
		}
		p.followGroup()
	}
}
