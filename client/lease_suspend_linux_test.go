package client

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// suspended is set in the environment of the process that TestSuspendedProcess stops.
const suspended = "METASRV_TEST_SUSPENDED"

// Rule 16 of docs/correctness.md: a process checks its lease before a write and is then stopped for
// longer than the lease. When it continues, it does not acknowledge the write.
func TestSuspendedProcess(t *testing.T) {
	suite.E2E(t)
	const shortLease = time.Second
	if os.Getenv(suspended) != "" {
		writeAroundAPause(shortLease)
		return
	}
	child := exec.Command(os.Args[0], "-test.run", "^TestSuspendedProcess$")
	child.Env = append(os.Environ(), suspended+"=1")
	in, err := child.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	if !lines.Scan() || lines.Text() != "begun" {
		t.Fatalf("the process said %q, %v", lines.Text(), lines.Err())
	}
	if err := child.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	time.Sleep(shortLease) // the lease began earlier, so this outlasts it
	if err := child.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if _, err := in.Write([]byte("go on\n")); err != nil {
		t.Fatal(err)
	}
	lines.Scan()
	if groupReport := lines.Text(); !strings.Contains(groupReport, metasrv.ErrOutcomeUnknown.Reason) && !strings.Contains(groupReport, "the lease of region") {
		t.Errorf("after the pause the process said %q", groupReport)
	}
	if err := child.Wait(); err != nil {
		t.Error(err)
	}
}

// writeAroundAPause begins a write under a lease of the real clock, and ends the write when told
// to.
func writeAroundAPause(lease time.Duration) {
	k := NewRegionKeeper()
	k.Lead(1, 10, 1)
	w, err := k.BeginWrite(1)
	// On a busy machine, a lease may end before the write begins.
	for deadline := time.Now().Add(time.Minute); err != nil && time.Now().Before(deadline); {
		k.applyLease(k.newLeaseRequest([]*metasrvpb.RegionStat{leads(1, 1)}), lease, nil)
		w, err = k.BeginWrite(1)
	}
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("begun")
	bufio.NewScanner(os.Stdin).Scan()
	if err := w.End(); err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("acknowledged")
}
