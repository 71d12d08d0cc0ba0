package datanode

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/load"
	"github.com/shirou/gopsutil/v4/mem"
	"github.com/shirou/gopsutil/v4/process"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/processor"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// sizeRefreshBudget is one heartbeat's time budget for reading replica sizes, because a slow
	// heartbeat delays the lease renewal. Later heartbeats refresh the remaining sizes.
	sizeRefreshBudget = 100 * time.Millisecond
	// sizeCacheTTL is how long a replica's size is cached. It keeps the frequent heartbeats during
	// role changes cheap.
	sizeCacheTTL = 500 * time.Millisecond
	// idleSizeCacheTTL applies to a replica that has stored no write since its size was read.
	idleSizeCacheTTL = 5 * time.Second
)

// cachedSize caches the size of a replica, because reading the size takes system calls.
type cachedSize struct {
	measuredAt time.Time
	size       uint64
	// logEnd is the replica's last write at measuredAt.
	logEnd store.Position
}

func (c cachedSize) hasExpired(now time.Time, logEnd store.Position) bool {
	age := now.Sub(c.measuredAt)
	return age >= idleSizeCacheTTL || age >= sizeCacheTTL && logEnd != c.logEnd
}

// refreshRowCountsLoop refreshes the row counts of all replicas every second. It runs separately
// from heartbeats, because counting can be slow.
func (s *Service) refreshRowCountsLoop() {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-ticker.C:
		}
		for _, r := range s.store.Replicas() {
			if _, err := r.ApproxRowCount(s.ctx); err != nil && !errors.Is(err, store.ErrNotFound) && s.ctx.Err() == nil && r.DamageError() == nil {
				s.logger.Warn("rows not counted", "region_id", r.Region(), "replica_id", r.ID(), "error", err)
			}
		}
	}
}

// heartbeatReport builds the replica statistics for a heartbeat. Load is counted separately, by the
// store.
//
// The report omits damaged and closed replicas, which the node can't serve. While the disk rejects
// writes, the report omits all replicas, because none could acknowledge a write or persist a new
// epoch.
func (s *Service) heartbeatReport() client.HeartbeatReport {
	tables := map[metasrv.TableID]bool{}
	report := client.HeartbeatReport{NodeStat: &metasrvpb.NodeStat{}}
	began, replicas := time.Now(), s.store.Replicas()
	if s.store.LastDiskError() != nil {
		replicas, report.NodeStat.UnlistedReplicas = nil, uint64(len(replicas))
	}
	for _, r := range replicas {
		if r.DamageError() != nil {
			continue
		}
		g := s.region(r)
		if s.isClosed(r) {
			continue
		}
		state := r.State() // one consistent copy
		if now := time.Now(); now.Sub(began) < sizeRefreshBudget && g.size.hasExpired(now, state.LastPosition()) {
			g.size = cachedSize{measuredAt: now, size: r.Size(), logEnd: state.LastPosition()}
		}
		d := r.Definition()
		tables[r.Region().Table()] = true
		stat := &metasrvpb.RegionStat{
			RegionId: uint64(r.Region()), ReplicaId: uint64(r.ID()), TableName: d.GetTableName(),
			ApproximateSize: g.size.size + g.copyBytesReceived.Load(),
		}
		stat.ApproximateRows = state.Rows
		stat.Role, stat.LeaderEpoch, stat.ConfVersion, stat.Demoted = state.Role, state.LeaderEpoch, state.ConfVersion, state.Demoted
		stat.Demoted = stat.Demoted || state.Leads() && g.checkNotResigned(state.LeaderEpoch) != nil
		stat.LogEpoch, stat.LogSequence = state.LogEpoch, state.StoredSeq
		if l := g.leadership(); l != nil {
			stat.ReplicaStates = l.followerStates()
		}
		report.RegionStats = append(report.RegionStats, stat)
	}
	report.NodeStat.TableNum, report.NodeStat.RegionNum = uint64(len(tables)), uint64(len(report.RegionStats))
	return report
}

// describeReplica returns a replica's table definition and region configuration. metasrv uses them
// to rebuild tables and routes after a restore.
func (s *Service) describeReplica(region metasrv.RegionID, replica metasrv.ReplicaID) client.ReplicaDescription {
	r, err := s.replicaByID(uint64(region), uint64(replica))
	if err != nil {
		return client.ReplicaDescription{}
	}
	return client.ReplicaDescription{Table: r.Definition().GetTable(), Config: r.State().Config}
}

