package main

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/sleep"
)

// benchTarget is a fake cluster or a real member.
type benchTarget interface{ endpoints() string }

// runBench runs one measurement.
func runBench(ctx context.Context, t *testing.T, c benchTarget, args ...string) (report loadgen.Report, stderr string, code int) {
	t.Helper()
	var out, errOut bytes.Buffer
	args = append([]string{"bench"}, append(args, "-o", "json", "--endpoints", c.endpoints())...)
	code = run(ctx, ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: &out, Err: &errOut}), args, os.Getenv)
	if out.Len() > 0 {
		if err := json.Unmarshal(out.Bytes(), &report); err != nil {
			t.Fatalf("%v in %s", err, out.String())
		}
	}
	return report, errOut.String(), code
}

func fakeForBench(t *testing.T) *fakeCluster {
	c := startCluster(t, "healthy")
	t.Cleanup(c.stop)
	return c
}

func memberForBench(t *testing.T) *realMember {
	t.Helper()
	m, err := startMember(t)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestBenchPutCleansUp(t *testing.T) {
	c := memberForBench(t)
	report, says, code := runBench(t.Context(), t, c, "put", "--yes", "--clients", "4", "--count", "200", "--keys", "50")
	if code != 0 || report.Operations != 200 || len(report.Errors) != 0 || report.LatencyMS.P50 <= 0 {
		t.Errorf("exit code %d, report %+v, says %s", code, report, says)
	}
	if keys := c.keys(t); len(keys) > 0 || len(report.LeftBehind) > 0 {
		t.Errorf("left behind %q, said %q", keys, report.LeftBehind)
	}
	want := `Writes up to 50 keys "metactl-bench/"… with values of 256 bytes, and deletes all keys under that prefix afterwards.`
	if !strings.Contains(says, want) {
		t.Errorf("says %q", says)
	}
}

func TestBenchNamesWhatItKeeps(t *testing.T) {
	c := memberForBench(t)
	report, _, code := runBench(t.Context(), t, c, "put", "--yes", "--keep", "--clients", "1", "--count", "5", "--prefix", "mine/")
	if keys := c.keys(t); code != 0 || len(keys) == 0 || !strings.HasPrefix(keys[0], "mine/") {
		t.Errorf("exit code %d, keys %q", code, keys)
	}
	if len(report.LeftBehind) != 1 || !strings.Contains(report.LeftBehind[0], `"mine/"`) {
		t.Errorf("left behind: %q", report.LeftBehind)
	}
}

func TestBenchAfterAnInterruptionCleansUp(t *testing.T) {
	c := memberForBench(t)
	ctx, interrupt := context.WithCancel(t.Context())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer interrupt()
	watcher.Go(func() {
		for sleep.For(ctx, 10*time.Millisecond) {
			if len(c.keys(t)) >= 20 {
				interrupt()
			}
		}
	})
	report, says, code := runBench(ctx, t, c, "put", "--yes", "--clients", "2", "--duration", "1m", "--warmup", "0")
	if code != 0 || report.Operations < 10 || len(c.keys(t)) > 0 {
		t.Errorf("exit code %d, %d operations, keys %q, says %s", code, report.Operations, c.keys(t), says)
	}
}

func TestBenchRefusesUnsafeRuns(t *testing.T) {
	c := fakeForBench(t)
	_, says, code := runBench(t.Context(), t, c, "put")
	if code != failure.ExitUsage || !strings.Contains(says, "the cluster is in use (it has 3 nodes, 3 tables)") || !strings.Contains(says, "--yes") {
		t.Errorf("in use: exit code %d, says %s", code, says)
	}
	if c.store.puts.Load() > 0 {
		t.Errorf("%d puts", c.store.puts.Load())
	}
	m := memberForBench(t)
	if _, says, code := runBench(t.Context(), t, m, "put", "--clients", "1", "--count", "5"); code != 0 {
		t.Errorf("empty: exit code %d, says %s", code, says)
	}
	if _, says, code := runApp(t, "kv", "put", "app/x", "theirs", "--endpoints", m.addr); code != 0 {
		t.Fatal(says)
	}
	if _, says, code := runBench(t.Context(), t, m, "put"); code != failure.ExitUsage || !strings.Contains(says, `it has keys such as "app/x"`) {
		t.Errorf("with keys only: exit code %d, says %s", code, says)
	}
}

func TestBenchFollowsTheLeader(t *testing.T) {
	c := fakeForBench(t)
	c.store.afterPut = func(puts int) error {
		if puts == 50 {
			c.leads.Store(1)
		}
		return nil
	}
	report, says, code := runBench(t.Context(), t, c, "put", "--yes", "--clients", "3", "--count", "300")
	failed := report.Errors["NOT_LEADER"]
	if code != 0 || failed == 0 || report.Operations+failed != 300 || report.Operations < 250 {
		t.Errorf("exit code %d, report %+v, says %s", code, report, says)
	}
	if asked, _ := report.Settings["asked"].([]any); len(asked) != 1 || asked[0] != "m2" {
		t.Errorf("asked %v at the end", report.Settings["asked"])
	}
}

// A member that hangs delays the measurement only for --timeout. The call hangs until the test
// ends.
func TestBenchGivesUpOnAMemberThatHangs(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	timeout := shortTimeout
	c := fakeForBench(t)
	resume := make(chan struct{})
	var held atomic.Bool
	c.store.afterPut = func(puts int) error {
		if puts > 20 && held.CompareAndSwap(false, true) {
			<-resume
		}
		return nil
	}
	defer close(resume)
	report, says, code := runBench(t.Context(), t, c, "put", "--yes", "--clients", "1", "--count", "100", "--timeout", timeout.String())
	if code != 0 || report.Errors["CANCELED"] != 1 || report.Operations != 99 {
		t.Errorf("exit code %d, report %+v, says %s", code, report, says)
	}
	if report.LongestPauseMS < float64(timeout.Milliseconds()) {
		t.Errorf("longest pause %v ms", report.LongestPauseMS)
	}
}

func TestBenchRangeAsksAllMembers(t *testing.T) {
	c := fakeForBench(t)
	for _, level := range []string{"linearizable", "stale"} {
		report, says, code := runBench(t.Context(), t, c, "range", "--yes", "--read-level", level, "--members", "all",
			"--clients", "4", "--keys", "20", "--count", "200")
		refused := report.Errors["NOT_LEADER"]
		if code != 0 || report.Operations+refused != 200 || (level == "stale") != (refused == 0) {
			t.Errorf("%s: exit code %d, report %+v, says %s", level, code, report, says)
		}
	}
}

func TestBenchRangeReadsWhatItWrote(t *testing.T) {
	c := memberForBench(t)
	report, says, code := runBench(t.Context(), t, c, "range", "--yes", "--clients", "4", "--keys", "20", "--count", "200")
	if code != 0 || report.Operations != 200 {
		t.Errorf("exit code %d, report %+v, says %s", code, report, says)
	}
	report, says, code = runBench(t.Context(), t, c, "range", "--yes", "--fill=false", "--clients", "1", "--count", "3")
	if code != 0 || report.Errors["the key does not exist"] != 3 {
		t.Errorf("without keys: exit code %d, report %+v, says %s", code, report, says)
	}
}

func TestBenchRouteLooksUpTables(t *testing.T) {
	c := fakeForBench(t)
	report, says, code := runBench(t.Context(), t, c, "route", "--yes", "--schema", "public", "--clients", "2", "--count", "50")
	if code != 0 || report.Operations != 50 || report.Items != "routes" || report.ItemsPerSecond != report.PerSecond {
		t.Errorf("exit code %d, report %+v, says %s", code, report, says)
	}
	if _, says, code := runBench(t.Context(), t, c, "route", "--yes"); code != failure.ExitUsage || !strings.Contains(says, "create-table") {
		t.Errorf("without tables: exit code %d, says %s", code, says)
	}
}

// Simulated regions must not be placed on real datanodes.
func TestBenchCreateTableRefusesDatanodes(t *testing.T) {
	c := fakeForBench(t)
	_, says, code := runBench(t.Context(), t, c, "create-table", "--yes", "--nodes", "3")
	if code != failure.ExitUsage || !strings.Contains(says, "1 (10.0.1.1:4001)") {
		t.Errorf("exit code %d, says %s", code, says)
	}
}

func TestBenchFlagsAreChecked(t *testing.T) {
	c := fakeForBench(t)
	for _, args := range [][]string{
		{"put", "--clients", "0"}, {"route", "--tables-per-call", "0"}, {"create-table", "--nodes", "0"}, {"create-table", "--nodes", "1"},
		{"put", "--duration", "0"}, {"put", "--value-size", "0"}, {"put", "--prefix", ""},
		{"range", "--read-level", "fresh"}, {"range", "--members", "m1"}, {"put", "--keys", "0"},
		{"heartbeat", "--changed", "NaN"}, {"put", "--rate", "Inf"}, {"heartbeat", "--interval", "1h"}, {"heartbeat", "--first-node-id", "1", "--nodes", "1"},
		{"heartbeat", "--regions-per-table", "999999", "--nodes", "1"}, {"create-table", "--regions", "999999", "--nodes", "2"},
		{"watch", "--watches", "0"}, {"txn", "--prefix", ""},
		{"heartbeat", "--nodes", "0"}, {"heartbeat", "--changed", "101%"}, {"heartbeat", "--regions", "0", "--nodes", "3"},
		{"heartbeat", "--replicas", "2", "--nodes", "1"},
	} {
		if _, says, code := runBench(t.Context(), t, c, args...); code != failure.ExitUsage || !strings.Contains(says, args[1]) {
			t.Errorf("%v: exit code %d, says %s", args, code, says)
		}
	}
}
