// Command metactl lets an operator inspect and change a metasrv cluster.
//
// It exits with 0 if it did its work, with 1 if it failed, and with 2 if the command line was
// wrong. Ctrl-C ends it with 130. "metactl status" exits with 3 if the cluster is degraded, and
// with 4 if it is unavailable.
package main

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/mattn/go-isatty"
	"go.opentelemetry.io/otel"
	"golang.org/x/term"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/internal/tracing"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	a := newApp(streams{
		in: os.Stdin, out: os.Stdout, err: os.Stderr, interactive: isatty.IsTerminal(os.Stdin.Fd()), size: terminalSize,
	})
	a.environ = os.Environ()
	// The OTEL_* variables configure the export of spans.
	spans := tracing.Open(ctx, tracing.Config{
		Service: "metactl", Version: cli.Version(), Console: os.Stderr, Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if spans != nil {
		otel.SetTracerProvider(spans)
	}
	code := a.run(ctx, os.Args[1:], os.Getenv)
	stop()
	if spans != nil {
		spans.Close()
	}
	os.Exit(code)
}

// terminalSize returns the size of the output terminal, or false if the output is no terminal.
func terminalSize() (width, height int, terminal bool) {
	width, height, err := term.GetSize(int(os.Stdout.Fd()))
	return width, height, err == nil && width > 0 && height > 0
}
