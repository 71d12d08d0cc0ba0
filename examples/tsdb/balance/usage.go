package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// usageSeries is a time series of datanode utilisation.
type usageSeries struct {
	mu      sync.Mutex
	samples []usageSample
}

// usageSample is one sample of the utilisation of each datanode. 1 means fully used.
type usageSample struct {
	at    time.Time
	nodes []float64
}

// utilisation returns how busy a datanode is, as the scheduler defines it.
func utilisation(n *metasrvpb.Node) float64 { return max(servedLoad(n), n.GetStat().GetCpuUsage()) }

// servedLoad returns the load that a datanode serves, as a fraction of its reported capacity.
func servedLoad(n *metasrvpb.Node) float64 {
	c := n.GetInfo().GetCapacity()
	return n.GetRcusPerSecond()/float64(max(1, c.GetRcusPerSecond())) + n.GetWcusPerSecond()/float64(max(1, c.GetWcusPerSecond()))
}

// add records one sample for each datanode.
func (u *usageSeries) add(at time.Time, nodes []*metasrvpb.Node, metric func(*metasrvpb.Node) float64) {
	now := usageSample{at: at}
	for _, n := range nodes {
		now.nodes = append(now.nodes, metric(n))
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.samples = append(u.samples, now)
}

// mean returns each datanode's mean utilisation during s.
func (u *usageSeries) mean(s timeSpan) []float64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	var sum []float64
	count := 0.0
	for _, usage := range u.samples {
		if !s.contains(usage.at) {
			continue
		}
		count++
		sum = append(sum, make([]float64, max(0, len(usage.nodes)-len(sum)))...)
		for i, used := range usage.nodes {
			sum[i] += used
		}
	}
	for i := range sum {
		sum[i] /= count
	}
	return sum
}

// coefficientOfVariation returns the coefficient of variation. 0 means that all datanodes are
// equally busy.
func coefficientOfVariation(nodes []float64) float64 {
	sum, squares := 0.0, 0.0
	for _, used := range nodes {
		sum += used
		squares += used * used
	}
	mean := sum / float64(len(nodes))
	if !(mean > 0) {
		return 0
	}
	return math.Sqrt(max(0, squares/float64(len(nodes))-mean*mean)) / mean
}

// minImbalanceReduction is the fraction by which balancing must reduce the load spread (coefficient
// of variation).
const minImbalanceReduction = 0.2

// checkImbalanceReduced returns an error unless the spread has fallen by minImbalanceReduction.
func (u *usageSeries) checkImbalanceReduced(before, after namedSpan) error {
	used := u.mean(after.span)
	if len(used) == 0 {
		return errors.New("the datanodes have not reported their load after metasrv balanced it")
	}
	was, is := coefficientOfVariation(u.mean(before.span)), coefficientOfVariation(used)
	if is < (1-minImbalanceReduction)*was {
		return nil
	}
	return fmt.Errorf("the spread of the load was %.2f before metasrv balanced it, and %.2f after that, but it must fall by %.0f %% at least; "+
		"if other programs keep this machine busy, try again without them", was, is, 100*minImbalanceReduction)
}

// namedSpan is a named time span in the report.
type namedSpan struct {
	name string
	span timeSpan
}

// formatTable formats the utilisation of each datanode, and the spread, for each period.
func (u *usageSeries) formatTable(speeds []float64, periods []namedSpan) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-12s%8s", "DATANODE", "SPEED")
	means := make([][]float64, len(periods))
	for i, m := range periods {
		fmt.Fprintf(&b, "%*s", columnWidth(m), m.name)
		means[i] = u.mean(m.span)
	}
	row := func(name, speed string, value func(moment int) string) {
		fmt.Fprintf(&b, "\n%-12s%8s", name, speed)
		for i, m := range periods {
			fmt.Fprintf(&b, "%*s", columnWidth(m), value(i))
		}
	}
	for n, speed := range speeds {
		row(fmt.Sprint(n+1), fmt.Sprint(speed), func(i int) string {
			if n >= len(means[i]) {
				return "-"
			}
			return fmt.Sprintf("%.0f %%", 100*means[i][n])
		})
	}
	row("busiest", "", func(i int) string { return fmt.Sprintf("%.0f %%", 100*slices.Max(append(means[i], 0))) })
	row("spread (CV)", "", func(i int) string { return fmt.Sprintf("%.2f", coefficientOfVariation(means[i])) })
	b.WriteString("\n")
	return b.String()
}

func columnWidth(m namedSpan) int { return max(10, len(m.name)+3) }
