package main

import (
	"fmt"
	"slices"
)

// samples has one value for each round.
type samples []float64

func (s samples) median() float64 {
	sorted := slices.Sorted(slices.Values(s))
	return (sorted[(len(s)-1)/2] + sorted[len(s)/2]) / 2
}

// over divides s by other, round by round.
func (s samples) over(other samples) (ratios samples) {
	for round := range s {
		ratios = append(ratios, ratio(s[round], other[round]))
	}
	return ratios
}

// String returns the median and the range.
func (s samples) String() string {
	return fmt.Sprintf("%.2f (%.2f..%.2f)", s.median(), slices.Min(s), slices.Max(s))
}

// putStats has the results of one store.
type putStats struct {
	benchStats
	name string
	// diskKB has the disk writes of all three servers for one put.
	diskKB samples
}

// ratioLine compares the rates of two stores round by round. Paired values are printed as a/b.
func ratioLine(title string, a, b *putStats, target float64) string {
	ratios := a.rates.over(b.rates)
	failures := a.formatErrors(a.name) + b.formatErrors(b.name)
	return fmt.Sprintf("%s %s=%.0f/s %s=%.0f/s ratio=%v target>=%g %s p50=%.2f/%.2f p99=%.1f/%.1f cpu_us=%.0f/%.0f disk_kb=%.2f/%.2f%s",
		title, a.name, a.rates.median(), b.name, b.rates.median(), ratios, target, verdict(ratios.median() >= target && failures == ""),
		a.p50, b.p50, a.p99, b.p99, a.cpuMicros(), b.cpuMicros(), a.diskKB.median(), b.diskKB.median(), failures)
}

func costLine(title string, s *putStats, targetKB float64) string {
	return fmt.Sprintf("%s disk_kb=%v %s", resultLine(title+" "+s.name, &s.benchStats), s.diskKB, below(s.diskKB.median(), targetKB))
}

// below formats an upper target with its verdict. The value 0 means that the system has no such
// counter, as for the disk writes of a folder in memory.
func below(value, target float64) string {
	if value == 0 {
		return fmt.Sprintf("target<%g UNKNOWN", target)
	}
	return fmt.Sprintf("target<%g %s", target, verdict(value < target))
}

func verdict(met bool) string {
	if met {
		return "met"
	}
	return "MISSED"
}
