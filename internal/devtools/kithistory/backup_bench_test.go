package kithistory

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/proc"
)

var (
	metactlProgram = flag.String("metactl", "", "the program metactl, for BenchmarkTableBackup")
	backupRegions  = flag.Uint("backup-regions", 8, "the regions of the table in BenchmarkTableBackup")
)

// baselineTime is how long BenchmarkTableBackup measures the writes alone.
const baselineTime = 30 * time.Second

// phase is what a step of BenchmarkTableBackup has cost, beside the overwrites.
type phase struct {
	took, slowestWrite time.Duration
	// nodeMemory is the highest peak of a datanode during the step.
	nodeMemory int64
}

func measurePhase(b *testing.B, name string, w *rowWriter, run func()) (p phase) {
	for _, node := range w.cluster.Nodes {
		must(b, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", node.PID()), []byte("5"), 0)) // resets the peak
	}
	w.slowest.Store(0)
	began := time.Now()
	run()
	p.took = time.Since(began)
	p.slowestWrite = time.Duration(w.slowest.Load())
	for _, node := range w.cluster.Nodes {
		p.nodeMemory = max(p.nodeMemory, proc.MemoryOf(node.PID()).Peak)
	}
	fmt.Fprintf(b.Output(), "%s: %.1f s, slowest write %.2f s, peak memory of a datanode %s\n",
		name, p.took.Seconds(), p.slowestWrite.Seconds(), inMB(p.nodeMemory))
	return p
}

// runMetactl runs a command, and returns its peak memory.
func runMetactl(b *testing.B, cluster *kitcluster.Cluster, args ...string) int64 {
	cmd := exec.CommandContext(b.Context(), *metactlProgram, append(args, "--endpoints", strings.Join(cluster.Endpoints(), ","))...)
	if output, err := cmd.CombinedOutput(); err != nil {
		b.Fatalf("metactl %v: %v\n%s", args, err, output)
	}
	usage, _ := cmd.ProcessState.SysUsage().(*syscall.Rusage)
	return usage.Maxrss << 10
}

// BenchmarkTableBackup compares a backup and a restore with the rebuild of the same replicas, all
// under writes. It needs -benchtime 1x.
func BenchmarkTableBackup(b *testing.B) {
	if *metactlProgram == "" {
		b.Skip("make table-backup runs it")
	}
	cluster, err := kitcluster.Start(b.Context(), kitcluster.Config{
		Metasrv: *metasrvProgram, Datanode: *datanodeProgram, Dir: dirKeptOnFailure(b), Regions: uint32(*backupRegions), Timeout: restartTimeout,
	})
	must(b, err)
	b.Cleanup(cluster.Close)
	w := &rowWriter{cluster: cluster, rows: *restartDataMB * megabyte / restartValueBytes}
	must(b, w.run(b.Context(), func() bool { return w.begun.Load() < w.rows }))
	must(b, cluster.AwaitInSync(b.Context()))
	defer w.startOverwrites(b)()

	store := b.TempDir()
	var metactlMemory int64
	metactl := func(args ...string) func() {
		return func() { metactlMemory = max(metactlMemory, runMetactl(b, cluster, args...)) }
	}
	baseline := measurePhase(b, "writes alone", w, func() { time.Sleep(baselineTime) })
	backup := measurePhase(b, "backup", w, metactl("table", "backup", kitcluster.Table, "--to", store))
	var rebuilds time.Duration
	for node := range kitcluster.Size {
		rebuilds += measurePhase(b, fmt.Sprint("rebuild of datanode ", node+1), w, func() { must(b, cluster.Rebuild(b.Context(), node)) }).took
	}
	rested := measurePhase(b, "writes alone", w, func() { time.Sleep(baselineTime) })
	restore := measurePhase(b, "restore of three replicas", w, metactl("table", "restore", kitcluster.Table, "--from", store, "--as", "copy"))

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(metactlMemory)/megabyte, "metactl-MB")
	b.ReportMetric(float64(backup.nodeMemory-baseline.nodeMemory)/megabyte, "backup-extra-MB")
	b.ReportMetric(float64(restore.nodeMemory-rested.nodeMemory)/megabyte, "restore-extra-MB")
	b.ReportMetric(backup.slowestWrite.Seconds(), "slowest-write-s")
	b.ReportMetric(backup.took.Seconds()/rebuilds.Seconds()*kitcluster.Size, "backup/rebuild")
	b.ReportMetric(restore.took.Seconds()/rebuilds.Seconds(), "restore/rebuild")
}
