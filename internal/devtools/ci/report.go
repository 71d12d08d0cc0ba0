package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
)

// slowestTests is the number of tests whose times the summary names.
const slowestTests = 10

// event is a line of go test -json. Test is empty in the events of a whole package.
type event struct {
	Action, Package, Test, Output string
	// OutputType is "error" for the first line of a message that fails the test.
	OutputType string
	// Elapsed is in seconds.
	Elapsed float64
}

func (e event) name() string {
	return strings.TrimPrefix(e.Package, source.ImportPrefix+"/") + " " + e.Test
}

// report prints the events of several go test commands as go test would, and a summary. Unlike go
// test, it names the skipped tests.
type report struct {
	out     io.Writer
	verbose bool

	mu sync.Mutex
	// running has the output of the tests that have not ended, by event.name.
	running map[string][]string
	// firstErrors has the first error of each test. The summary repeats it, because the logs that a
	// test prints at its end push it out of an excerpt of the output.
	firstErrors     map[string]string
	passed          []event
	failed, skipped []string
}

// add handles one line of the output of go test -json.
func (r *report) add(line []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var e event
	if json.Unmarshal(line, &e) != nil {
		fmt.Fprintf(r.out, "%s", line)
		return
	}
	if r.verbose || e.Test == "" && e.Output != "PASS\n" {
		fmt.Fprint(r.out, e.Output)
	}
	if e.Test == "" {
		if e.Action == "fail" {
			r.failPackage(e.name())
		}
		return
	}
	switch name := e.name(); e.Action {
	case "output":
		r.running[name] = append(r.running[name], e.Output)
		if e.OutputType == "error" && r.firstErrors[name] == "" {
			r.firstErrors[name] = strings.TrimSpace(e.Output)
		}
	case "fail":
		r.fail(name)
	case "skip":
		r.skipped = append(r.skipped, name+": "+skipReason(r.running[name]))
		delete(r.running, name)
	case "pass":
		if !strings.Contains(e.Test, "/") {
			r.passed = append(r.passed, e)
		}
		delete(r.running, name)
	}
}

func (r *report) fail(name string) {
	if !r.verbose {
		fmt.Fprint(r.out, strings.Join(r.running[name], ""))
	}
	r.failed = append(r.failed, name)
	delete(r.running, name)
}

// failPackage fails the tests that a panic or a timeout has left without a result. If no test has
// failed, as after an error of the compiler, the package itself counts as a failure.
func (r *report) failPackage(prefix string) {
	inPackage := func(name string) bool { return strings.HasPrefix(name, prefix) }
	for _, name := range slices.Sorted(maps.Keys(r.running)) {
		if output := r.running[name]; inPackage(name) && !strings.HasPrefix(output[len(output)-1], "=== PAUSE") {
			r.fail(name)
		}
	}
	if !slices.ContainsFunc(r.failed, inPackage) {
		r.fail(prefix)
	}
}

// skipReason returns the last message of a test, which may have several lines.
func skipReason(output []string) string {
	reason := "no reason was given"
	for _, line := range output {
		switch text := strings.TrimSpace(line); {
		case strings.HasPrefix(text, "=== ") || strings.HasPrefix(text, "--- SKIP"):
		case strings.HasPrefix(line, "        "):
			reason += " " + text
		default:
			reason = text
		}
	}
	return reason
}

func (r *report) printSummary() {
	slices.SortFunc(r.passed, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	for _, e := range r.passed[:min(slowestTests, len(r.passed))] {
		if e.Elapsed >= 1 {
			fmt.Fprintf(r.out, "SLOW %s: %.0f s\n", e.name(), e.Elapsed)
		}
	}
	slices.Sort(r.skipped)
	for _, line := range r.skipped {
		fmt.Fprintln(r.out, "SKIP", line)
	}
	for _, name := range r.failed {
		fmt.Fprintln(r.out, "FAIL", name)
		if first := r.firstErrors[name]; first != "" {
			fmt.Fprintf(r.out, "    %.500s\n", first)
		}
	}
	fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", len(r.passed), len(r.failed), len(r.skipped))
}
