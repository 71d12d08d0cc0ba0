package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// benchStats aggregates all rounds of one benchmark for one store.
type benchStats struct {
	rounds     int
	perSecond  float64
	items      float64
	p50, p99   float64 // in milliseconds; p99 is from the worst round
	cpu        time.Duration
	errors     map[string]uint64
	operations uint64
	// These have one value for each round.
	rates, p50s, p99s, cpus samples
}

func (f *benchStats) add(r *loadgen.Report, cpu time.Duration) {
	share := func(old, now float64) float64 { return (old*float64(f.rounds) + now) / float64(f.rounds+1) }
	f.perSecond, f.items = share(f.perSecond, r.PerSecond), share(f.items, r.ItemsPerSecond)
	f.p50, f.p99 = share(f.p50, r.LatencyMS.P50), max(f.p99, r.LatencyMS.P99)
	f.cpu = time.Duration(share(float64(f.cpu), float64(cpu)))
	f.rates, f.cpus = append(f.rates, r.PerSecond), append(f.cpus, cpu.Seconds()*1e6)
	f.p50s, f.p99s = append(f.p50s, r.LatencyMS.P50), append(f.p99s, r.LatencyMS.P99)
	f.rounds++
	f.operations += r.Operations
	if f.errors == nil {
		f.errors = map[string]uint64{}
	}
	for reason, n := range r.Errors {
		f.errors[reason] += n
	}
}

func (f *benchStats) cpuMicros() float64 { return float64(f.cpu.Nanoseconds()) / 1000 }

// formatErrors returns the errors of a measurement, or "" if there were none.
func (f *benchStats) formatErrors(name string) string {
	var b strings.Builder
	for _, reason := range slices.Sorted(maps.Keys(f.errors)) {
		fmt.Fprintf(&b, " %s_failed=%d:%q", name, f.errors[reason], reason)
	}
	return b.String()
}

// comparisonLine formats the results of metasrv (a) and etcd (b) as one line. Paired values are
// printed as a/b.
func comparisonLine(title, label string, a, b *benchStats) string {
	line := fmt.Sprintf("%s %s=%.0f/s etcd=%.0f/s ratio=%.2f p50=%.2f/%.2f p99=%.1f/%.1f", title, label, a.perSecond, b.perSecond,
		ratio(a.perSecond, b.perSecond), a.p50, b.p50, a.p99, b.p99)
	if a.cpu > 0 && b.cpu > 0 {
		line += fmt.Sprintf(" cpu_us=%.1f/%.1f", a.cpuMicros(), b.cpuMicros())
	}
	return line + a.formatErrors(label) + b.formatErrors("etcd")
}

// resultLine formats the results of a single store as one line.
func resultLine(title string, f *benchStats) string {
	line := fmt.Sprintf("%s %.0f/s", title, f.perSecond)
	if f.items > 0 {
		line += fmt.Sprintf(" items=%.0f/s", f.items)
	}
	line += fmt.Sprintf(" p50=%.2f p99=%.1f", f.p50, f.p99)
	if f.cpu > 0 {
		line += fmt.Sprintf(" cpu_us=%.1f", f.cpuMicros())
	}
	return line + f.formatErrors("requests")
}

// roundsLine formats the median and the range of each figure over the rounds.
func roundsLine(name string, f *benchStats) string {
	return fmt.Sprintf("  rounds %s: rate=%v p50=%v p99=%v cpu_us=%v", name, f.rates, f.p50s, f.p99s, f.cpus)
}

func ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}
