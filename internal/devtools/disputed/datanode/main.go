// Command datanode runs package disputed, with the flags that kitcluster passes. make kit-history
// builds it once for each release, so that the kit finds two builds.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/disputed"
)

// number is the release. The linker sets it.
var number string

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "datanode:", err)
		os.Exit(1)
	}
}

func run() error {
	// With these sizes, a run of seconds has both snapshots and long replays.
	cfg := replicated.Config{SnapshotBytes: 64 << 10, LogBytes: 256 << 10}
	cfg.RegisterFlags(flag.CommandLine)
	folder := flag.String("store", "", "keep the data in this shared `folder`")
	onEngine := flag.Bool("engine", false, "run an Engine, and not a StateMachine")
	gated := flag.Bool("gated", false, "declare data versions")
	flag.Parse()
	parsed, err := strconv.ParseUint(number, 10, 32)
	if err != nil {
		return fmt.Errorf("link with -X main.number=1 or 2: %w", err)
	}
	release := disputed.Release{Number: uint32(parsed), Gated: *gated}
	release.Configure(&cfg)

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if *onEngine {
		return replicated.RunEngine(ctx, cfg, release.OpenEngine)
	}
	if *folder == "" {
		return replicated.Run(ctx, cfg, release.NewMachine)
	}
	store, err := shared.OpenFolder(*folder)
	if err != nil {
		return err
	}
	return replicated.RunShared(ctx, cfg, store, release.NewMachine)
}
