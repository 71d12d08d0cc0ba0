//go:build unix

// Package fulldisk simulates a full disk in tests.
package fulldisk

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// childEnv is set in the process that Run starts.
const childEnv = "FULLDISK_TEST"

// Run runs a test that calls Fill, in a process of its own. A full disk affects all files of a
// process, also the log that go test keeps for its cache. With -short, Run skips the test.
//
// The test must not be parallel. A starting process holds the files of its parent for a moment, so
// other tests could not lock their data folders again.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if os.Getenv(childEnv) != "" {
		test(t)
		return
	}
	if testing.Short() {
		t.Skip("starts a process")
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), childEnv+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}

// Fill makes all writes to files fail. The returned function frees the disk, and so does the end of
// the test. The test must be called by Run.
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
