//go:build !race

package heap

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// limitedEnv is the variable for the process that TestLimitOfMemoryIsKept starts. It names the file
// with which the process enters a cgroup.
const limitedEnv = "HEAP_TEST_CGROUP"

// A process with a limit of 128 MB survives if it makes garbage in addition to 60 MB of state. (The
// race detector needs more memory.)
func TestLimitOfMemoryIsKept(t *testing.T) {
	suite.E2E(t)
	if procs := os.Getenv(limitedEnv); procs != "" {
		makeGarbageIn(t, procs)
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), limitedEnv+"="+newCgroup(t, 128<<20))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("the process with a limit of memory: %v\n%s", err, out)
	}
	if want := "may use 115 MiB\n"; !strings.Contains(string(out), want) {
		t.Errorf("the process with a limit of memory says:\n%s\nwant %q", out, want)
	}
}

func makeGarbageIn(t *testing.T, procs string) {
	t.Helper()
	if err := os.WriteFile(procs, []byte(strconv.Itoa(os.Getpid())), 0); err != nil {
		t.Fatal(err)
	}
	setMemoryLimit(slog.New(slog.DiscardHandler))
	fmt.Printf("may use %d MiB\n", debug.SetMemoryLimit(-1)>>20)
	debug.SetGCPercent(maxGCPercent)
	runtime.GOMAXPROCS(1) // on a busy machine, a second thread of the collector could fall behind
	state := make([][]byte, 60)
	for i := range 2000 {
		state[i%len(state)] = bytes.Repeat([]byte{1}, 1<<20)
	}
	runtime.KeepAlive(state)
}

// newCgroup creates a cgroup whose processes may use this number of bytes together. It returns the
// file with which a process enters it.
func newCgroup(t *testing.T, bytes int) string {
	t.Helper()
	var errs error
	for _, version := range []struct{ root, limit string }{
		{"/sys/fs/cgroup/memory", "memory.limit_in_bytes"},
		{"/sys/fs/cgroup", "memory.max"},
	} {
		dir, err := os.MkdirTemp(version.root, "heap-test-")
		if err != nil {
			errs = errors.Join(errs, err)
			continue
		}
		t.Cleanup(func() {
			if err := os.Remove(dir); err != nil {
				t.Error(err)
			}
		})
		if err := os.WriteFile(filepath.Join(dir, version.limit), []byte(strconv.Itoa(bytes)), 0); err != nil {
			errs = errors.Join(errs, err)
			continue
		}
		return filepath.Join(dir, "cgroup.procs")
	}
	t.Skipf("limits of memory can't be set here: %v", errs)
	return ""
}

func TestOperatorsGOMEMLIMITIsKept(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "3GiB")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(3 << 30))
	h := &Tuner{limit: setMemoryLimit(slog.New(slog.DiscardHandler))}
	h.adjustMemoryLimit(0)
	if got := debug.SetMemoryLimit(-1); got != 3<<30 {
		t.Errorf("Go's limit of memory is %d, want %d", got, 3<<30)
	}
}
