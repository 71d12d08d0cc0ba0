package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/internal/handover"
	"github.com/metasrv/metasrv/client/resources"
	"github.com/metasrv/metasrv/client/startup"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// instructionWorkers is high, because a failover promotes many regions, and each syncs the disk.
const instructionWorkers = 16

// AgentConfig describes a datanode to metasrv. Only Addr is required.
type AgentConfig struct {
	// Addr is the address that frontends and other datanodes dial, as host:port.
	Addr string
	// Version is the version of the program. Labels locate the node, such as zone=a.
	Version string
	Labels  map[string]string
	// Build identifies the executable. Package replicated finds it by itself, from Version and a
	// checksum. Set it only to give one name to executables that apply all writes alike, such as
	// those of one release for two architectures.
	Build string
	// DataVersions declares the versions of its commands and snapshots that the program supports.
	DataVersions DataVersions
	// ReportProgram returns the ProgramReport for a heartbeat. Package replicated sets it.
	ReportProgram func() *metasrvpb.ProgramReport
	// ReportQueries returns the replicas whose writes wait for a query, for the HealthReport of a
	// heartbeat. Package replicated sets it.
	ReportQueries func() []*metasrvpb.StorageFault
	// Capacity defaults to the size of the disk, and the cores and memory of a resources.Meter.
	Capacity *metasrvpb.Capacity
	// Units counts the load of the replicas.
	Units *client.UnitCounter
	// FillNodeStat adds gauges to each heartbeat. It may replace the usage of CPU and memory.
	FillNodeStat func(context.Context, *metasrvpb.NodeStat)
	// OnServing is called once the node has registered and serves its replicas.
	OnServing func()
	// StopTimeout limits the handover of an orderly stop. The default is 10 s, or 25 s with a
	// Probe, plus 10 ms for each replica.
	StopTimeout time.Duration
	// Interval is the time between heartbeats until metasrv sets it.
	Interval time.Duration
	// WithoutAbilities are not announced, although the Manager has them.
	WithoutAbilities metasrvpb.AbilitySet
	// Probe learns when the node has caught up. Open creates one for Config.Startup.ProbeAddr.
	Probe *startup.Probe
	// AwaitOwnCluster makes Run wait while only another cluster responds. Otherwise Run returns
	// metasrv.ErrClusterMismatch. Open sets it if Config.Startup is Unattended.
	AwaitOwnCluster bool
	// Keeper replaces the default keeper, for example by one with a simulated clock.
	Keeper *client.RegionKeeper
}

// Agent connects a Manager with metasrv.
type Agent struct {
	// Heartbeats and Leases belong in the ManagerConfig.
	Heartbeats *client.HeartbeatTask
	Leases     *client.RegionKeeper

	cfg    AgentConfig
	client *client.Client
	folder *Folder
	meter  *resources.Meter
	// diskUsage is the last result of measureFolder.
	diskUsage atomic.Pointer[DiskUsage]
	// Run sets manager, and fail, which ends it.
	manager *Manager
	fail    context.CancelCauseFunc
}

// NewAgent returns the Agent of the datanode that owns folder.
func NewAgent(c *client.Client, folder *Folder, cfg AgentConfig) *Agent {
	a := &Agent{Leases: cmp.Or(cfg.Keeper, client.NewRegionKeeper()), cfg: cfg, client: c, folder: folder, meter: resources.NewMeter()}
	capacity := a.meter.Capacity()
	capacity.DiskBytes = folder.DiskUsage().Total
	a.Heartbeats = client.NewHeartbeatTask(c, client.HeartbeatConfig{
		Peer: &metasrvpb.Peer{Id: uint64(folder.Node()), Addr: cfg.Addr}, ClusterID: folder.ClusterID(), AwaitOwnCluster: cfg.AwaitOwnCluster,
		NodeInfo: &metasrvpb.NodeInfo{
			Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, Version: cfg.Version, Labels: cfg.Labels, StorageUuid: folder.StorageUUID(),
			Capacity: cmp.Or(cfg.Capacity, capacity), Build: cfg.Build, DataVersions: cfg.DataVersions.Proto(),
		},
		Interval: cfg.Interval, Units: cfg.Units, Keeper: a.Leases, LeaseFreeWrites: true, InstructionWorkers: instructionWorkers,
		Collect: a.collect, OnRegistered: a.start, StorageIncarnation: folder.incarnation,
		OnInstruction:       func(ctx context.Context, i *metasrvpb.Instruction) error { return a.manager.Instruct(ctx, i) },
		OnInstructionQueued: func(i *metasrvpb.Instruction) { a.manager.HandleQueuedInstruction(i) },
		OnInSyncResult:      func(result *metasrvpb.InSyncResult) { a.manager.HandleInSyncResult(result) },
		SampleKeys: func(ctx context.Context, request *metasrvpb.SampleKeys) (*metasrvpb.KeySample, error) {
			return a.manager.SampleKeys(ctx, request)
		},
		StartHash: func(ctx context.Context, region metasrv.RegionID) (uint64, error) {
			return a.manager.StartHash(ctx, region)
		},
		Describe: func(ctx context.Context, region metasrv.RegionID, replica metasrv.ReplicaID) client.ReplicaDescription {
			return a.manager.Describe(ctx, region, replica)
		},
	})
	return a
}

