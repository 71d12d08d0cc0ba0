package kithistory

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
)

var smallDisks = flag.Bool("small-disks", false, "run TestSoak, which mounts a tmpfs for each datanode")

const (
	soakRegions   = 32
	soakDiskBytes = 384 << 20
	// soakTimeout limits each wait. It is long, because the soak may share its machine.
	soakTimeout    = 5 * time.Minute
	reportInterval = time.Minute
	// historyInterval is the least time between two checks of the history.
	historyInterval = 2 * time.Minute

	maxNodeMemory = 500 * megabyte
)

// maxOpenFiles allows a datanode 64 files, and one for each replica that it can have at a time.
// A split triples the replicas of a table, and the tables of two steps overlap.
func maxOpenFiles() int64 { return int64(64 + 3*soakRegions + (3+2)**tablesPerStep) }

// soak is a cluster on small disks that does routine work.
type soak struct {
	*run
	meter *meter
	began time.Time
	// nextReport is the time of the next figures, since began.
	nextReport time.Duration
	// logLimit is the limit of each datanode's log, in bytes.
	logLimit int64

	// requests is read-locked during each request of a hot client.
	requests sync.RWMutex
	writers  []*frontend
	// coldValues counts the values of the writers, and tables counts the tables that were created.
	coldValues, tables int

	peak     usage
	absences map[string]absence
	// halfway is nil until half of the duration is over.
	halfway *heapLevel
}

func TestSoak(t *testing.T) {
	if !*smallDisks {
		t.Skip("make kit-soak runs it")
	}
	s := startSoak(t)
	defer s.summarize() // also if the cluster doesn't recover
	stopClients := s.startHotClients()
	defer stopClients()

	steps := slices.DeleteFunc(s.steps(), func(f fault) bool { return !strings.Contains(f.name, *only) })
	if len(steps) == 0 {
		t.Fatalf("-only: no step has %q in its name", *only)
	}
	s.overwrite(2 * dataBytes)
	checked := time.Now()
	for n := 0; n < len(steps) || time.Since(s.began) < *duration; n++ {
		if n%len(steps) == 0 {
			s.random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
		}
		steps[n%len(steps)].inject(s.random.IntN(kitcluster.Size))
		s.reportIfDue()
		s.measureHeapsIfHalfway()
		if time.Since(checked) > historyInterval {
			s.checkHistory()
			checked = time.Now()
		}
	}
	s.report()
	s.checkHistory()
	s.checkHeaps()
}

func startSoak(t *testing.T) *soak {
	cfg := kitcluster.Config{
		Metasrv: *metasrvProgram, Datanode: *datanodeProgram, Dir: dirKeptOnFailure(t), Regions: soakRegions, Timeout: soakTimeout,
		ThreeMembers: true, WithMetrics: true,
	}
	for node := range kitcluster.Size {
		mountSmallDisk(t, cfg.NodeDir(node), soakDiskBytes)
	}
	s := &soak{run: newRun(t), nextReport: reportInterval, absences: map[string]absence{}}
	s.start(cfg)
	s.meter = startMeter(t, s.Cluster)
	for i := range soakWriters {
		s.writers = append(s.writers, s.newFrontend(soakHotClients+i))
	}
	s.began = time.Now()
	s.logLimit = s.meter.metrics(0)["metasrv_datanode_log_limit_bytes"]
	if sixth := int64(soakDiskBytes / 6); s.logLimit == 0 || s.logLimit > sixth {
		t.Errorf("VIOLATION: the limit of the log is %s, but a sixth of the disk is %s", inMB(s.logLimit), inMB(sixth))
		s.logLimit = sixth
	}
	return s
}

// logf logs a line with the time since the start.
func (s *soak) logf(format string, args ...any) {
	s.t.Helper()
	s.t.Logf("%s: %s", time.Since(s.began).Round(time.Second), fmt.Sprintf(format, args...))
}

func (s *soak) reportIfDue() {
	if elapsed := time.Since(s.began); elapsed >= s.nextReport {
		s.nextReport = elapsed.Truncate(reportInterval) + reportInterval
		s.report()
	}
}

// report logs the figures since its previous call, and checks their bounds.
func (s *soak) report() {
	peak := s.checkUsage()
	s.logf("%s written, %d tables; peak of a datanode: %v; all members: %v", inMB(s.history.WrittenBytes.Load()), s.tables, peak, s.sampleHeaps())
}

// checkUsage checks and returns the peak usage of the datanodes since its previous call.
func (s *soak) checkUsage() usage {
	peak := s.meter.takePeak()
	s.peak = s.peak.max(peak)
	if peak.log == 0 {
		s.t.Errorf("no datanode has a log in a folder such as %s/log", s.DataDir(0))
	}
	if peak.log > s.logLimit {
		s.t.Errorf("VIOLATION: a datanode had %s of log, and the limit is %s", inMB(peak.log), inMB(s.logLimit))
	}
	if peak.memory > maxNodeMemory {
		s.t.Errorf("VIOLATION: a datanode used %s of memory, and the bound is %s", inMB(peak.memory), inMB(maxNodeMemory))
	}
	if peak.openFiles > maxOpenFiles() {
		s.t.Errorf("VIOLATION: a datanode had %d open files, and the bound is %d", peak.openFiles, maxOpenFiles())
	}
	return peak
}

// checkHistory checks and truncates the history, which bounds the checker's memory and time.
func (s *soak) checkHistory() {
	s.requests.Lock()
	defer s.requests.Unlock()
	s.readAllKeys()
	s.history.Check(s.t, s.Dir)
	for _, key := range s.history.Truncate() {
		_, err := s.Client.Write(s.t.Context(), kitcluster.Table, key, nil)
		must(s.t, err)
	}
}

func (s *soak) summarize() {
	s.peak = s.peak.max(s.meter.takePeak())
	s.logf("SUMMARY: %s written, %d tables created", inMB(s.history.WrittenBytes.Load()), s.tables)
	s.logf("SUMMARY: peak of a datanode: %v. The disk has %s, and the log may have %s", s.peak, inMB(soakDiskBytes), inMB(s.logLimit))
	for _, kind := range []string{shortAbsence, slowFollower, longAbsence} {
		if sum, ok := s.absences[kind]; ok {
			s.logf("SUMMARY: %d times %s: %v", sum.count, kind, sum)
		}
	}
}
