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

// The exit codes tell a wrong command line from a failed member. A supervisor needn't repeat a
// wrong command line. It must not restart a member after exitEnded: the cluster goes on without the
// member.
const (
	exitFailed = 1
	exitUsage  = 2
	exitEnded  = 3
)

func main() {
	// Commands keep running if their terminal closes. A running member reads its configuration
	// again on SIGHUP: see catchSignals.
	signal.Ignore(syscall.SIGHUP)
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals()...)
	// A second signal ends other commands at once.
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
		_, _ = fmt.Fprintf(stderr, "metasrv: %s\n", cli.Plain(strings.TrimSpace(line)))
	}
	if _, wrong := errors.AsType[*server.ConfigError](err); wrong {
		return exitUsage
	}
	if _, wrong := errors.AsType[*usageError](err); wrong {
		return exitUsage
	}
	if _, wrong := errors.AsType[*configfile.Fault](err); wrong {
		return exitUsage
	}
	if _, ended := errors.AsType[raftfsm.EndedError](err); ended {
		return exitEnded
	}
	return exitFailed
}
