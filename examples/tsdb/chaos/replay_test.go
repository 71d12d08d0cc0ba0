package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
)

func readSchedule(t *testing.T, file string) *schedule {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	s, err := parseSchedule(string(text))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return s
}

// TestKeptSchedulesParse fails if a lane or a fault of a kept schedule is renamed or removed.
func TestKeptSchedulesParse(t *testing.T) {
	if !proc.CanSimulateFullDisk {
		t.Skip("this system lacks the faults with full disks")
	}
	files, _ := filepath.Glob("testdata/*.faults")
	if len(files) == 0 {
		t.Fatal("testdata has no schedules")
	}
	for _, file := range files {
		readSchedule(t, file)
	}
}

func TestInvalidSchedules(t *testing.T) {
	for text, want := range map[string]string{
		"balance\nround 1s":                     "has no fault",
		"round soon":                            "line 1: time: invalid duration",
		"1s | disk | empty disk | 1":            `line 1: want "balance" or "round LENGTH"`,
		"round 9s\n1s | empty disk | 1":         `line 2: want "TIME`,
		"round 9s\n1 | disk | empty disk | 1":   "missing unit",
		"round 9s\n1s | disk | empty disk | d1": "invalid syntax",
		"round 9s\n1s | disk | kill member | 1": `no lane "disk" has a fault "kill member"`,
	} {
		_, err := parseSchedule(text)
		check(t, text, err, want)
	}
}

// TestReplayRepeatsRun checks that a saved schedule gives each fault the same time and the same
// random numbers, without the seed of the run.
func TestReplayRepeatsRun(t *testing.T) {
	dir := t.TempDir()
	trace := func(cfg config, disturb func(*faultInjector, context.Context) error) (made []string) {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := newIdleRun(t, cfg)
			var mu sync.Mutex
			began := time.Now()
			for _, l := range c.faults.allLanes() {
				l.exclusive = nil
				for i, fault := range l.faults {
					l.faults[i].inject = func(ctx context.Context, _ *faultInjector, r *rand.Rand) string {
						mu.Lock()
						made = append(made, fmt.Sprintln(roundToMillis(time.Since(began)), l.name, fault.name, r.Uint64()))
						mu.Unlock()
						loadgen.Sleep(ctx, randomDuration(r, 0, 5*time.Second))
						return []string{"", "two\nlines | # 1"}[r.IntN(2)]
					}
				}
			}
			if cfg.hasDuration() {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, cfg.duration)
				defer cancel()
			}
			check(t, "the run", disturb(c.faults, ctx), "")
			check(t, "saving", c.saveSchedule(dir), "")
		})
		slices.Sort(made)
		return made
	}
	want := trace(config{seed: 1, duration: 4 * time.Minute, balance: true}, (*faultInjector).runRounds)
	saved := readSchedule(t, filepath.Join(dir, "run.faults"))
	if !saved.balance {
		t.Error("the schedule lacks -balance")
	}
	if got := trace(config{seed: 2, replay: saved}, (*faultInjector).runReplay); !slices.Equal(got, want) {
		t.Errorf("the replay made\n%s\nwant\n%s", got, want)
	}
}
