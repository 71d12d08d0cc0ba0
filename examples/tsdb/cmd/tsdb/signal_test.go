package main

import (
	"bufio"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// runAsTSDB is an environment variable that makes the test binary run as tsdb.
const runAsTSDB = "RUN_AS_TSDB"

// TestHangupEndsNoProcess checks that SIGHUP doesn't end a datanode. Some people send SIGHUP to
// make a daemon read its configuration again.
func TestHangupEndsNoProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a process")
	}
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "datanode",
		"--node-id", "7", "--listen", "127.0.0.1:0", "--metasrv", "127.0.0.1:1", "--data-dir", t.TempDir())
	cmd.Env = append(os.Environ(), runAsTSDB+"=1")
	log, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(log)
	lines.Scan() // the datanode is running
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGTERM} {
		if err := cmd.Process.Signal(sig); err != nil {
			t.Errorf("%s: %v", sig, err)
		}
	}
	for lines.Scan() {
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("the datanode ended by itself: %v", err)
	}
}
