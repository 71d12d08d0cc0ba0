package main

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/loadgen"
)

// newIdleRun returns a run without processes. Its faults end with the returned context.
func newIdleRun(t *testing.T, c config) (*chaosRun, context.Context) {
	t.Helper()
	ctx, end := context.WithCancel(t.Context())
	t.Cleanup(end)
	run := &chaosRun{config: c, out: local.NewStepPrinter(io.Discard), stopFaults: end, cluster: &local.Cluster{}, journalIndex: newJournalIndex(), routes: newRouteHistory()}
	run.load, run.faults = newWorkload(nil, run.reportWrongData), newFaultInjector(run)
	return run, ctx
}

// TestCaught checks that only wrong rows or journals count as detecting a broken datanode.
func TestCaught(t *testing.T) {
	c, _ := newIdleRun(t, config{disabledCheck: "in-sync"})
	if c.isExpectedFailure(c.violationError()) {
		t.Error("a run without violations has caught the datanodes")
	}
	c.reportWrongData(errors.New("a row is lost"))
	if !c.isExpectedFailure(c.violationError()) {
		t.Error("a lost row has not caught the datanodes")
	}
	c.reportViolation(errors.New("a process has crashed"))
	if err := c.violationError(); c.isExpectedFailure(err) || !errors.Is(err, errViolation) {
		t.Errorf("after a crash, the result is %v", err)
	}
}

// TestFaultsAreCounted checks that a run with -faults ends after that many faults, however long
// they take. Faults that were not possible don't count.
func TestFaultsAreCounted(t *testing.T) {
	for name, test := range map[string]struct {
		possible func(try int) bool
		count    int
		want     string
	}{
		"every other fault is possible": {func(try int) bool { return try%2 == 0 }, 30, ""},
		"no fault is possible":          {func(int) bool { return false }, 0, "no fault was possible"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := newIdleRun(t, config{maxFaults: 30, faultFilter: "pause datanode"})
			f, tries := c.faults, 0
			f.lanes = f.lanes[:1]
			f.lanes[0].faults[0].inject = func(ctx context.Context, _ *faultInjector, _ *rand.Rand) string {
				loadgen.Sleep(ctx, time.Minute)
				if tries++; !test.possible(tries) {
					return ""
				}
				return "made"
			}
			check(t, name, f.runRounds(ctx), test.want)
			if f.totalInjected() != test.count {
				t.Errorf("%s: %d faults were made, want %d", name, f.totalInjected(), test.count)
			}
		})
	}
}

// TestCheckCoverage checks that a run fails unless each of its checks had data.
func TestCheckCoverage(t *testing.T) {
	c, _ := newIdleRun(t, config{})
	c.load.reads.Store(1)
	c.load.failedReads.Store(1)
	for _, step := range []struct {
		want string
		add  func()
	}{
		{"no fault was made", func() { c.faults.countFault("kill datanode") }},
		{"no row was acknowledged", func() { c.load.appendHistories[0].acknowledge(c.load.appendHistories[0].recordSent(1), 1) }},
		{"no read was served", func() { c.load.reads.Add(1) }},
		{"no client had the lock", func() { c.lock.count++ }},
		{"no client won the election", func() { c.election.count++ }},
	} {
		check(t, "an incomplete run", c.checkNotVacuous(), step.want)
		step.add()
	}
	check(t, "a complete run", c.checkNotVacuous(), "")
}

// TestInvalidFlags checks that a run that could inject no faults doesn't start.
func TestInvalidFlags(t *testing.T) {
	for want, args := range map[string][]string{
		`-only: no fault has a name that begins with "paus d"`: {"-only", "drain,paus d"},
		"-replay can't be combined with -only":                 {"-replay", "run.faults", "-only", "drain"},
		"-replay: open missing.faults":                         {"-replay", "missing.faults"},
		"-faults: -1 is negative":                              {"-faults", "-1"},
	} {
		var stderr strings.Builder
		if code := run(args, io.Discard, &stderr); code != 2 || !strings.Contains(stderr.String(), want) {
			t.Errorf("exit code %d, %q; want 2 and %q", code, stderr.String(), want)
		}
	}
}
