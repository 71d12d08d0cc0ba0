package regionsim

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/seed"
)

// detectionSchedules is the number of schedules in which a broken datanode must be detected.
const detectionSchedules = 100

// These tests show that the checks work. Each kind of datanode lacks one guard, and a check must
// detect that.
func TestChecksDetectFaults(t *testing.T) {
	if os.Getenv("BROKEN") == "" {
		t.Skip("searches for minutes; set BROKEN=1, or run make broken")
	}
	for _, test := range []struct{ broken, kinds, seen string }{
		{"epoch", "long-outage", "acknowledged a write in epoch"},
		{"in-sync", "crash,severed", "acknowledged writes"},
	} {
		t.Run(test.broken, func(t *testing.T) {
			first := seed.Base(t)
			for i := range uint64(detectionSchedules) {
				s := newSchedule(first+i, kindsNamed(test.kinds))
				s.broken = test.broken
				if o := run(t, s); slices.ContainsFunc(o.problems, func(p string) bool { return strings.Contains(p, test.seen) }) {
					t.Logf("found in schedule %d: %s", s.seed, o.problems[0])
					return
				}
			}
			t.Errorf("datanodes without the guard %q pass %d schedules", test.broken, detectionSchedules)
		})
	}
}
