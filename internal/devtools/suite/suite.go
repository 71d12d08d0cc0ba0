// Package suite marks the tests that are too slow for make test, and gives tests the programs that
// they start.
//
// A marker is a statement of the test function itself, because internal/devtools/ci finds it in the
// source.
// Plain go test runs the tests of all suites, and -short skips the marked tests.
package suite

import "testing"

// E2E marks a test that starts processes, or waits for timeouts in real time. make e2e runs it. The
// packages that only test whole clusters need no markers: internal/devtools/ci/source lists them.
func E2E(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short leaves out the tests of make e2e")
	}
}

// SlowE2E marks an end-to-end test that needs five seconds of CPU time or more, and that few
// changes can break. make slow-e2e runs it.
func SlowE2E(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short leaves out the tests of make slow-e2e")
	}
}

// Simulation marks a test that computes for seconds, such as a simulation of days. make simulations
// runs it.
func Simulation(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short leaves out the tests of make simulations")
	}
}
