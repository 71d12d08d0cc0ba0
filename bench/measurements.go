package main

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// defaultClientCount is the client count of the benchmarks that ignore the -clients flag.
const defaultClientCount = 256

func (c *comparison) fixedClientCount() int {
	if c.quick {
		return 16
	}
	return defaultClientCount
}

// measureGRPC measures the cost of gRPC alone.
func (c *comparison) measureGRPC(ctx context.Context) error {
	target, err := newNoopTarget(c.dir)
	if err != nil {
		return err
	}
	defer target.process.Kill()
	c.grpcBaseline = &benchStats{}
	for range c.rounds {
		if err := c.syncDisksAndPause(ctx); err != nil {
			return err
		}
		r, cpu, err := measureCPU(ctx, []int{target.process.PID()}, func() (*loadgen.Report, error) {
			return target.runWorkload(ctx, c.newWorkload("empty", c.fixedClientCount()))
		})
		if err != nil {
			return err
		}
		c.grpcBaseline.add(r, cpu)
	}
	c.printf("%s", resultLine(fmt.Sprintf("empty clients=%d", c.fixedClientCount()), c.grpcBaseline))
	c.printf("%s", roundsLine("empty", c.grpcBaseline))
	return nil
}

func (c *comparison) benchPut(ctx context.Context) error {
	return c.comparePuts(ctx, c.metasrvDriver(), 2)
}

// benchPutWAL measures writes with --log-store=wal, if the metasrv binary supports that flag.
func (c *comparison) benchPutWAL(ctx context.Context) error {
	help, err := exec.CommandContext(ctx, c.metasrv, "server", "--help").CombinedOutput()
	if err != nil {
		return err
	}
	if !strings.Contains(string(help), "--log-store") {
		c.printf("put-wal: this metasrv has no --log-store")
		return nil
	}
	m := metasrvDriver{label: "metasrv-wal", bin: c.metasrv, metactl: c.metactl, serverOptions: []string{"--log-store=wal"}}
	return c.comparePuts(ctx, m, 1)
}

// comparePuts measures the puts of k and of etcd. syncs is the number of syncs in which k appends
// an entry to its log.
func (c *comparison) comparePuts(ctx context.Context, k storeDriver, syncs int) error {
	for _, clients := range c.clientCounts {
		// Start new clusters for each number of clients, so that the logs of both stores grow
		// equally.
		clusters, end, err := c.startClusters(ctx, k, etcdDriver{bin: c.etcd})
		if err != nil {
			return err
		}
		all, err := c.measureInterleaved(ctx, clusters, c.newWorkload("put", clients))
		end()
		if err != nil {
			return err
		}
		line := comparisonLine(fmt.Sprintf("put clients=%d", clients), k.name(), all[0], all[1])
		switch {
		case clients == 1:
			floor, err := measureSyncFloor(ctx, c.dir, syncs)
			if err != nil {
				return err
			}
			line += fmt.Sprintf(" sync_floor_ms=%.2f", floor.Seconds()*1000)
		case clients == c.fixedClientCount() && c.grpcBaseline != nil:
			line += fmt.Sprintf(" of_empty_rate=%.2f", ratio(all[0].perSecond, c.grpcBaseline.perSecond))
		}
		c.printf("%s", line)
		c.printRounds(clusters, all)
	}
	return nil
}

// compareBuilds compares the puts and the linearizable reads of two builds of metasrv.
func (c *comparison) compareBuilds(ctx context.Context) error {
	if c.baseline == "" {
		c.printf("builds: -baseline names no second build")
		return nil
	}
	clusters, end, err := c.startClusters(ctx, c.metasrvDriver(), metasrvDriver{label: "baseline", bin: c.baseline, metactl: c.metactl})
	if err != nil {
		return err
	}
	defer end()
	for _, cl := range clusters {
		if err := c.populateKeys(ctx, cl); err != nil {
			return err
		}
	}
	for _, op := range []string{"put", "range"} {
		for _, clients := range c.clientCounts {
			all, err := c.measureInterleaved(ctx, clusters, c.newWorkload(op, clients))
			if err != nil {
				return err
			}
			c.printf("builds %s clients=%d%s%s", op, clients, all[0].formatErrors("metasrv"), all[1].formatErrors("baseline"))
			c.printRounds(clusters, all)
		}
	}
	return nil
}

