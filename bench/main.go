package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) > 0 {
		switch args[0] {
		case loadGeneratorCommand:
			return runLoad(ctx, args[1:], os.Stdout)
		case kitCommand:
			return runKitComparison(ctx, args[1:], os.Stdout)
		case noopServerCommand:
			return runNoopServer(args[1])
		}
	}
	return runComparison(ctx, args, os.Stdout)
}
