package proc

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
)

// TestFillDisk checks that a process can't write to files while its disk is full. Its output must
// still reach the log.
func TestFillDisk(t *testing.T) {
	suite.E2E(t)
	if !CanSimulateFullDisk {
		t.Skip("this system can't limit another process")
	}
	dir := t.TempDir()
	// The kernel also sends the signal SIGXFSZ. Go programs ignore it, and the shell must do so,
	// too.
	p, err := Start(exec.Command("/bin/sh", "-c",
		`trap "" XFSZ; while sleep 0.02; do if echo x 2>/dev/null >"$0/file"; then echo written; else echo refused; fi; done`, dir),
		Config{Dir: dir, Name: "writer", Pipe: true})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	for _, step := range []struct {
		full bool
		want string
	}{{false, "written"}, {true, "refused"}, {false, "written"}} {
		if err := p.SimulateFullDisk(step.full); err != nil {
			t.Fatal(err)
		}
		testwait.Poller{Timeout: time.Minute, Interval: 5 * time.Millisecond}.Until(t, "the last line is "+step.want, func() bool {
			return strings.HasSuffix(p.Output(), step.want+"\n")
		})
	}
}
