package regionsim

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/sleep"
)

func TestMain(m *testing.M) {
	// With one processor, the order of goroutines varies less. So a seed repeats its outcome more
	// often.
	runtime.GOMAXPROCS(1)
	// Schedules make much garbage and keep little.
	debug.SetGCPercent(400)
	goleak.VerifyTestMain(m)
}

// repairAfter is how long a datanode may be silent before its replicas are rebuilt on other nodes.
const repairAfter = time.Minute

// Regions must stay writable and lose no writes under faults of datanodes, of metasrv and of
// operators.
func TestRegions(t *testing.T) {
	suite.Simulation(t)
	first, count := seed.Base(t), number(t, "SCHEDULES", 1)
	if one, replay := seed.ToReplay(t); replay {
		first, count = one, 1
	}
	began, limit := time.Now(), time.Duration(number(t, "SECONDS_LIMIT", 0))*time.Second
	chosen := kindsNamed(os.Getenv("KINDS"))
	var simulated time.Duration
	done := uint64(0)
	for ; done < count && (limit == 0 || time.Since(began) < limit); done++ {
		s := newSchedule(first+done, chosen)
		if only := os.Getenv("EVENTS"); only != "" {
			s = s.only(slices.DeleteFunc(s.events, func(e event) bool { return !slices.Contains(strings.Split(only, ","), fmt.Sprint(e.number)) }))
		}
		o := runAndReport(t, s)
		simulated += o.lasted
		if len(o.problems) > 0 {
			t.Logf("repeat it: SEED=%d SHRINK=1 make regions", s.seed)
			if os.Getenv("GO_ON") == "" {
				break
			}
		}
	}
	t.Logf("%d schedules from seed %d on, %s of simulated time", done, first, simulated.Round(time.Second))
}

// outcome is the result of a schedule.
type outcome struct {
	problems, events []string
	lasted           time.Duration
}

// runAndReport runs a schedule. If it has problems, the test fails and prints the schedule's file.
func runAndReport(t *testing.T, s *schedule) *outcome {
	t.Helper()
	t.Logf("starting seed %d", s.seed) // a panic prints nothing else about the schedule
	var o *outcome
	defer func() { // also after t.Fatal
		if o == nil || len(o.problems) > 0 {
			t.Logf("keep it as server/regionsim/testdata/NAME.schedule:\n%s", s.file())
		}
	}()
	if o = run(t, s); len(o.problems) == 0 {
		return o
	}
	if os.Getenv("SHRINK") != "" {
		s, o = shrink(t, s, o)
	}
	t.Errorf("seed %d: %s", s.seed, strings.Join(o.problems, "\n"))
	if os.Getenv("QUIET") == "" {
		t.Logf("seed %d, events %s:\n%s", s.seed, s.numbers(), strings.Join(o.events, "\n"))
	}
	return o
}

const (
	// hangTimeout is the real time in which the simulated time must advance by a second. It
	// stands still while a goroutine waits for a mutex or computes without end.
	hangTimeout = 3 * time.Minute
	// maxSimulatedTime is the longest simulated time of a schedule.
	maxSimulatedTime = 24 * time.Hour
)

// watchClock ends the process with the stacks of all goroutines if a schedule hangs. seconds counts
// the simulated time. Call it outside of the simulated time.
func watchClock(ctx context.Context, name string, seconds *atomic.Int64) {
	for before := int64(-1); sleep.For(ctx, hangTimeout); {
		now := seconds.Load()
		if lived := time.Duration(now) * time.Second; now == before || lived > maxSimulatedTime {
			debug.SetTraceback("all")
			panic(fmt.Sprintf("%s: hangs after %s of simulated time", name, lived))
		}
		before = now
	}
}

// run runs one schedule.
func run(t *testing.T, s *schedule) *outcome {
	t.Helper()
	return simulate(t, s, func(c *cluster) {
		c.pause(5 * time.Second)
		c.limitCopies()
		for i, replicas := range s.tables {
			if replicas == 2 && s.seed%2 == 0 {
				replicas = 0 // the default, which is stored differently
			}
			request := clienttest.HashTable(fmt.Sprintf("t%d", i), 2, replicas)
			if (s.seed+uint64(i))%2 == 0 {
				ranged(request)
			}
			if i == 0 && s.version == 0 {
				withWriteLimit(request)
			}
			if _, err := c.createTable(request); err != nil {
				c.t.Fatal(err)
			}
		}
		if len(s.rates) > s.nodes {
			c.writeToGroup()
		}
		if s.sharedNodes > 0 {
			c.startShared(s.sharedNodes)
		}
		c.pause(5 * time.Second)
		c.watchPlacement()
		c.work.Go(c.watchHealth)
		c.work.Go(c.watchConsole)
		c.injectFaults(s)
		c.work.Go(c.undropAll)
		c.checkWritten()
		c.checkRebuilt()
		c.checkHealed()
		c.checkSharedHealed()
		c.checkEventLog()
		c.checkSchemas()
		c.checkEventuallyNone(c.limitMismatches)
	})
}

// simulate starts the cluster of a schedule in simulated time, calls use, and ends the cluster.
func simulate(t *testing.T, s *schedule, use func(*cluster)) *outcome {
	t.Helper()
	var seconds atomic.Int64
	watching, stop := context.WithCancel(t.Context())
	defer stop()
	go watchClock(watching, fmt.Sprintf("%s, seed %d", t.Name(), s.seed), &seconds)
	o := &outcome{}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		c := newCluster(ctx, t, s)
		defer func() {
			cancel()
			c.end()
			o.problems, o.events, o.lasted = c.problems, c.events, time.Since(c.began)
		}()
		c.work.Go(c.watchLeases)
		c.work.Go(func() {
			for c.pause(time.Second) {
				seconds.Add(1)
			}
		})
		use(c)
	})
	return o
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
