// Command metasrv runs a member of a metasrv cluster, or a cluster of one member for development.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/internal/configfile"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

// Exit codes. Restarting after exitUsage (invalid flags or configuration) is pointless. A
// supervisor must not restart after exitNoRestart, which means that the member is permanently out
// of the cluster.
const (
	exitFailed    = 1
	exitUsage     = 2
	exitNoRestart = 3
)

func main() {
	// Ignore SIGHUP, so that commands survive a closed terminal. A running member later handles
	// SIGHUP itself: see catchSignals.
	signal.Ignore(syscall.SIGHUP)
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals()...)
	// Restore the default handlers after the first signal, so that a second signal immediately
	// kills a command such as "restore". A running member installs its own handlers.
	context.AfterFunc(ctx, stop)
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	cmd := newCommand(stdout, stderr)
	cmd.SetArgs(args)
	err := cmd.ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	for line := range strings.Lines(err.Error()) {
		_, _ = fmt.Fprintf(stderr, "metasrv: %s\n", cli.Sanitize(strings.TrimSpace(line)))
	}
	if _, wrong := errors.AsType[*server.ConfigError](err); wrong {
		return exitUsage
	}
	if _, wrong := errors.AsType[*usageError](err); wrong {
		return exitUsage
	}
	if _, wrong := errors.AsType[*configfile.ParseError](err); wrong {
		return exitUsage
	}
	if _, ended := errors.AsType[raftfsm.MembershipEndedError](err); ended {
		return exitNoRestart
	}
	return exitFailed
}
