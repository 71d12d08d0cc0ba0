package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// heartbeatRun describes one run of simulated datanodes that renew the leases of 1,000 regions
// each.
type heartbeatRun struct {
	title                  string
	nodes, regionsPerTable int
	// cores is the CPU limit of each member, or 0.
	cores float64
	// kill kills the leader when the measurement begins. restart restarts all nodes at once after
	// the measurement, and then all nodes and members.
	kill, restart bool
	// viewConsole has viewers request pages of the console during the measurement.
	viewConsole bool
	// settle is the minimum time between the start of the nodes and the kill or the viewers.
	settle time.Duration
	// mustBeZero lists the prefixes of the stats that fail the run unless they are 0.
	mustBeZero []string
}

// benchHeartbeat measures the cost of renewing the leases of many regions. It runs twice:
// undisturbed with tables of 100 regions, and with a leader kill and tables of 1,000 regions.
func (c *comparison) benchHeartbeat(ctx context.Context) error {
	return errors.Join(
		c.measureHeartbeats(ctx, heartbeatRun{title: "heartbeat", nodes: 1000, regionsPerTable: 100, cores: c.cores}),
		c.measureHeartbeats(ctx, heartbeatRun{title: "heartbeat with a kill of the leader", nodes: 1000, regionsPerTable: 1000, cores: c.cores, kill: true}))
}

// slowMemberCores is the default CPU limit of each member in checkSlowMembers and checkOverload.
const slowMemberCores = 0.5

// leaseShrinkTime is how long extended leases need to shrink after the start of the nodes. An
// earlier kill would be too easy to survive.
const leaseShrinkTime = 150 * time.Second

// checkSlowMembers fails unless slow members keep the leases of a million regions through a leader
// kill, and grant them again after restarts.
func (c *comparison) checkSlowMembers(ctx context.Context) error {
	return c.measureHeartbeats(ctx, heartbeatRun{
		title: "slow members", nodes: 1000, regionsPerTable: 1000, cores: cmp.Or(c.cores, slowMemberCores), kill: true, restart: true,
		mustBeZero: []string{"leader_metrics_missing", "nodes_taken_for_failed", "leases_lost"}, settle: leaseShrinkTime,
	})
}

// checkOverload is like checkSlowMembers with twice the load, at which leases may be lost.
func (c *comparison) checkOverload(ctx context.Context) error {
	return c.measureHeartbeats(ctx, heartbeatRun{
		title: "overload", nodes: 2000, regionsPerTable: 1000, cores: cmp.Or(c.cores, slowMemberCores), kill: true, restart: true,
		mustBeZero: []string{"leader_metrics_missing", "nodes_taken_for_failed"},
	})
}

// measureHeartbeats executes run on a new cluster.
func (c *comparison) measureHeartbeats(ctx context.Context, run heartbeatRun) error {
	regions := 1000
	if c.quick {
		run.nodes, regions, run.regionsPerTable, run.settle, run.mustBeZero = 30, 100, 100, 0, nil
	}
	cl, err := newCluster(ctx, c.metasrvDriver(), c.dir, run.cores)
	if err != nil {
		return err
	}
	defer cl.close()
	l := workload{op: "heartbeat", clients: 32, warmup: c.warmup, duration: c.duration, triggers: map[string]func(){}, extraArgs: []string{
		"--nodes", fmt.Sprint(run.nodes), "--regions", fmt.Sprint(regions), "--regions-per-table", fmt.Sprint(run.regionsPerTable), "--keep",
	}}
	var killErr, restartErr error
	if run.kill {
		// The warm-up lets the leader settle. Its counters are read before the kill.
		l.warmup = max(c.duration, run.settle)
		l.triggers["measuring"] = func() { killErr = cl.killLeader(ctx) }
	}
	var viewers errgroup.Group
	if run.viewConsole {
		l.warmup = max(l.warmup, run.settle)
		l.triggers["measuring"] = func() { viewers.Go(func() error { return c.viewConsole(ctx, cl) }) }
	}
	if run.restart {
		l.extraArgs = append(l.extraArgs, "--restarts", "2")
		l.triggers["Restart 2"] = func() {
			cl.killAll()
			restartErr = cl.startAll()
		}
	}
	r, err := cl.runWorkload(ctx, cl, l)
	viewErr := viewers.Wait()
	if err = errors.Join(err, killErr, restartErr); err != nil {
		return err
	}
	f := &benchStats{}
	f.add(r, 0)
	c.printf("%s%s", resultLine(run.title, f), formatStats(r))
	for i, m := range cl.memoryByMember()[:clusterSize] {
		c.printf("memory member=%d rss=%dMB anon=%dMB", i+1, m.Resident>>20, m.Anonymous>>20)
	}
	for _, s := range r.Stats {
		if s.Value != 0 && slices.ContainsFunc(run.mustBeZero, func(prefix string) bool { return strings.HasPrefix(s.Name, prefix) }) {
			err = errors.Join(err, fmt.Errorf("%s is %.0f, but must be 0", s.Name, s.Value))
		}
	}
	return errors.Join(err, viewErr)
}

// formatStats returns the stats of a report as name=value.
func formatStats(r *loadgen.Report) string {
	var b strings.Builder
	fmt.Fprintf(&b, " p999=%.1f longest_pause=%s", r.LatencyMS.P999, time.Duration(r.LongestPauseMS*float64(time.Millisecond)).Round(time.Millisecond))
	for _, f := range r.Stats {
		fmt.Fprintf(&b, " %s=%.5g", f.Name, f.Value)
	}
	return b.String()
}
