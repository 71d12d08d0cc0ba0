package regionsim

import (
	"regexp"
	"slices"
	"testing"
)

// numbers matches the parts that differ between two problems of the same kind.
var numbers = regexp.MustCompile(`[0-9.]+[a-zµ]*`)

// problemKind returns the kind of a problem, which is its text without numbers.
func problemKind(problem string) string {
	return numbers.ReplaceAllString(problem[:min(60, len(problem))], "")
}

// shrink removes events from a schedule as long as it still has the first problem of o. It returns
// the smaller schedule and its outcome. Because the order of goroutines varies, it tries each part
// twice.
func shrink(t *testing.T, s *schedule, o *outcome) (*schedule, *outcome) {
	t.Helper()
	want := problemKind(o.problems[0])
	shows := func(events []event) bool {
		for range 2 {
			part := run(t, s.only(events))
			if slices.ContainsFunc(part.problems, func(p string) bool { return problemKind(p) == want }) {
				o = part
				return true
			}
		}
		return false
	}
	events := slices.Clone(s.events)
	for size := len(events) / 2; size > 0; {
		removed := false
		for from := 0; from < len(events); {
			part := slices.Delete(slices.Clone(events), from, min(from+size, len(events)))
			if shows(part) {
				events, removed = part, true
				continue
			}
			from += size
		}
		if !removed || size > 1 {
			size /= 2
		}
	}
	return s.only(events), o
}
