package sim

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/cmd/metasrv/internal/linear"
	"github.com/metasrv/metasrv/cmd/metasrv/internal/workload"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(cleanerVar); dir != "" {
		os.Exit(clean(dir))
	}
	flag.Parse()
	// Schedules make much garbage and keep little, so garbage is collected less often. A panic must
	// show the stacks of all goroutines.
	debug.SetGCPercent(400)
	debug.SetTraceback("all")
	os.Exit(runInFolder(func() (code int) {
		code = m.Run()
		if err := goleak.Find(); code == 0 && err != nil {
			fmt.Fprintln(os.Stderr, "goroutines are left:", err)
			code = 1
		}
		return code
	}))
}

// verbose prints the faults while they happen.
var verbose = os.Getenv("SEED") != ""

// fewSchedules is the number of schedules in make simulations. make linear runs thousands.
const fewSchedules = 4

// Under faults, everything that clients see of the members is linearizable: the store, tables, ids
// and revisions.
//
// SCHEDULES is the number of schedules. If SECONDS_LIMIT is set, no schedule begins after that
// time.
func TestSchedules(t *testing.T) {
	suite.Simulation(t)
	first, count := seed.Base(t), number(t, "SCHEDULES", fewSchedules)
	if one, ok := seed.ToReplay(t); ok {
		first, count = one, 1
	}
	began, limit := time.Now(), time.Duration(number(t, "SECONDS_LIMIT", 0))*time.Second
	var total linear.Report
	done := uint64(0)
	for ; done < count && !t.Failed() && (limit == 0 || time.Since(began) < limit); done++ {
		total.Add(runSchedule(t, newSchedule(first+done)))
	}
	t.Logf("%d schedules from seed %d on: %s", done, first, &total)
	if err := total.CheckEnoughPartitionsDecided(); err != nil {
		t.Error(err)
	}
}

// runSchedule runs one schedule, and fails the test if clients saw something wrong.
func runSchedule(t *testing.T, s schedule) *linear.Report {
	t.Helper()
	r := runAndCheck(t, s)
	if r.Failed() {
		t.Errorf("seed %d: %s", s.seed, r)
	}
	if t.Failed() {
		t.Logf("repeat it: SEED=%d make linear (the order of goroutines is not in the seed: try it some times)", s.seed)
	}
	return r
}

// runAndCheck runs one schedule, and checks what its clients saw.
func runAndCheck(t *testing.T, s schedule) *linear.Report {
	t.Helper()
	dir := filepath.Join(root, fmt.Sprint(s.seed))
	defer func() { _ = os.RemoveAll(dir) }()
	var history linear.History
	note(fmt.Sprint(s.seed))
	defer startWatchdog(s.seed, realLimit).Stop()
	var problems []string
	synctest.Test(t, func(t *testing.T) { problems = simulate(t, s, dir, &history) })
	r, err := linear.Check(history.Ops(), outDir(s.seed))
	if err != nil {
		t.Fatal(err)
	}
	r.Problems = append(r.Problems, problems...)
	return r
}

const (
	// simulatedLimit is the longest simulated time of a schedule. After it, a schedule that doesn't
	// end panics instead of hanging.
	simulatedLimit = 10 * time.Minute
	// realLimit is the longest real time of a schedule, which usually takes less than a second.
	// Simulated time stands still while a goroutine waits for a mutex, or computes without end.
	realLimit = 5 * time.Minute
)

// startWatchdog ends the process if a schedule takes too long, and prints the stacks of all
// goroutines. Call it outside of the simulated time.
func startWatchdog(seed uint64, limit time.Duration) *time.Timer {
	return time.AfterFunc(limit, func() {
		panic(fmt.Sprintf("seed %d: not ended after %s: look for a goroutine that waits for a sync.Mutex or runs", seed, limit))
	})
}

// simulate runs the whole life of a cluster. It returns the problems that its clients didn't see.
func simulate(t *testing.T, s schedule, dir string, history *linear.History) (problems []string) {
	limit := time.AfterFunc(simulatedLimit, func() { panic(fmt.Sprintf("seed %d: not ended after %s of simulated time", s.seed, simulatedLimit)) })
	defer limit.Stop()
	c := newCluster(t, s, dir)
	defer func() {
		c.end()
		problems = c.problems
	}()
	node := clienttest.StartDatanode(t, c.library, 1)
	defer node.Stop()

	load := &workload.Config{
		Seed: s.seed, History: history, Client: c.library, Workers: 6, Pause: 60 * time.Millisecond, Timeout: 1500 * time.Millisecond, AttemptTimeout: 250 * time.Millisecond,
		Groups: []string{"g", "h"}, Tables: []string{"t", "u"}, TableWorkers: 1,
		Incarnation: func(uint64) uint64 { return node.Incarnation() }, SessionTTL: s.sessionTTL,
	}
	for _, m := range c.members {
		load.Members = append(load.Members, workload.Member{ID: m.id, Conn: m.conn, ProcessName: m.processName})
	}
	if s.leader >= 0 {
		c.transfer(c.members[s.leader])
	}
	ctx, stop := context.WithTimeout(t.Context(), s.duration)
	defer stop()
	go c.disturb(ctx)
	workload.Run(ctx, load)
	c.settle()
	c.verify(load)
	return nil
}

// outDir returns the folder for pages that show wrong histories.
func outDir(seed uint64) string {
	dir := os.Getenv("LINEAR_OUT")
	if dir == "" {
		dir = filepath.Join(os.TempDir(), "metasrv-linear")
	}
	return filepath.Join(dir, fmt.Sprintf("seed-%d", seed))
}

func number(t *testing.T, name string, otherwise uint64) uint64 {
	value := os.Getenv(name)
	if value == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(value, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}
