// Command metactl lets an operator inspect and change a metasrv cluster.
//
// The exit code is 0 on success, 1 on failure, 2 for a usage error, and 130 after Ctrl-C. "metactl
// status" exits with 3 if the cluster is degraded, and with 4 if it is unavailable. "ok-to-stop"
// exits with 3 for no, and "production check" if an item is left.
package main

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/mattn/go-isatty"
	"go.opentelemetry.io/otel"
	"golang.org/x/term"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/internal/release"
	"github.com/metasrv/metasrv/internal/tracing"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	env := ctl.NewEnv(ctl.Streams{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Interactive: isatty.IsTerminal(os.Stdin.Fd()), TerminalSize: terminalSize,
		ErrRedirected: !isatty.IsTerminal(os.Stderr.Fd()),
	})
	env.Environ = os.Environ()
	env.Color = os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "" && os.Getenv("TERM") != "dumb"
	// Export traces if the OTEL_* environment variables configure an exporter.
	spans := tracing.Open(ctx, tracing.Config{
		Service: "metactl", Version: release.Version(), Console: os.Stderr, Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if spans != nil {
		otel.SetTracerProvider(spans)
	}
	code := run(ctx, env, os.Args[1:], os.Getenv)
	stop()
	if spans != nil {
		spans.Close()
	}
	os.Exit(code)
}

// TerminalSize returns the terminal size, or false if standard output is not a terminal. A
// pseudo-terminal without a size has 100 columns and the height 0.
func terminalSize() (width, height int, terminal bool) {
	width, height, err := term.GetSize(int(os.Stdout.Fd()))
	return cmp.Or(width, 100), height, err == nil
}
