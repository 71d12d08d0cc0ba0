package regionsim

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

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
	crashed sync.Once
	// limiter is nil in earlier releases.
	limiter *client.TableLimiter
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
	var store kit.Store = rollbackStore{modelStore{p}}
	if p.n.oldRelease || p.n.leaseless || p.n.group != "" {
		store = modelStore{p}
	}
	p.manager = kit.NewManager(kit.ManagerConfig{
		Self:  client.Addressee{Cluster: func() uint64 { return 0 }, Node: metasrv.NodeID(p.n.id)},
		Store: store, Heartbeats: controlPlane{p}, Leases: controlPlane{p}, Pinger: modelStore{p}, Seals: modelStore{p},
	})
	cfg := client.HeartbeatConfig{
		Peer: &metasrvpb.Peer{Id: p.n.id, Addr: p.addr},
		NodeInfo: &metasrvpb.NodeInfo{
			Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, StorageUuid: p.disk.storage, Group: p.n.group, Capacity: p.n.capacity,
			Labels: p.n.labels(), Build: cmp.Or(p.n.build, p.n.program.build()), DataVersions: p.n.program.versions.Proto(),
		},
		Interval: time.Second, Collect: p.collect, OnInstruction: p.instruct, InstructionWorkers: 4, Keeper: p.keeper,
		OnInSyncResult: p.manager.HandleInSyncResult, OnRegistered: p.begin,
	}
	p.n.c.falsifyNodeInfo(cfg.NodeInfo)
	if !p.n.oldRelease {
		cfg.Describe, cfg.SampleKeys, cfg.StorageIncarnation = p.manager.Describe, p.manager.SampleKeys, p.storedIncarnation
		cfg.NodeInfo.Abilities, cfg.OnInstructionQueued = p.manager.Abilities(), p.handleQueuedInstruction
		cfg.StartHash = p.manager.StartHash
		cfg.Units = &client.UnitCounter{}
		p.limiter = cfg.Units.EnforceLimits()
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

// begin stores the incarnation of the process, and serves its replicas.
func (p *process) begin(incarnation uint64) {
	p.n.c.mu.Lock()
	if p.checkWritable() == nil {
		p.disk.incarnation = incarnation
	}
	p.n.c.mu.Unlock()
	p.manager.Start()
}

func (p *process) storedIncarnation() uint64 {
	p.n.c.mu.Lock()
	defer p.n.c.mu.Unlock()
	return p.disk.incarnation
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
	n.removed, n.refusal = errors.Is(err, metasrv.ErrNodeRemoved), err
	c.work.Go(p.restart)
}

// restart replaces the process after a second, unless it has ended.
func (p *process) restart() {
	n, c := p.n, p.n.c
	c.mu.Lock()
	own := n.process == p
	c.mu.Unlock()
	if !own {
		return
	}
	n.kill()
	if c.pause(time.Second) {
		n.start()
	}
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
	report.Program = p.n.program.report()
	p.reportBlocked(&report)
	if time.Now().Before(p.disk.archivedAt) {
		report.NodeStat.Rollbacks = uint32(len(p.disk.rollbacks))
	}
	if p.n.oldRelease {
		report.NodeStat.UnlistedReplicas, report.Health = 0, nil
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
	if p.awaitResume() != nil || !sleep.For(ctx, 5*time.Millisecond) {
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
	for c, ok := p.n.c, true; ok && p.awaitResume() == nil; ok = sleep.For(p.ctx, writePause) {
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