// benchRange measures linearizable reads of one key on the leader.
func (c *comparison) benchRange(ctx context.Context) error {
	clusters, end, err := c.startClusters(ctx, c.metasrvDriver(), etcdDriver{bin: c.etcd})
	if err != nil {
		return err
	}
	defer end()
	for _, cl := range clusters {
		if err := c.populateKeys(ctx, cl); err != nil {
			return err
		}
	}
	all, err := c.measureInterleaved(ctx, clusters, c.newWorkload("range", c.fixedClientCount()))
	if err != nil {
		return err
	}
	c.printf("%s", comparisonLine(fmt.Sprintf("range clients=%d", c.fixedClientCount()), "metasrv", all[0], all[1]))
	c.printRounds(clusters, all)
	return nil
}

// maxPopulateAttempts is the maximum number of attempts to write all keys. An attempt can fail on a
// busy machine, because the leader may change.
const maxPopulateAttempts = 5

// populateKeys writes every key once.
func (c *comparison) populateKeys(ctx context.Context, cl *cluster) error {
	l := workload{op: "put", clients: 64, keys: c.keys, valueSize: c.valueSize, count: c.keys, sequential: true}
	var failed map[string]uint64
	for range maxPopulateAttempts {
		r, err := cl.runWorkload(ctx, cl, l)
		if err != nil {
			return err
		}
		if failed = r.Errors; len(failed) == 0 {
			return nil
		}
	}
	return fmt.Errorf("%s was not filled: %v", cl.name(), failed)
}

// routeBenchTableCount is the number of tables in the route lookup benchmark. Each table has 10
// regions.
const routeBenchTableCount = 2000

// benchRoute measures lookups of routes on the leader.
func (c *comparison) benchRoute(ctx context.Context) error {
	clusters, end, err := c.startClusters(ctx, c.metasrvDriver())
	if err != nil {
		return err
	}
	defer end()
	if err := createTables(ctx, clusters[0], min(routeBenchTableCount, c.tables)); err != nil {
		return err
	}
	for _, m := range []struct {
		title string
		more  []string
	}{
		{"level=linearizable", nil},
		{"level=stale", []string{"--read-level", "stale"}},
		{"level=linearizable tables=100", []string{"--tables-per-call", "100"}},
	} {
		l := c.newWorkload("route", c.fixedClientCount())
		l.keys, l.extraArgs = 0, m.more
		all, err := c.measureInterleaved(ctx, clusters, l)
		if err != nil {
			return err
		}
		line := resultLine(fmt.Sprintf("route clients=%d %s", c.fixedClientCount(), m.title), all[0])
		if c.grpcBaseline != nil && c.grpcBaseline.cpu > 0 {
			line += fmt.Sprintf(" of_empty=%.2f", float64(all[0].cpu)/float64(c.grpcBaseline.cpu))
		}
		c.printf("%s", line)
		c.printRounds(clusters, all)
	}
	return nil
}

// createTables creates about count tables on simulated datanodes. Each table has 10 regions with
// two replicas.
func createTables(ctx context.Context, cl *cluster, count uint64) error {
	r, err := runCreateTableLoad(ctx, cl, count)
	if err == nil && r.Operations < count/2 {
		err = fmt.Errorf("%d of %d tables were created: %v", r.Operations, count, r.Errors)
	}
	return err
}

func runCreateTableLoad(ctx context.Context, cl *cluster, count uint64) (*loadgen.Report, error) {
	return cl.runWorkload(ctx, cl, workload{op: "create-table", clients: 256, count: count, extraArgs: []string{"--nodes", "10", "--keep"}})
}

// benchFailover measures how long writes stop when the leader is killed, for both stores.
func (c *comparison) benchFailover(ctx context.Context) error {
	var line []string
	for _, k := range []storeDriver{c.metasrvDriver(), etcdDriver{bin: c.etcd}} {
		clusters, end, err := c.startClusters(ctx, k)
		if err != nil {
			return err
		}
		took, err := measureFailoverTimes(ctx, clusters[0], c.kills)
		end()
		if err != nil {
			return err
		}
		median, worst := medianAndWorst(took)
		line = append(line, fmt.Sprintf("%s_median=%s %s_worst=%s", k.name(), median.Round(time.Millisecond), k.name(), worst.Round(time.Millisecond)))
		line = append(line, fmt.Sprintf("%s_best=%s", k.name(), slices.Min(took).Round(time.Millisecond)))
	}
	c.printf("failover kills=%d %s", c.kills, strings.Join(line, " "))
	return nil
}
