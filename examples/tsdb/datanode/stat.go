package datanode

import (
	"cmp"
	"context"
	"errors"
	"os"
	"runtime"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/load"
	"github.com/shirou/gopsutil/v4/mem"
	"github.com/shirou/gopsutil/v4/process"

	"github.com/metasrv/metasrv/client/resources"
	"github.com/metasrv/metasrv/examples/tsdb/internal/release"
	"github.com/metasrv/metasrv/examples/tsdb/processor"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// sizeCacheTTL is how long a replica's size is cached.
	sizeCacheTTL = 500 * time.Millisecond
	// idleSizeCacheTTL applies to a replica that has stored no write since its size was read.
	idleSizeCacheTTL = 5 * time.Second
)

// cachedSize records when the size of a replica was read, which takes system calls.
type cachedSize struct {
	measuredAt time.Time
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

// refreshSizesLoop reads the sizes of the replicas. In a heartbeat, that would delay the lease.
func (s *Service) refreshSizesLoop() {
	for {
		for _, r := range s.store.Replicas() {
			if g, end := s.region(r), r.State().LastPosition(); g.size.hasExpired(time.Now(), end) {
				g.size = cachedSize{measuredAt: time.Now(), logEnd: end}
				g.bytes.Store(r.Size())
			}
		}
		select {
		case <-s.ctx.Done():
			return
		case <-time.After(sizeCacheTTL):
		}
	}
}

// Status describes the node and its replicas, including damaged replicas.
func (s *Service) Status(_ context.Context, request *tsdbpb.StatusRequest) (*tsdbpb.StatusResponse, error) {
	out := &tsdbpb.StatusResponse{
		NodeId: uint64(s.node), Incarnation: s.registration.Incarnation(),
		StorageUuid: s.store.StorageUUID(), Version: release.Number, ReadsChunkedFiles: true, ChecksSizesAndPolicies: true,
	}
	if request.GetWithoutReplicas() {
		return out, nil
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
	process *process.Process
	// processor supplies the CPU usage of a throttled datanode. It is nil unless Config.Speed is
	// set.
	processor    *processor.Processor
	sampledAt    time.Time
	bytesRead    uint64
	bytesWritten uint64
}

func newHostMetrics(ctx context.Context, throttle *processor.Processor) *hostMetrics {
	m := &hostMetrics{processor: throttle}
	if p, err := process.NewProcessWithContext(ctx, int32(os.Getpid())); err == nil {
		m.process = p
	}
	m.fillNodeStat(ctx, &metasrvpb.NodeStat{}) // start the interval for the first rates
	return m
}

// fillNodeStat sets the machine metrics in stat. Rates are averages since the previous call.
func (m *hostMetrics) fillNodeStat(ctx context.Context, stat *metasrvpb.NodeStat) {
	if runtime.GOOS != "linux" {
		m.fillPortableUsage(ctx, stat)
	}
	if m.processor != nil {
		stat.CpuUsage = m.processor.Usage()
	}
	if l, err := load.AvgWithContext(ctx); err == nil {
		stat.Load = l.Load1
	}
	if m.process == nil {
		return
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

// fillPortableUsage sets the usage of CPU and memory, which the kit measures only on Linux.
func (m *hostMetrics) fillPortableUsage(ctx context.Context, stat *metasrvpb.NodeStat) {
	if percent, err := cpu.PercentWithContext(ctx, 0, false); err == nil && len(percent) == 1 {
		stat.CpuUsage = percent[0] / 100
	}
	if m.process == nil {
		return
	}
	if info, err := m.process.MemoryInfoWithContext(ctx); err == nil {
		stat.MemoryUsedBytes = info.RSS
	}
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
	c := resources.NewMeter().Capacity()
	if d, err := disk.UsageWithContext(ctx, folder); err == nil {
		c.DiskBytes = d.Total
	}
	if m, err := mem.VirtualMemoryWithContext(ctx); err == nil {
		c.MemoryBytes = cmp.Or(c.MemoryBytes, m.Total)
	}
	cores := cmp.Or(speed, c.Cores())
	c.RcusPerSecond, c.WcusPerSecond = uint64(readsPerCore*cores), uint64(writesPerCore*cores)
	c.CcusPerSecond = uint64(1000 * cores)
	if speed > 0 {
		c.CpuCores = 1
	}
	return c
}
