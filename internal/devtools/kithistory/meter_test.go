package kithistory

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
)

const (
	megabyte       = 1_000_000
	sampleInterval = 200 * time.Millisecond
)

func inMB(bytes int64) string { return fmt.Sprintf("%.1f MB", float64(bytes)/megabyte) }

// usage is what a datanode uses. All but openFiles are bytes.
type usage struct{ log, disk, memory, openFiles int64 }

func (u usage) max(other usage) usage {
	return usage{max(u.log, other.log), max(u.disk, other.disk), max(u.memory, other.memory), max(u.openFiles, other.openFiles)}
}

func (u usage) String() string {
	return fmt.Sprintf("log %s, disk %s, memory %s, %d open files", inMB(u.log), inMB(u.disk), inMB(u.memory), u.openFiles)
}

// copies has the bytes that datanodes have sent to replicas that were not in sync.
type copies struct{ log, snapshots int64 }

func (c copies) plus(other copies) copies {
	return copies{c.log + other.log, c.snapshots + other.snapshots}
}

func (c copies) minus(other copies) copies {
	return copies{c.log - other.log, c.snapshots - other.snapshots}
}

func (c copies) String() string {
	return fmt.Sprintf("%s of log and %s of snapshots", inMB(c.log), inMB(c.snapshots))
}

// absence is the cost of one or more absences of a datanode.
type absence struct {
	count int
	// missed has the bytes that clients wrote until the datanode was in sync again.
	missed int64
	copied copies
}

func (a absence) plus(other absence) absence {
	return absence{a.count + other.count, a.missed + other.missed, a.copied.plus(other.copied)}
}

func (a absence) String() string {
	factor := float64(a.copied.log+a.copied.snapshots) / float64(a.missed)
	return fmt.Sprintf("missed %s, copied %v, %.2f bytes for each byte missed", inMB(a.missed), a.copied, factor)
}

// meter measures the datanodes of a cluster, across the restarts that it makes.
type meter struct {
	t       testing.TB
	cluster *kitcluster.Cluster
	// copiedByEnded has the copies of the processes that have ended.
	copiedByEnded copies

	// mu guards peak, and the processes of the datanodes.
	mu   sync.Mutex
	peak usage
}

// startMeter samples the datanodes until the test ends.
func startMeter(t testing.TB, cluster *kitcluster.Cluster) *meter {
	m := &meter{t: t, cluster: cluster}
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for loadgen.Sleep(t.Context(), sampleInterval) {
			m.sample()
		}
	})
	t.Cleanup(sampler.Wait)
	return m
}

func (m *meter) sample() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for node, p := range m.cluster.Nodes {
		files, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.PID())) // a stopped datanode has none
		m.peak = m.peak.max(usage{
			log:       folderBytes(filepath.Join(m.cluster.DataDir(node), "log")),
			disk:      usedBytes(m.cluster.NodeDir(node)),
			memory:    proc.MemoryOf(p.PID()).Peak,
			openFiles: int64(len(files)),
		})
	}
}

// takePeak returns the highest usage of any datanode since the previous call. The memory is the
// peak since the start of a process.
func (m *meter) takePeak() usage {
	m.sample()
	m.mu.Lock()
	defer m.mu.Unlock()
	peak := m.peak
	m.peak = usage{}
	return peak
}

// folderBytes returns the size of the files in dir. It skips the files that are deleted meanwhile.
func folderBytes(dir string) (sum int64) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			sum += info.Size()
		}
	}
	return sum
}

// usedBytes returns the used space of the file system of dir, or 0 if it is unknown.
func usedBytes(dir string) int64 {
	var stat unix.Statfs_t
	_ = unix.Statfs(dir, &stat)
	return int64(stat.Blocks-stat.Bfree) * int64(stat.Bsize) //nolint:unconvert // the type differs between systems
}

func (m *meter) metrics(node int) (metrics map[string]int64) {
	must(m.t, m.cluster.Await(m.t.Context(), func(ctx context.Context) (err error) {
		metrics, err = m.cluster.NodeMetrics(ctx, node)
		return err
	}))
	return metrics
}

func (m *meter) copiedBy(node int) copies {
	metrics := m.metrics(node)
	return copies{metrics["metasrv_datanode_catch_up_sent_bytes_total"], metrics["metasrv_datanode_snapshot_sent_bytes_total"]}
}

// copied returns all copies so far. All datanodes must be running.
func (m *meter) copied() copies {
	sum := m.copiedByEnded
	for node := range kitcluster.Size {
		sum = sum.plus(m.copiedBy(node))
	}
	return sum
}

// restart stops a datanode in an orderly way, calls whileDown, and starts the datanode again.
func (m *meter) restart(node int, whileDown func()) {
	m.copiedByEnded = m.copiedByEnded.plus(m.copiedBy(node))
	m.sample()
	must(m.t, m.cluster.Nodes[node].Stop())
	whileDown()
	m.mu.Lock()
	defer m.mu.Unlock()
	must(m.t, m.cluster.StartNode(node))
}
