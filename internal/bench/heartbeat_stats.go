package bench

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
)

// leaderStats returns the leader changes and the detected node failures between two metric samples.
// Counts from a process that was killed in between are lost.
func leaderStats(before, after map[string]memberMetrics) []loadgen.Stat {
	terms, failures := countEvents(before, after)
	return []loadgen.Stat{{Name: "metasrv_leader_changes", Value: terms}, {Name: "nodes_taken_for_failed", Value: failures}}
}

func countEvents(before, after map[string]memberMetrics) (terms, failures float64) {
	for id, is := range after {
		was := before[id]
		if was.started != is.started {
			was = memberMetrics{}
		}
		terms += is.terms - was.terms
		failures += is.failures - was.failures
	}
	return terms, failures
}

// scrape returns the metrics of the members. Only the metasrv leader counts failed nodes, so scrape
// records if the leader is still missing after three attempts.
func (h *HeartbeatBenchmark) scrape(ctx context.Context, cluster Cluster, c *client.Client) (all map[string]memberMetrics) {
	for range 3 {
		all = scrapeAllMembers(ctx, cluster.HTTPS, c)
		if slices.ContainsFunc(slices.Collect(maps.Values(all)), func(m memberMetrics) bool { return m.leader }) {
			return all
		}
	}
	h.leaderlessScrapes++
	return all
}

// newFailureCounter returns a function that counts the node failures that the members have detected
// since its previous call.
func (h *HeartbeatBenchmark) newFailureCounter(ctx context.Context, cluster Cluster, c *client.Client) func() float64 {
	before := h.scrape(ctx, cluster, c)
	return func() float64 {
		after := h.scrape(ctx, cluster, c)
		_, failures := countEvents(before, after)
		maps.Copy(before, after)
		return failures
	}
}

// selfMeter measures the share of the simulated nodes in the results: the CPU time of this process,
// and how long its goroutines wait for a processor.
type selfMeter struct {
	cpuAtStart time.Duration
	delays     loadgen.Histogram
}

func startSelfMeter() *selfMeter {
	cpu, _ := proc.CPUTime(os.Getpid())
	return &selfMeter{cpuAtStart: cpu}
}

func (m *selfMeter) stats(d time.Duration) []loadgen.Stat {
	stats := []loadgen.Stat{
		{Name: "delay_of_simulated_nodes_p99_ms", Value: float64(m.delays.Quantile(0.99).Milliseconds())},
		{Name: "delay_of_simulated_nodes_max_ms", Value: float64(m.delays.Quantile(1).Milliseconds())},
	}
	if cpu, known := proc.CPUTime(os.Getpid()); known {
		stats = append(stats, loadgen.Stat{Name: "cores_used_by_simulated_nodes", Value: (cpu - m.cpuAtStart).Seconds() / d.Seconds()})
	}
	return stats
}

// stats returns the lease and heartbeat counters for the benchmark report.
func (h *HeartbeatBenchmark) stats(f heartbeatStats, before, after client.KeeperStats, d time.Duration) []loadgen.Stat {
	lost := after.Lapses - before.Lapses + uint64(after.Lapsed)
	return []loadgen.Stat{
		{Name: "regions_led", Value: float64(after.Led)},
		{Name: "leases_lost", Value: float64(lost)},
		{Name: "replicas_ungranted", Value: float64(f.ungrantedLeases)},
		{Name: "longest_silence_of_a_node_ms", Value: float64(f.maxGap.Milliseconds())},
		{Name: "lines_per_second", Value: float64(f.regionReports) / d.Seconds()},
		{Name: "full_reports", Value: float64(f.fullReports)},
		{Name: "full_reports_asked_for", Value: float64(f.fullReportRequests)},
		{Name: "answers_pushed", Value: float64(f.pushedResponses)},
		{Name: "instructions", Value: float64(f.instructions)},
		{Name: "longest_interval_ms", Value: float64(f.intervalMs)},
		{Name: "longest_lease_ms", Value: float64(f.leaseMs)},
	}
}

// usageStats returns how much processor time and memory the members used. It omits processes that
// were restarted during the measurement.
func usageStats(before, after map[string]memberMetrics, d time.Duration, f heartbeatStats, replicas float64) []loadgen.Stat {
	var stats []loadgen.Stat
	cpu, known := 0.0, len(after) > 0
	for _, id := range slices.Sorted(maps.Keys(after)) {
		was, is := before[id], after[id]
		if was.started != is.started {
			known = false
			continue
		}
		cpu += is.cpuSeconds - was.cpuSeconds
		role := "follower"
		if is.leader {
			role = "leader"
		}
		stats = append(stats,
			loadgen.Stat{Name: fmt.Sprintf("cores_used_by_%s_%s", role, id), Value: (is.cpuSeconds - was.cpuSeconds) / d.Seconds()},
			loadgen.Stat{Name: fmt.Sprintf("resident_mb_of_%s_%s", role, id), Value: float64(is.resident >> 20)})
	}
	if reports := float64(f.latency.Count()) * replicas / 1e6; known && reports > 0 {
		stats = append(stats, loadgen.Stat{Name: "cpu_seconds_per_million_region_reports", Value: cpu / reports})
	}
	if known && f.regionReports > 0 {
		stats = append(stats, loadgen.Stat{Name: "cpu_seconds_per_million_lines", Value: cpu / (float64(f.regionReports) / 1e6)})
	}
	return stats
}
