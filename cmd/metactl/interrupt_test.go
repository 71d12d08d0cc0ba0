package main

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
)

// lineWriter calls after whenever a line that begins with prefix was written.
type lineWriter struct {
	prefix string
	after  func()
}

func (w *lineWriter) Write(b []byte) (int, error) {
	if bytes.HasPrefix(b, []byte(w.prefix)) {
		w.after()
	}
	return len(b), nil
}

// Ctrl-C ends the wait for a procedure, but not the procedure itself.
func TestInterruptedWaitNamesTheProcedure(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	for _, command := range []string{"node drain 2 --wait", "procedure get 7 --wait"} {
		ctx, interrupt := context.WithCancel(t.Context())
		var says bytes.Buffer
		out := &lineWriter{prefix: "procedure 7: move", after: interrupt}
		code := run(ctx, ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: out, Err: &says}),
			append(strings.Fields(command), "--endpoints", c.members[0].addr), os.Getenv)
		interrupt()
		if code != 130 {
			t.Errorf("%s: exit code %d, want 130", command, code)
		}
		for _, want := range []string{"interrupted\n", "Procedure 7 goes on", "metactl procedure get 7 --wait", "metactl procedure cancel 7"} {
			if !strings.Contains(says.String(), want) {
				t.Errorf("%s: says %q, want %q in it", command, says.String(), want)
			}
		}
	}
}

// If metactl loses the cluster during a wait, the error names the procedure, too.
func TestLostWaitNamesTheProcedure(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	var says bytes.Buffer
	out := &lineWriter{prefix: "procedure 7: move", after: c.stop}
	code := run(t.Context(), ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: out, Err: &says}),
		[]string{"procedure", "get", "7", "--wait", "--endpoints", c.members[0].addr}, os.Getenv)
	if code != failure.ExitFailed || !strings.Contains(says.String(), "no metasrv responded") || !strings.Contains(says.String(), "Procedure 7 goes on") {
		t.Errorf("exit code %d, says %q", code, says.String())
	}
}
