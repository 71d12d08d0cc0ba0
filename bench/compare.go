package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// options holds the command-line flags of the benchmark.
type options struct {
	metasrv, metactl, etcd string
	baseline               string
	duration, warmup       time.Duration
	rounds                 int
	clients                string
	only                   string
	kills                  int
	tables                 uint64
	keys                   uint64
	valueSize              int
	cores                  float64
	quick                  bool
}

type measurement struct {
	name string
	run  func(context.Context) error
}

// measurements lists the benchmarks in the order in which they run.
func (c *comparison) measurements() []measurement {
	return []measurement{
		{"empty", c.measureGRPC},
		{"put", c.benchPut},
		{"put-wal", c.benchPutWAL},
		{"builds", c.compareBuilds},
		{"range", c.benchRange},
		{"route", c.benchRoute},
		{"failover", c.benchFailover},
		{"million", c.measureMillionRegions},
		{"heartbeat", c.benchHeartbeat},
		{"slow-members", c.checkSlowMembers},
		{"overload", c.checkOverload},
		{"console", c.checkConsole},
	}
}

// comparison holds the state of one benchmark run of metasrv against etcd.
type comparison struct {
	options
	out                io.Writer
	dir                string
	clientCounts       []int // numbers of clients
	selectedBenchmarks []string
	grpcBaseline       *benchStats // result of the no-op server; nil until measured
}

func runComparison(ctx context.Context, args []string, out io.Writer) error {
	c := &comparison{out: out}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.StringVar(&c.metasrv, "metasrv", "metasrv", "the server")
	f.StringVar(&c.metactl, "metactl", "metactl", "its tool")
	f.StringVar(&c.etcd, "etcd", "etcd", "the server to compare with")
	f.StringVar(&c.baseline, "baseline", "", "another build of the server, for the measurement builds")
	f.DurationVar(&c.duration, "duration", time.Minute, "time of a measurement")
	f.DurationVar(&c.warmup, "warmup", 5*time.Second, "load before it")
	f.IntVar(&c.rounds, "rounds", 2, "how often each store is measured, in turn")
	f.StringVar(&c.clients, "clients", "1,64,256", "clients of the puts")
	f.StringVar(&c.only, "only", "", "measurements, separated by commas; empty: all")
	f.IntVar(&c.kills, "kills", 20, "how often the leader is killed")
	f.Uint64Var(&c.tables, "tables", 100_000, "tables of the measurement million, of 10 regions each")
	f.Uint64Var(&c.keys, "keys", 200_000, "different keys")
	f.IntVar(&c.valueSize, "value-size", 256, "bytes of a value")
	f.Float64Var(&c.cores, "cores", 0, "CPU limit of each member, such as 0.5; 0: no limit")
	f.BoolVar(&c.quick, "quick", false, "everything for some seconds only: shows that it works")
	if err := f.Parse(args); err != nil {
		return err
	}
	return c.run(ctx, c.measurements())
}

// run runs the measurements that the flags select.
func (c *comparison) run(ctx context.Context, measurements []measurement) error {
	if err := c.validateFlags(measurements); err != nil {
		return err
	}
	var err error
	if c.dir, err = os.MkdirTemp("", "metasrv-bench-"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(c.dir) }()
	c.printf("# %s %s/%s, %d CPUs, %s; %s a measurement in %d rounds", time.Now().UTC().Format(time.RFC3339), runtime.GOOS,
		runtime.GOARCH, runtime.NumCPU(), loadAverage(), c.duration, c.rounds)
	for _, m := range measurements {
		if !slices.Contains(c.selectedBenchmarks, m.name) {
			continue
		}
		if err := m.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
	}
	return nil
}

func (c *comparison) validateFlags(measurements []measurement) error {
	if c.quick {
		c.duration, c.warmup, c.rounds, c.kills = min(c.duration, 2*time.Second), 500*time.Millisecond, 1, 2
		c.tables, c.keys, c.clients = min(c.tables, 300), min(c.keys, 5000), "16"
	}
	if c.rounds < 1 {
		return fmt.Errorf("-rounds: %d is not positive", c.rounds)
	}
	for s := range strings.SplitSeq(c.clients, ",") {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 {
			return fmt.Errorf("-clients: %q is no number of clients", s)
		}
		c.clientCounts = append(c.clientCounts, n)
	}
	var all []string
	for _, m := range measurements {
		all = append(all, m.name)
	}
	c.selectedBenchmarks = all
	if c.only != "" {
		c.selectedBenchmarks = strings.Split(c.only, ",")
	}
	for _, name := range c.selectedBenchmarks {
		if !slices.Contains(all, name) {
			return fmt.Errorf("-only: there is no measurement %q; there are %s", name, strings.Join(all, ", "))
		}
	}
	return nil
}

func (c *comparison) printf(format string, args ...any) { fmt.Fprintf(c.out, format+"\n", args...) }

// loadAverage formats the system load average, or returns "load unknown".
func loadAverage() string {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "load unknown"
	}
	return "load " + strings.Join(strings.Fields(string(b))[:3], " ")
}

func (c *comparison) metasrvDriver() storeDriver {
	return metasrvDriver{label: "metasrv", bin: c.metasrv, metactl: c.metactl}
}

// newWorkload returns a workload for op with the given number of clients and the configured
// defaults.
func (c *comparison) newWorkload(op string, clients int) workload {
	return workload{op: op, clients: clients, keys: c.keys, valueSize: c.valueSize, warmup: c.warmup, duration: c.duration}
}

// measureInterleaved runs l against each cluster in turn, for c.rounds rounds, and returns the
// stats per cluster.
func (c *comparison) measureInterleaved(ctx context.Context, clusters []*cluster, l workload) ([]*benchStats, error) {
	all := make([]*benchStats, len(clusters))
	for i := range all {
		all[i] = &benchStats{}
	}
	for range c.rounds {
		for i, cl := range clusters {
			// Let the disk writes of the previous run finish, so that they don't slow down this
			// run.
			if err := c.syncDisksAndPause(ctx); err != nil {
				return nil, err
			}
			r, cpu, err := measureCPU(ctx, cl.pids(), func() (*loadgen.Report, error) { return cl.runWorkload(ctx, cl, l) })
			if err != nil {
				return nil, err
			}
			all[i].add(r, cpu)
		}
	}
	return all, nil
}

// printRounds prints the ranges of the results of measureInterleaved.
func (c *comparison) printRounds(clusters []*cluster, all []*benchStats) {
	for i, cl := range clusters {
		c.printf("%s", roundsLine(cl.name(), all[i]))
	}
	if len(all) == 2 {
		c.printf("  rounds ratio: rate=%v cpu=%v", all[0].rates.over(all[1].rates), all[0].cpus.over(all[1].cpus))
	}
}

func (c *comparison) syncDisksAndPause(ctx context.Context) error {
	// Ignore errors: on a system without the sync command, rely on the pause below.
	_ = exec.CommandContext(ctx, "sync").Run()
	pause := 3 * time.Second
	if c.quick {
		pause = 0
	}
	loadgen.Sleep(ctx, pause)
	return ctx.Err()
}

// startClusters starts one cluster per driver. The returned function stops all clusters.
func (c *comparison) startClusters(ctx context.Context, kinds ...storeDriver) (clusters []*cluster, end func(), err error) {
	end = func() {
		for _, cl := range clusters {
			cl.close()
		}
	}
	for _, k := range kinds {
		cl, err := newCluster(ctx, k, c.dir, c.cores)
		if err != nil {
			end()
			return nil, nil, err
		}
		clusters = append(clusters, cl)
	}
	return clusters, end, nil
}
