package main

import (
	"errors"
	"syscall"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// runAsTSDB is an environment variable that makes the test binary run as tsdb.
const runAsTSDB = "RUN_AS_TSDB"

// TestHangupEndsNoProcess checks that SIGHUP doesn't end a datanode. Some people send SIGHUP to
// make a daemon read its configuration again.
func TestHangupEndsNoProcess(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	p := startTSDB(t, "datanode", "datanode", "--node-id", "7", "--listen", "127.0.0.1:0", "--metasrv", freeAddrs(t, 1)[0], "--data-dir", t.TempDir())
	eventually(t, "the datanode runs", func() bool { return p.Output() != "" })
	if err := errors.Join(p.Signal(syscall.SIGHUP), p.Signal(syscall.SIGTERM)); err != nil {
		t.Error(err)
	}
	if state := p.State(); !state.Success() {
		t.Errorf("the datanode ended by itself: %v", state)
	}
}
