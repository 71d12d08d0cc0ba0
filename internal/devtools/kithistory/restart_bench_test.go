package kithistory

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/proc"
)

var (
	restartDataMB   = flag.Int64("data-mb", 0, "the data of each datanode in BenchmarkRollingRestart and BenchmarkTableBackup")
	restartMissedMB = flag.Int64("missed-mb", 150, "what is written while a datanode of BenchmarkRollingRestart is down")
)

const (
	restartRegions    = 64
	restartValueBytes = 4000
	restartWriters    = 16
	// restartBytesPerSecond is the rate of the overwrites during the restarts.
	restartBytesPerSecond = 5 * megabyte
	restartTimeout        = 15 * time.Minute
)

// rowWriter writes the rows of a table in turn, with values that can't be compressed.
type rowWriter struct {
	cluster *kitcluster.Cluster
	rows    int64
	// begun counts the writes, and bytes has the keys and values of the acknowledged writes.
	begun, bytes atomic.Int64
	// slowest is the duration of the slowest write.
	slowest atomic.Int64
}

// run writes until more returns false. Each of its goroutines calls more before each write.
func (w *rowWriter) run(ctx context.Context, more func() bool) error {
	group, ctx := errgroup.WithContext(ctx)
	for range restartWriters {
		group.Go(func() (err error) {
			for err == nil && more() {
				err = w.write(ctx)
			}
			return err
		})
	}
	return group.Wait()
}

func (w *rowWriter) write(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	key := fmt.Sprint("row-", w.begun.Add(1)%w.rows)
	value := make([]byte, restartValueBytes)
	rand.Read(value[1:]) // the first byte could make it a compare-and-set
	began := time.Now()
	if _, err := w.cluster.Client.Write(ctx, kitcluster.Table, key, value); err != nil {
		return err
	}
	took := int64(time.Since(began))
	for old := w.slowest.Load(); took > old && !w.slowest.CompareAndSwap(old, took); {
		old = w.slowest.Load()
	}
	w.bytes.Add(int64(len(key) + len(value)))
	return nil
}

// startOverwrites writes at a fixed rate until stop is called. A failed write fails the benchmark.
func (w *rowWriter) startOverwrites(b *testing.B) (stop func()) {
	pace := time.NewTicker(time.Second * restartValueBytes / restartBytesPerSecond)
	var stopped atomic.Bool
	var running errgroup.Group
	running.Go(func() error {
		return w.run(b.Context(), func() bool {
			<-pace.C
			return !stopped.Load()
		})
	})
	return func() {
		stopped.Store(true)
		defer pace.Stop()
		must(b, running.Wait())
	}
}

// BenchmarkRollingRestart restarts each datanode once under writes, so it needs -benchtime 1x.
func BenchmarkRollingRestart(b *testing.B) {
	if *restartDataMB == 0 {
		b.Skip("make rolling-restart runs it")
	}
	cluster, err := kitcluster.Start(b.Context(), kitcluster.Config{
		Metasrv: *metasrvProgram, Datanode: *datanodeProgram, Dir: dirKeptOnFailure(b), Regions: restartRegions, Timeout: restartTimeout,
		WithMetrics: true,
	})
	must(b, err)
	b.Cleanup(cluster.Close)
	m := startMeter(b, cluster)
	w := &rowWriter{cluster: cluster, rows: *restartDataMB * megabyte / restartValueBytes}
	must(b, w.run(b.Context(), func() bool { return w.begun.Load() < w.rows }))
	must(b, cluster.AwaitInSync(b.Context()))
	b.Logf("loaded %s into %d regions: peak memory %s", inMB(w.bytes.Load()), restartRegions, inMB(m.takePeak().memory))

	w.slowest.Store(0)
	defer w.startOverwrites(b)()
	var total absence
	for node := range kitcluster.Size {
		total = total.plus(measureRestart(b, m, w, node))
	}
	peak := m.takePeak()
	b.Logf("all datanodes: %v; largest log %s", total, inMB(peak.log))
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(total.missed)/megabyte, "missed-MB")
	b.ReportMetric(float64(total.copied.log)/megabyte, "copied-log-MB")
	b.ReportMetric(float64(total.copied.snapshots)/megabyte, "copied-snapshots-MB")
	b.ReportMetric(float64(peak.memory)/megabyte, "peak-memory-MB")
	b.ReportMetric(time.Duration(w.slowest.Load()).Seconds(), "slowest-write-s")
}

// measureRestart restarts a datanode, and waits until it is in sync.
func measureRestart(b *testing.B, m *meter, w *rowWriter, node int) absence {
	copiedBefore := m.copied()
	writtenBefore := w.bytes.Load()
	m.restart(node, func() {
		for deadline := time.Now().Add(restartTimeout); w.bytes.Load()-writtenBefore < *restartMissedMB*megabyte; time.Sleep(sampleInterval) {
			if time.Now().After(deadline) {
				b.Fatalf("only %s were written while datanode %d was down", inMB(w.bytes.Load()-writtenBefore), node+1)
			}
		}
	})
	started := time.Now()
	writtenAtStart := w.bytes.Load()
	must(b, m.cluster.AwaitInSync(b.Context()))
	cost := absence{count: 1, missed: w.bytes.Load() - writtenBefore, copied: m.copied().minus(copiedBefore)}
	b.Logf("datanode %d: %v. It missed %s before its start, was in sync after %s, and has used %s of memory", node+1, cost,
		inMB(writtenAtStart-writtenBefore), time.Since(started).Round(100*time.Millisecond), inMB(proc.MemoryOf(m.cluster.Nodes[node].PID()).Peak))
	return cost
}
