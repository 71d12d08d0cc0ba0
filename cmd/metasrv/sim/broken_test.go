package sim

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/cmd/metasrv/internal/linear"
	"github.com/metasrv/metasrv/internal/devtools/seed"
)

var plantedFault = flag.String("broken", "", "the `fault` of internal/devtools/broken that this build has")

// maxSchedulesPerFault is the number of schedules within which each fault must be found. Only
// schedules that can show the fault count. The limit is ample, because the order of goroutines is
// not in the seed.
const maxSchedulesPerFault = 3000

// A check is worth something only if it can fail. make broken-members builds this test once with
// each fault, which the check must find.
func TestCheckerBites(t *testing.T) {
	if *plantedFault == "" {
		t.Skip("needs a build with a fault; run make broken")
	}
	illegal := func(r *linear.Report) bool { return len(r.NonLinearizable) > 0 }
	executed := func(r *linear.Report) bool {
		return illegal(r) || says(r, "has executed up to", "has another state", "would answer wrongly")
	}
	members := func(r *linear.Report) bool {
		return says(r, "differ in who the members are", "the operator was told", "was removed from the cluster")
	}
	every := func(schedule) bool { return true }
	// A schedule with a few kinds of faults that repeat often shows their combinations sooner.
	often := func(s schedule, names ...string) bool {
		return len(s.kinds) <= 4 && slices.ContainsFunc(s.kinds, func(k faultKind) bool { return slices.Contains(names, k.name) })
	}
	deposed := func(s schedule) bool {
		return s.disks[0].firstOfTerm > 0 && often(s, "cut until another one leads")
	}
	restarted := func(s schedule) bool { return often(s, "crash", "crash and restart at once") }
	operated := func(s schedule) bool { return s.hasOperator }
	large := func(s schedule) bool { return s.large && len(s.kinds) <= 3 }
	tests := map[string]struct {
		what string
		seen func(*linear.Report) bool
		// in reports whether a schedule can show the fault.
		in func(schedule) bool
	}{
		"proof":    {"a metasrv leader answers without a proof that it still leads", illegal, every},
		"follower": {"a member that follows answers from its own state", illegal, every},
		"once":     {"a request is executed again when it is repeated under its id", illegal, every},
		"cut":      {"the values of a flush are of another moment than its index", (*linear.Report).Failed, restarted},
		"clock":    {"a new metasrv leader's clock runs an hour ahead", (*linear.Report).Failed, every},

		"commit":        {"a member executes entries that nobody has committed", executed, deposed},
		"configuration": {"a refused change of the members takes effect later", members, operated},
		"mixed":         {"a message has entries of two logs", func(r *linear.Report) bool { return says(r, "doesn't match the logs of other members") }, large},
	}
	test, ok := tests[*plantedFault]
	if !ok {
		t.Fatalf("there is no fault %q", *plantedFault)
	}
	if os.Getenv("LINEAR_OUT") == "" {
		t.Setenv("LINEAR_OUT", t.TempDir())
	}
	first, tried := seed.Base(t), 0
	for n := first; tried < maxSchedulesPerFault; n++ {
		s := newSchedule(n)
		if !test.in(s) {
			continue
		}
		tried++
		if r := runAndCheck(t, s); test.seen(r) {
			t.Logf("%s: found in schedule %d, after %d schedules: %s", test.what, n, tried, r)
			return
		}
	}
	t.Fatalf("%s: not found in %d schedules from seed %d on", test.what, tried, first)
}

// says reports whether any problem in the report contains one of the texts.
func says(r *linear.Report, texts ...string) bool {
	return slices.ContainsFunc(r.Problems, func(problem string) bool {
		return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(problem, text) })
	})
}
