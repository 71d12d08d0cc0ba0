package main

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var start = time.Unix(1_700_000_000, 0)

// seconds returns a span from one second until another one.
func seconds(begin, end int) timeSpan {
	return timeSpan{start.Add(time.Duration(begin) * time.Second), start.Add(time.Duration(end) * time.Second)}
}

func TestLatencyOfSpans(t *testing.T) {
	var w writeLog
	for i := range 200 {
		w.add(start.Add(time.Duration(i)*time.Second), time.Duration(i)*time.Millisecond, nil)
	}
	w.add(start, time.Hour, errors.New("refused"))
	for _, c := range []struct {
		spans []timeSpan
		want  latencySummary
	}{
		{nil, latencySummary{}},
		{[]timeSpan{seconds(0, 101)}, latencySummary{101, 50 * time.Millisecond, 99 * time.Millisecond}},
		{[]timeSpan{seconds(0, 10), seconds(5, 10), seconds(190, 200)}, latencySummary{20, 9 * time.Millisecond, 199 * time.Millisecond}},
	} {
		if got := w.latencyDuring(c.spans...); got.String() != c.want.String() {
			t.Errorf("in %v: %v, want %v", c.spans, got, c.want)
		}
	}
	if w.failed != 1 {
		t.Errorf("%d writes failed, want 1", w.failed)
	}
}

// Each decision is printed once, with its reason. Only executed ones have a span.
func TestDecisions(t *testing.T) {
	var c decisionLog
	move := &metasrvpb.Decision{
		DecisionId: 7, Kind: metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, RegionId: 1024<<32 | 3, FromNodeId: 1, ToNodeId: 2,
		TableName: &metasrvpb.TableName{TableName: "t0"}, Reason: "node 1 is full; this takes 5 %",
	}
	lead := &metasrvpb.Decision{
		DecisionId: 6, Kind: metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER, RegionId: 1024 << 32, FromNodeId: 1, ToNodeId: 2,
		TableName: &metasrvpb.TableName{TableName: "t0"}, Reason: "even", StartedAtMs: start.UnixMilli(), EndedAtMs: start.UnixMilli() + 5000,
	}
	want := []string{
		"decision 6: make node 2 the leader of region 1024/0 of t0, in place of node 1\n          even",
		"decision 7: move a replica of region 1024/3 of t0 from node 1 to node 2\n          node 1 is full\n          this takes 5 %",
	}
	if descriptions := c.add([]*metasrvpb.Decision{move, lead, {DecisionId: 8}}); !slices.Equal(descriptions, want) {
		t.Errorf("got %q, want %q", descriptions, want)
	}
	if descriptions := c.add([]*metasrvpb.Decision{move, lead}); len(descriptions) > 0 {
		t.Errorf("%q is printed again", descriptions)
	}
	if spans := c.executionSpans(); !slices.Equal(spans, []timeSpan{seconds(0, 5)}) {
		t.Errorf("the spans are %v", spans)
	}
}

func TestUsageTable(t *testing.T) {
	var u usageSeries
	for i := range 20 {
		used := []float64{0.2, 0.6}
		if i >= 10 {
			used = []float64{0.4, 0.4}
		}
		u.add(start.Add(time.Duration(i)*time.Second), nodesUsing(used...), utilisation)
	}
	const want = `DATANODE       SPEED    before     after
1                0.1      20 %      40 %
2               0.05      60 %      40 %
busiest                   60 %      40 %
spread (CV)               0.50      0.00
`
	got := u.formatTable([]float64{0.1, 0.05}, []namedSpan{{"before", seconds(0, 10)}, {"after", seconds(10, 20)}})
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if cv := coefficientOfVariation([]float64{1, 3}); math.Abs(cv-0.5) > 1e-9 {
		t.Errorf("the spread of 1 and 3 is %g", cv)
	}
}

// A run fails unless the load is clearly less uneven in the end.
func TestSpreadMustFall(t *testing.T) {
	before := namedSpan{"before", seconds(0, 10)}
	for _, c := range []struct {
		name string
		used []float64 // after the load was balanced
		want string
	}{
		{"even", []float64{0.4, 0.4}, ""},
		{"clearly less uneven", []float64{0.25, 0.55}, ""},
		{"hardly less uneven", []float64{0.22, 0.58}, "the spread of the load was 0.50 before metasrv balanced it, and 0.45 after that"},
		{"less load, as uneven", []float64{0.1, 0.3}, "and 0.50 after that"},
		{"unknown", nil, "have not reported"},
		{"more uneven", []float64{0.1, 0.7}, "and 0.75 after that"},
	} {
		var u usageSeries
		u.add(start, nodesUsing(0.2, 0.6), utilisation)
		if c.used != nil {
			u.add(start.Add(10*time.Second), nodesUsing(c.used...), utilisation)
		}
		err := u.checkImbalanceReduced(before, namedSpan{"balanced", seconds(10, 20)})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

// nodesUsing returns datanodes with a utilisation each.
func nodesUsing(used ...float64) (nodes []*metasrvpb.Node) {
	for _, x := range used {
		nodes = append(nodes, &metasrvpb.Node{Stat: &metasrvpb.NodeStat{CpuUsage: x}})
	}
	return nodes
}
