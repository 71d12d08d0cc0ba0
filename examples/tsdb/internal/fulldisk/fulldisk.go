//go:build unix

// Package fulldisk simulates a full disk in tests.
package fulldisk

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// childEnv is the environment variable that marks the subprocess started by Run.
const childEnv = "FULLDISK_TEST"

// Run runs test in a subprocess, because Fill breaks all file writes of a process, including go
// test's own log.
//
// The test must not be parallel. A forked child briefly inherits its parent's file locks, which
// would keep other tests from reopening their data folders.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if os.Getenv(childEnv) != "" {
		test(t)
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), childEnv+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}

// Fill makes all file writes fail until free is called or the test finishes. It may only be called
// inside Run.
func Fill(t *testing.T) (free func()) {
	t.Helper()
	if os.Getenv(childEnv) == "" {
		t.Fatal("a test that fills the disk must be called by fulldisk.Run")
	}
	var before syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_FSIZE, &before); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 0, Max: before.Max}); err != nil {
		t.Fatal(err)
	}
	free = func() {
		if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &before); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(free)
	return free
}
