package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fakeMetactl records a scenario with steps of a minute. In its simulation, the spread is 0.5. The
// policy balance lowers that to 0.1 after half an hour.
func fakeMetactl(_ context.Context, args ...string) ([]byte, error) {
	if args[0] == "scenario" {
		return []byte(`{"step":60,"duration":3600}`), nil
	}
	content, err := os.ReadFile(args[1])
	if err != nil {
		return nil, err
	}
	var scenario struct{ Duration float64 }
	err = json.Unmarshal(content, &scenario)
	uneven := 1.0
	if slices.Contains(args, "balance") {
		uneven = min(1, 1800/scenario.Duration)
	}
	return fmt.Appendf(nil, `{"policies":[{"cv":%g}]}`, 0.5*uneven+0.1*(1-uneven)), err
}

// The replay balances for as many load windows as the cluster, and must come close to it.
func TestReplayIsCompared(t *testing.T) {
	for _, c := range []struct {
		name             string
		before, balanced []float64
		want             string
	}{
		{"same", []float64{0.2, 0.6}, []float64{0.45, 0.55}, ""},
		{"close", []float64{0.2, 0.6}, []float64{0.43, 0.57}, ""},
		{"less even", []float64{0.2, 0.6}, []float64{0.42, 0.58}, "is 0.160 in the cluster and 0.100 in the simulator"},
		{"more even", []float64{0.2, 0.6}, []float64{0.5, 0.5}, "is 0.000 in the cluster and 0.100 in the simulator"},
		{"another beginning", []float64{0.3, 0.5}, []float64{0.45, 0.55}, "is 0.250 in the cluster and 0.500 in the simulator"},
	} {
		r := scenarioReplay{metactl: fakeMetactl, dir: t.TempDir()}
		if err := r.record(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		var u usageSeries
		for second, used := range map[int][]float64{50: c.before, 100: {0, 1}, 170: c.balanced} {
			u.add(start.Add(time.Duration(second)*time.Second), nodesUsing(used...), utilisation)
		}
		spreads, err := r.compareWithMeasured(t.Context(), &u, phaseSpans{seconds(0, 60), seconds(60, 150), seconds(150, 180)})
		if err != nil {
			t.Fatal(err)
		}
		if err := checkReplayMatches(spreads); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

func TestUtilisation(t *testing.T) {
	n := &metasrvpb.Node{
		Info:          &metasrvpb.NodeInfo{Capacity: &metasrvpb.Capacity{RcusPerSecond: 400, WcusPerSecond: 100}},
		RcusPerSecond: 100, WcusPerSecond: 25,
	}
	for cpu, want := range map[float64]float64{0.25: 0.5, 0.75: 0.75} {
		if n.Stat = (&metasrvpb.NodeStat{CpuUsage: cpu}); servedLoad(n) != 0.5 || utilisation(n) != want {
			t.Errorf("with the CPU at %g, the served load is %g and the utilisation %g", cpu, servedLoad(n), utilisation(n))
		}
	}
}

// Each half minute has nearly the same writes, and about half of them go to the first table.
func TestWritersAreSteady(t *testing.T) {
	const writes = 2400
	w := newWriteTargetPicker()
	var counts [2][numTables][hostsPerTable]float64
	first := 0.0
	for i := range 2 * writes {
		rank, host := w.next()
		if counts[i/writes][rank][host]++; rank == 0 {
			first += 0.5 / writes
		}
	}
	for rank := range numTables {
		for host := range hostsPerTable {
			if a, b := counts[0][rank][host], counts[1][rank][host]; math.Abs(a-b) > 4 {
				t.Errorf("host %d writes %g and then %g times to the table of rank %d", host, a, b, rank)
			}
		}
	}
	if math.Abs(first-0.5) > 0.02 {
		t.Errorf("the first table gets %.2f of the writes", first)
	}
}
