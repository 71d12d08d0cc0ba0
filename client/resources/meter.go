// Package resources measures the CPU and the memory of a node, for its heartbeats.
//
// If a cgroup (v1 or v2) or one of its ancestors limits a resource, the capacity is the lowest
// limit, and the usage is the cgroup's. Otherwise the capacity is the machine's, and the usage is
// the process's. On other systems than Linux, only the number of cores is known.
package resources

import (
	"io/fs"
	"math"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// minSampleInterval is the shortest time over which the CPU usage is measured. The kernel grants a
// quota in periods of 100 ms, so short samples would swing between nothing and everything.
const minSampleInterval = 900 * time.Millisecond

// Meter measures this process or its cgroup. It is safe for concurrent use.
type Meter struct {
	cores, memoryBytes     float64
	cpuSeconds, memoryUsed func() float64

	mu sync.Mutex
	// cpuUsage is the result of the last sample, which ended at sampledAt with sampledSeconds.
	cpuUsage, sampledSeconds float64
	sampledAt                time.Time
}

// NewMeter returns a Meter. It reads the limits once, because a node registers its capacity once.
func NewMeter() *Meter { return newMeter(os.DirFS("/"), runtime.GOMAXPROCS(0)) }

func newMeter(root fs.FS, cores int) *Meter {
	self := folder{root, "/proc/self"}
	m := &Meter{
		cores: float64(cores), memoryBytes: 1024 * folder{root, "/proc"}.sum("meminfo", "MemTotal:"),
		cpuSeconds: self.processCPUSeconds, memoryUsed: self.processMemoryUsed,
	}
	cpu := findCgroup(self, "cpu")
	if limit := cpu.lowestLimit(coreLimits); limit <= m.cores {
		m.cores = limit
		// In v1 another controller counts the usage, and its group may be the whole machine.
		if counter := findCgroup(self, "cpuacct"); counter.name == cpu.name && len(counter.folders) > 0 {
			m.cpuSeconds = counter.folders[0].cgroupCPUSeconds
		}
	}
	memory := findCgroup(self, "memory")
	// systemd's ProcSubset hides the machine's memory. Without a limit, v1 has a number near 2^63.
	if limit := memory.lowestLimit(memoryLimits); limit < m.memoryBytes || m.memoryBytes == 0 && limit < 1<<62 {
		m.memoryBytes = limit
		if own := memory.folders[0]; own.cgroupMemoryUsed() > 0 { // v2 may count only in an ancestor
			m.memoryUsed = own.cgroupMemoryUsed
		}
	}
	m.sampledAt, m.sampledSeconds = time.Now(), m.cpuSeconds()
	return m
}

// Capacity returns a new Capacity with the cores and the memory that the node may use.
func (m *Meter) Capacity() *metasrvpb.Capacity {
	return &metasrvpb.Capacity{
		CpuCores:      uint32(math.Ceil(m.cores)),
		CcusPerSecond: uint64(math.Round(1000 * m.cores)),
		MemoryBytes:   uint64(m.memoryBytes),
	}
}

// FillNodeStat sets the recent CPU usage as a share of the capacity, and the used memory without
// the page cache.
func (m *Meter) FillNodeStat(stat *metasrvpb.NodeStat) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if elapsed := time.Since(m.sampledAt); elapsed >= minSampleInterval {
		if seconds := m.cpuSeconds(); seconds > 0 { // 0 if the file can't be read
			m.cpuUsage = min(max((seconds-m.sampledSeconds)/elapsed.Seconds()/m.cores, 0), 1)
			m.sampledAt, m.sampledSeconds = time.Now(), seconds
		}
	}
	stat.CpuUsage, stat.MemoryUsedBytes = m.cpuUsage, uint64(m.memoryUsed())
}

func (f folder) processCPUSeconds() float64 {
	const userTicks, systemTicks, ticksPerSecond = 11, 12, 100
	stat := f.read("stat")
	words := strings.Fields(stat[strings.LastIndex(stat, ")")+1:]) // the program's name may have spaces
	return (numberAt(words, userTicks) + numberAt(words, systemTicks)) / ticksPerSecond
}

func (f folder) processMemoryUsed() float64 { return 1024 * f.sum("status", "RssAnon:", "RssShmem:") }
