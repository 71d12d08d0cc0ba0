package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// heartbeatWorkload returns a workload of simulated datanodes that renew the leases of many
// regions.
func (c *comparison) heartbeatWorkload() workload {
	nodes, regions := 1000, 1000
	if c.quick {
		nodes, regions = 30, 100
	}
	return workload{op: "heartbeat", clients: 32, warmup: c.warmup, duration: c.duration, extraArgs: []string{
		"--nodes", fmt.Sprint(nodes), "--regions", fmt.Sprint(regions), "--regions-per-table", fmt.Sprint(regions), "--keep",
	}}
}

// benchHeartbeat measures the cost of renewing the leases of many regions. It runs twice:
// undisturbed, and with a leader kill.
func (c *comparison) benchHeartbeat(ctx context.Context) error {
	for _, kill := range []bool{false, true} {
		clusters, end, err := c.startClusters(ctx, c.metasrvDriver())
		if err != nil {
			return err
		}
		err = c.measureHeartbeats(ctx, clusters[0], kill)
		end()
		if err != nil {
			return err
		}
	}
	return nil
}

// measureHeartbeats runs the heartbeat workload once. If kill is set, it kills the leader halfway
// through.
func (c *comparison) measureHeartbeats(ctx context.Context, cl *cluster, kill bool) error {
	l, title := c.heartbeatWorkload(), "heartbeat"
	if kill {
		title = "heartbeat with a kill of the leader"
		l.whileMeasuring = func() {
			if !loadgen.Sleep(ctx, c.duration/2) {
				return
			}
			if leader, err := cl.awaitLeader(ctx); err == nil {
				cl.processes[leader].Kill()
			}
		}
	}
	r, err := cl.runWorkload(ctx, cl, l)
	if err != nil {
		return err
	}
	f := &benchStats{}
	f.add(r, 0)
	c.printf("%s%s", resultLine(title, f), formatStats(r))
	for i, m := range cl.memoryByMember()[:clusterSize] {
		c.printf("memory member=%d rss=%dMB anon=%dMB", i+1, m.Resident>>20, m.Anonymous>>20)
	}
	return nil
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
