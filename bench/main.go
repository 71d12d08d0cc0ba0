package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/metasrv/metasrv/internal/devtools/hosts"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == zonesCommand {
		os.Exit(hosts.Main(program{}))
	}
	os.Exit(program{}.Run())
}

type program struct{}

// Run runs the command line, and returns the exit code.
func (program) Run() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		return 1
	}
	return 0
}

func run(ctx context.Context, args []string) error {
	if len(args) > 0 {
		switch args[0] {
		case loadGeneratorCommand:
			return runLoad(ctx, args[1:], os.Stdout)
		case kitCommand:
			return runKitComparison(ctx, args[1:], os.Stdout)
		case zonesCommand:
			return runZonesComparison(ctx, args[1:], os.Stdout, os.Stderr)
		case noopServerCommand:
			return runNoopServer(args[1])
		}
	}
	return runComparison(ctx, args, os.Stdout)
}
