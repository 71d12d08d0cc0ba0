package kithistory

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/keyhistory"
	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/devtools/seed"
)

var (
	metasrvProgram    = flag.String("metasrv", "metasrv", "the server")
	datanodeProgram   = flag.String("program", "", "the datanode")
	releasedProgram   = flag.String("released", "", "the datanode of an earlier release, for two nodes; one is upgraded later")
	withCompareAndSet = flag.Bool("compare-and-set", true, "whether the datanode has compare-and-set, which examples/kv lacks")
	duration          = flag.Duration("duration", time.Minute, "how long faults are injected; the run goes on until each has occurred")
	only              = flag.String("only", "", "inject only the faults whose names contain this text")
)

// writesBetweenFaults is the progress that the cluster must make after each fault.
const writesBetweenFaults = 200

// run is a cluster under load and faults.
type run struct {
	*kitcluster.Cluster
	t       *testing.T
	random  *rand.Rand
	history *keyhistory.History
	// disks is nil if the machine can't mount them.
	disks []*disk
	// disputes is true if the datanodes run package disputed.
	disputes bool
}

func newRun(t *testing.T) *run {
	return &run{t: t, random: rand.New(rand.NewPCG(seed.ForSingleRun(t), 0)), history: keyhistory.New()}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestKitHistory(t *testing.T) {
	if *datanodeProgram == "" {
		t.Skip("make kit-history runs it")
	}
	r := newRun(t)
	r.startCluster()
	defer r.history.Check(t, r.Dir) // also if the cluster doesn't recover
	stopClients := r.startClients()
	defer stopClients()
	stopSlowReader := r.startSlowReader(maxPause)
	defer stopSlowReader()

	r.injectFaults()
	must(t, r.AwaitInSync(t.Context()))
	stopSlowReader()
	stopClients()
	r.readAllKeys()
}

// readAllKeys adds a last read of each key to the history.
func (r *run) readAllKeys() {
	reader := &frontend{db: r.Client, history: r.history}
	for _, key := range r.history.Keys() {
		_, err := reader.read(r.t.Context(), key)
		must(r.t, err)
	}
	must(r.t, r.CheckRunning())
}

// dirKeptOnFailure returns a new folder, which is removed only if the test passes.
func dirKeptOnFailure(t testing.TB) string {
	dir, err := os.MkdirTemp("", "kit-history-")
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the logs and disks are in %s", dir)
			return
		}
		must(t, os.RemoveAll(dir))
	})
	return dir
}

// clusterConfig describes a cluster with short leases.
func clusterConfig(dir string) kitcluster.Config {
	return kitcluster.Config{
		Metasrv: *metasrvProgram, Datanode: *datanodeProgram, Dir: dir, Regions: 2, Timeout: 2 * time.Minute,
		MetasrvFlags: []string{"--region-lease", lease.String(), "--suspect-after", lease.String(), "--heartbeat-interval", "250ms", "--log-level", "info"},
	}
}

func (r *run) startCluster() {
	cfg := clusterConfig(dirKeptOnFailure(r.t))
	if *releasedProgram != "" {
		cfg.Released = map[int]string{0: *releasedProgram, upgradedNode: *releasedProgram}
	}
	if canCutPower(r.t, cfg.Dir) {
		for node := range kitcluster.Size {
			d, err := newDisk(r.t, cfg.NodeDir(node))
			must(r.t, err)
			r.disks = append(r.disks, d)
		}
	}
	r.start(cfg)
}

// start runs a cluster until the test ends.
func (r *run) start(cfg kitcluster.Config) {
	var err error
	r.Cluster, err = kitcluster.Start(r.t.Context(), cfg)
	must(r.t, err)
	r.t.Cleanup(r.Close)
}

func (r *run) startClients() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var clients sync.WaitGroup
	for id := range hotClients + coldClients {
		db, err := r.NewClient()
		must(r.t, err)
		f := &frontend{id: id, db: db, history: r.history, random: rand.New(rand.NewPCG(r.random.Uint64(), 0)), disputes: r.disputes}
		clients.Go(func() {
			defer db.Close()
			f.run(ctx)
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

// startSlowReader starts a client with slow and abandoned queries, and a pause between them.
func (r *run) startSlowReader(pause time.Duration) (stop func()) {
	db, err := r.NewClient()
	must(r.t, err)
	f := &frontend{id: hotClients + coldClients, db: db, history: r.history, random: rand.New(rand.NewPCG(r.random.Uint64(), 0))}
	ctx, cancel := context.WithCancel(r.t.Context())
	var reader sync.WaitGroup
	reader.Go(func() {
		defer db.Close()
		succeeded, abandoned := f.readSlowly(ctx, pause)
		r.t.Logf("%d slow queries have succeeded, and %d were abandoned", succeeded, abandoned)
	})
	return func() {
		cancel()
		reader.Wait()
	}
}

// injectFaults injects each fault once, and then shuffled rounds until the time is up.
func (r *run) injectFaults() {
	faults := slices.DeleteFunc(r.faults(), func(f fault) bool { return !strings.Contains(f.name, *only) })
	if len(faults) == 0 {
		r.t.Fatalf("-only: no fault has %q in its name", *only)
	}
	began := time.Now()
	r.awaitProgress()
	for n := 0; n < len(faults) || time.Since(began) < *duration; n++ {
		if n > 0 && n%len(faults) == 0 {
			r.random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		}
		next, node := faults[n%len(faults)], r.chooseNode()
		r.t.Logf("%s %s (datanode %d)", time.Now().Format("15:04:05.000"), next.name, node+1)
		next.inject(node)
		r.awaitProgress()
	}
}

// chooseNode returns the leader of the first region in two of three cases, and else a follower.
func (r *run) chooseNode() int {
	if r.random.IntN(2) == 0 {
		return r.random.IntN(kitcluster.Size)
	}
	leader, err := r.Leader(r.t.Context())
	must(r.t, err)
	return leader
}

func (r *run) awaitProgress() {
	must(r.t, r.Await(r.t.Context(), r.progressFromNow(writesBetweenFaults)))
}

// progressFromNow returns a check that passes once want further writes are acknowledged.
func (r *run) progressFromNow(want int64) func(context.Context) error {
	before := r.history.AcknowledgedWrites.Load()
	return func(context.Context) error {
		if writes := r.history.AcknowledgedWrites.Load() - before; writes < want {
			return fmt.Errorf("only %d writes were acknowledged since the last fault", writes)
		}
		return nil
	}
}
