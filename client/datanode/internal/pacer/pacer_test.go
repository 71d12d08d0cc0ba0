package pacer

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestRounds(t *testing.T) {
	// Each job has the milliseconds of its arrival and of its work.
	quick, stalled := [][2]int{{0, 4}, {1, 2}, {5, 2}, {7, 1}, {100, 1}}, [][2]int{{0, 1000}, {1, 2}, {21, 2}, {100, 1}}
	for name, test := range map[string]struct {
		busyUntil, writes int64
		jobs              [][2]int
		want              []int64
	}{
		"a free processor": {0, minWrites, quick, []int64{0, 1, 5, 7, 100}},
		"few writes":       {1000, minWrites - 1, quick, []int64{0, 1, 5, 7, 100}},
		"a busy processor": {1000, minWrites, quick, []int64{0, 8, 8, 8, 100}},
		"the load ends":    {3, minWrites, [][2]int{{0, 4}, {1, 2}, {9, 2}}, []int64{0, 8, 9}},
		"a slow region":    {1000, minWrites, [][2]int{{0, 4}, {1, 15}, {1, 1}, {9, 1}}, []int64{0, 8, 8, 11}},
		"a stalled region": {1000, minWrites, stalled, []int64{0, 20, 24, 100}},
	} {
		synctest.Test(t, func(t *testing.T) {
			start, began := time.Now(), make([]int64, len(test.jobs))
			p := New(func() bool { return time.Since(start).Milliseconds() < test.busyUntil })
			p.writes = int(test.writes)
			var jobs sync.WaitGroup
			for i, job := range test.jobs {
				jobs.Go(func() {
					time.Sleep(time.Duration(job[0]) * time.Millisecond)
					defer p.Join().Leave()
					began[i] = time.Since(start).Milliseconds()
					time.Sleep(time.Duration(job[1]) * time.Millisecond)
				})
			}
			if jobs.Wait(); !slices.Equal(began, test.want) {
				t.Errorf("%s: the jobs began at %v, want %v", name, began, test.want)
			}
		})
	}
}

// The first round has minWrites writes. It takes 4 ms, so its pause ends after 8 ms at the latest.
func TestPauseEndsEarly(t *testing.T) {
	for name, test := range map[string]struct {
		arrivals int
		peer     bool
		want     time.Duration
	}{
		"all writes are back":             {minWrites, false, 5 * time.Millisecond},
		"one is missing":                  {minWrites - 1, false, 8 * time.Millisecond},
		"half are back for a peer's sync": {minWrites / 2, true, 5 * time.Millisecond},
		"fewer are back for that sync":    {minWrites/2 - 1, true, 8 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			p := New(func() bool { return true })
			p.writes = minWrites
			time.AfterFunc(4*time.Millisecond, p.Join().Leave)
			time.AfterFunc(5*time.Millisecond, func() {
				for range test.arrivals {
					p.AddWrite()
				}
				if test.peer {
					p.ShareSync()
				}
			})
			p.Join().Leave()
			if got := time.Since(start); got != test.want {
				t.Errorf("%s: the second round began after %s, want %s", name, got, test.want)
			}
		})
	}
}

func TestPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "cpu")
		p := &Pressure{paths: []string{path + ".missing", path}}
		for _, step := range []struct {
			total string
			want  bool
		}{{"9000000", false}, {"9100000", true}, {"9110000", false}, {"unknown", false}} {
			text := fmt.Appendf(nil, "some avg10=2.36 avg60=28.08 avg300=41.47 total=%s\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n", step.total)
			if err := os.WriteFile(path, text, 0o600); err != nil || p.IsHigh() != step.want {
				t.Errorf("at %s, the pressure must be high: %t (%v)", step.total, step.want, err)
			}
			time.Sleep(sampleInterval)
		}
	})
}