func (a *Agent) collect(ctx context.Context) (client.HeartbeatReport, error) {
	report := a.manager.Report()
	disk := a.diskUsage.Load()
	if report.NodeStat.DiskUsedBytes = disk.Used; isOutOfSpace(a.folder.LastDiskError()) {
		report.NodeStat.DiskUsedBytes = disk.Total // the reserve is not for new replicas
	}
	if count := a.folder.rollbacks.Load(); count > 0 {
		report.NodeStat.Rollbacks, report.NodeStat.RollbackPath = count, strings.ToValidUTF8(a.folder.rollbackPath(), "?")
	}
	if a.cfg.ReportProgram != nil {
		report.Program = a.cfg.ReportProgram()
	}
	if a.cfg.ReportQueries != nil {
		report.Health.StorageFaults = append(report.Health.StorageFaults, a.cfg.ReportQueries()...)
	}
	a.meter.FillNodeStat(report.NodeStat)
	if a.cfg.FillNodeStat != nil {
		a.cfg.FillNodeStat(ctx, report.NodeStat)
	}
	return report, nil
}

// measureFolder reads what heartbeats report about the folder. They must not wait for its disk.
func (a *Agent) measureFolder() {
	a.diskUsage.Store(new(a.folder.DiskUsage()))
	a.folder.countRollbacks()
}

// start binds the data folder to the cluster, and starts the Manager.
func (a *Agent) start(incarnation uint64) {
	a.folder.storeIncarnation(incarnation)
	id := a.Heartbeats.ClusterID()
	if id == 0 || a.manager.Ready() == nil {
		return
	}
	if err := a.folder.BindCluster(id); err != nil {
		a.fail(err)
		return
	}
	a.manager.Start()
	if a.cfg.OnServing != nil {
		a.cfg.OnServing()
	}
}

// Run registers the datanode, starts m, and sends heartbeats. When ctx is done, it hands the node's
// regions over, and returns nil. Keep serving requests until then.
//
// Run returns the errors of client.HeartbeatTask.Run, after which the process should end.
func (a *Agent) Run(ctx context.Context, m *Manager) error {
	running, fail := context.WithCancelCause(context.WithoutCancel(ctx))
	a.manager, a.fail = m, fail
	a.folder.keepReserve()
	a.Heartbeats.AddAbilities((metasrvpb.AbilitiesOf(m.Abilities()...) &^ a.cfg.WithoutAbilities).List()...)
	a.measureFolder()
	var background sync.WaitGroup
	background.Go(func() { every(running, time.Second, a.measureFolder) })
	background.Go(func() { a.cfg.Probe.AwaitCatchUp(running, a.client, m.CatchUpRequest) })
	background.Go(func() {
		select {
		case <-running.Done():
		case <-ctx.Done():
			timeout := handover.Timeout(a.cfg.StopTimeout, a.cfg.Probe != nil, len(m.cfg.Store.Regions()))
			handover.Run(running, a.Heartbeats, timeout, m.cfg.Logger)
			fail(nil)
		}
	})
	fail(a.explain(a.Heartbeats.Run(running)))
	background.Wait()
	if err := context.Cause(running); !errors.Is(err, context.Canceled) || ctx.Err() == nil {
		return err
	}
	return nil
}

// explain adds advice for the operator to an error of the heartbeats.
func (a *Agent) explain(err error) error {
	switch cluster := a.folder.ClusterID(); {
	case errors.Is(err, metasrv.ErrClusterMismatch) && cluster != 0:
		return fmt.Errorf("data folder %s belongs to cluster %d, but %w. Keep this folder: it may have the only data left. "+
			"Check the metasrv endpoints. If the members have lost their data, restore a backup with metasrv restore. Without a backup: metasrv rebuild %d",
			a.folder.Path(), cluster, err, cluster)
	case errors.Is(err, metasrv.ErrStaleIncarnation) && a.Heartbeats.Incarnation() == 0:
		return fmt.Errorf("node %s can't register with data folder %s: %w", a.folder.Node(), a.folder.Path(), err)
	case errors.Is(err, metasrv.ErrStaleIncarnation):
		return fmt.Errorf("node %s lost its registration: %w", a.folder.Node(), err)
	case err != nil:
		return fmt.Errorf("heartbeats: %w", err)
	}
	return nil
}
