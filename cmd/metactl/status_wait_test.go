package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
)

// runWaiting runs status --wait 1h, and calls meanwhile when metactl says that it waits.
func runWaiting(ctx context.Context, c *fakeCluster, meanwhile func()) (out string, code int) {
	var stdout bytes.Buffer
	says := &lineWriter{prefix: "waiting: ", after: meanwhile}
	code = run(ctx, ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: &stdout, Err: says}),
		[]string{"status", "--wait", "1h", "--endpoints", c.members[0].addr}, os.Getenv)
	return stdout.String(), code
}

// The wait outlasts members that don't respond, and shows only the last status.
func TestStatusWaitsUntilHealthy(t *testing.T) {
	t.Parallel()
	var up atomic.Bool
	c := startCluster(t, "healthy", grpc.ChainUnaryInterceptor(
		func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if !up.Load() {
				return nil, status.Error(codes.Unavailable, "starting")
			}
			return next(ctx, req)
		}))
	defer c.stop()
	out, code := runWaiting(t.Context(), c, func() { up.Store(true) })
	if code != 0 || !strings.HasPrefix(out, "healthy") || strings.Count(out, "MEMBER") != 1 {
		t.Errorf("exit code %d, prints\n%s", code, out)
	}
}

// When the time is up, the output and the exit code are the same as without --wait.
func TestStatusGivesUpWaiting(t *testing.T) {
	for state, want := range map[string]int{"leased": failure.ExitDegraded, "takeover": failure.ExitUnavailable} {
		c := startCluster(t, state)
		defer c.stop()
		args := []string{"status", "--timeout", "1m", "--endpoints", c.members[0].addr}
		wantOut, wantSays, _ := runApp(t, args...)
		out, says, code := runApp(t, append(args, "--wait", "50ms")...)
		if code != want || out != wantOut || !strings.HasSuffix(says, wantSays) {
			t.Errorf("%s: exit code %d, prints\n%s\nsays\n%s", state, code, out, says)
		}
	}
	if _, says, code := runApp(t, "status", "--wait", "-1s", "--endpoints", startOtherPort(t)); code != failure.ExitUsage ||
		!strings.Contains(says, "must not be negative") {
		t.Errorf("a negative time: exit code %d, says %q", code, says)
	}
}

func TestWaitForHealthIsInterrupted(t *testing.T) {
	c := startCluster(t, "takeover")
	defer c.stop()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	if out, code := runWaiting(ctx, c, interrupt); code != failure.ExitInterrupted || out != "" {
		t.Errorf("exit code %d, prints %q", code, out)
	}
}

// A caller whom the members refuse must learn that at once, and not when the time is up.
func TestWaitForHealthSaysWhyItHasNoStatus(t *testing.T) {
	c := startCluster(t, "healthy", grpc.ChainUnaryInterceptor(
		func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
			return nil, status.Error(codes.Unauthenticated, "the token has expired")
		}))
	defer c.stop()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	says := &interruptingWriter{interrupt: interrupt}
	run(ctx, ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: io.Discard, Err: says}),
		[]string{"status", "--wait", "1h", "--timeout", "1m", "--endpoints", c.members[0].addr}, os.Getenv)
	if !strings.Contains(says.text.String(), "the token has expired") {
		t.Errorf("while it waits, metactl says %q", says.text.String())
	}
}

// interruptingWriter keeps what is written, and calls interrupt at each write.
type interruptingWriter struct {
	text      strings.Builder
	interrupt func()
}

func (w *interruptingWriter) Write(p []byte) (int, error) {
	w.interrupt()
	return w.text.Write(p)
}
