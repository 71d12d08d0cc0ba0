package main

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// The health check of the image succeeds while the process runs, also without a majority. It finds
// the member by the variable that the image sets.
func TestHealthcheck(t *testing.T) {
	suite.E2E(t)
	dir := t.TempDir()
	t.Setenv("METASRV_DATA_DIR", dir)
	check := func() (string, error) {
		out, err := exec.Command("metasrv", "healthcheck").CombinedOutput()
		return string(out), err
	}
	if out, err := check(); err == nil || !strings.Contains(out, "no member has started on the data folder "+dir) {
		t.Errorf("before the start: %v, %s", err, out)
	}
	p := startProcess(t, "server", "--member-id", "m1", "--initial-cluster-state", "new", "--initial-cluster", "m1=127.0.0.1:1,m2=127.0.0.1:2,m3=127.0.0.1:3",
		"--grpc-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--advertise-raft-addr", "127.0.0.1:1", "--http-addr", "127.0.0.1:0")
	p.until("this member waits")
	if out, err := check(); err != nil || out != "the member is alive\n" {
		t.Errorf("without the other members: %v, %s", err, out)
	}
	p.signal(syscall.SIGTERM)
	for p.log.Scan() {
	}
	if err := p.Wait(); err != nil {
		t.Error(err)
	}
	if out, err := check(); err == nil || !strings.Contains(out, "does not answer at") {
		t.Errorf("after the end: %v, %s", err, out)
	}
}