// Status describes the node and its replicas, including damaged replicas.
func (s *Service) Status(_ context.Context, _ *tsdbpb.StatusRequest) (*tsdbpb.StatusResponse, error) {
	out := &tsdbpb.StatusResponse{
		NodeId: uint64(s.node), Incarnation: s.registration.Incarnation(),
		StorageUuid: s.store.StorageUUID(), Version: Version,
	}
	for _, r := range s.store.Replicas() {
		state := r.State()
		d := r.Definition()
		status := &tsdbpb.ReplicaStatus{
			RegionId: uint64(r.Region()), ReplicaId: uint64(r.ID()), Role: state.Role, Demoted: state.Demoted,
			LeaderEpoch: state.LeaderEpoch, ConfVersion: state.ConfVersion,
			RouteVersion: d.GetRoute().GetRouteVersion(), TableName: d.GetTableName(),
			StoredSeq: state.StoredSeq, LogEpoch: state.LogEpoch, ApproximateRows: state.Rows, SizeBytes: r.Size(), File: r.File(),
		}
		if err := r.DamageError(); err != nil {
			status.Damage = err.Error()
		}
		_, err := s.keeper.BeginWrite(r.Region())
		status.Leased = err == nil
		out.Replicas = append(out.Replicas, status)
	}
	return out, nil
}

// hostMetrics reads metrics of the machine and of this process. Metrics that the system doesn't
// provide stay 0.
type hostMetrics struct {
	folder  string
	process *process.Process
	// processor supplies the CPU usage of a throttled datanode. It is nil unless Config.Speed is
	// set.
	processor    *processor.Processor
	sampledAt    time.Time
	bytesRead    uint64
	bytesWritten uint64
}

func newHostMetrics(ctx context.Context, folder string, throttle *processor.Processor) *hostMetrics {
	m := &hostMetrics{folder: folder, processor: throttle}
	if p, err := process.NewProcessWithContext(ctx, int32(os.Getpid())); err == nil {
		m.process = p
	}
	m.fillNodeStat(ctx, &metasrvpb.NodeStat{}) // start the interval for the first rates
	return m
}

// fillNodeStat sets the machine metrics in stat. Rates are averages since the previous call.
func (m *hostMetrics) fillNodeStat(ctx context.Context, stat *metasrvpb.NodeStat) {
	if m.processor != nil {
		stat.CpuUsage = m.processor.Usage()
	} else if percent, err := cpu.PercentWithContext(ctx, 0, false); err == nil && len(percent) == 1 {
		stat.CpuUsage = percent[0] / 100
	}
	if l, err := load.AvgWithContext(ctx); err == nil {
		stat.Load = l.Load1
	}
	if d, err := disk.UsageWithContext(ctx, m.folder); err == nil {
		stat.DiskUsedBytes = d.Used
	}
	if m.process == nil {
		return
	}
	if info, err := m.process.MemoryInfoWithContext(ctx); err == nil {
		stat.MemoryUsedBytes = info.RSS
	}
	io, err := m.process.IOCountersWithContext(ctx)
	if err != nil {
		return
	}
	now := time.Now()
	if seconds := now.Sub(m.sampledAt).Seconds(); !m.sampledAt.IsZero() && seconds > 0 {
		stat.ReadIoRate = float64(io.DiskReadBytes-min(m.bytesRead, io.DiskReadBytes)) / seconds
		stat.WriteIoRate = float64(io.DiskWriteBytes-min(m.bytesWritten, io.DiskWriteBytes)) / seconds
	}
	m.sampledAt, m.bytesRead, m.bytesWritten = now, io.DiskReadBytes, io.DiskWriteBytes
}

const (
	// readsPerCore and writesPerCore are the capacity units per second of one core, measured with
	// store.BenchmarkUnits. Rough values suffice, because only the ratios between datanodes'
	// capacities matter.
	readsPerCore  = 5600
	writesPerCore = 1400
)

// hostCapacity returns the disk, memory and CPU capacity to register with metasrv. A nonzero speed
// (Config.Speed) replaces the core count.
func hostCapacity(ctx context.Context, folder string, speed float64) *metasrvpb.Capacity {
	c := &metasrvpb.Capacity{}
	if d, err := disk.UsageWithContext(ctx, folder); err == nil {
		c.DiskBytes = d.Total
	}
	if m, err := mem.VirtualMemoryWithContext(ctx); err == nil {
		c.MemoryBytes = m.Total
	}
	if n, err := cpu.CountsWithContext(ctx, true); err == nil {
		c.CpuCores = uint32(max(0, n))
	}
	cores := cmp.Or(speed, float64(c.CpuCores))
	c.RcusPerSecond, c.WcusPerSecond = uint64(readsPerCore*cores), uint64(writesPerCore*cores)
	c.CcusPerSecond = uint64(1000 * cores)
	if speed > 0 {
		c.CpuCores = 1
	}
	return c
}
