package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/internal/heap"
	"github.com/metasrv/metasrv/internal/release"
	"github.com/metasrv/metasrv/internal/shell"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

// underNohup is true if the process inherited an ignored SIGHUP, as under nohup. It must be
// computed at package initialization, before the program itself ignores SIGHUP.
var underNohup = signal.Ignored(syscall.SIGHUP)

// devElectionTimeout is the election timeout of "metasrv dev". It is short, so that the single
// member becomes leader almost immediately.
const devElectionTimeout = 50 * time.Millisecond

// devConfig returns the configuration of "metasrv dev" without flags.
func devConfig() server.Config {
	cfg := server.Default()
	cfg.NodeID = "dev"
	cfg.RaftAddr = "127.0.0.1:0"
	cfg.Timing = raftfsm.DefaultTiming().WithElection(devElectionTimeout)
	return cfg
}

func newDevCommand() *cobra.Command {
	cfg := devConfig()
	var logs logFlags
	cmd := &cobra.Command{
		Use:     "dev",
		Short:   "Run one member on this machine, to try things out",
		Example: `  metasrv dev --data-dir /tmp/metasrv-dev`,
		Args:    noArgs,
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&cfg.DataDir, "data-dir", "", "`FOLDER` folder for the data (default a temporary folder, which is removed at the end)")
	flags.StringVar(&cfg.GRPCAddr, "grpc-addr", cfg.GRPCAddr, "`HOST:PORT` address to listen on for clients")
	flags.StringVar(&cfg.HTTPAddr, "http-addr", cfg.HTTPAddr, "`HOST:PORT` address of the console, the HTTP API, /livez, /readyz and /metrics")
	addHTTPFlags(flags, &cfg)
	addIntervalFlags(flags, &cfg)
	addDiskFlags(flags, &cfg)
	logs.register(flags, "warn")
	setRunWithConfig(cmd, func(cmd *cobra.Command, _ []string, from *configSources) error {
		if err := logs.validate(); err != nil {
			return err
		}
		cfg.Version = release.Version()
		logs.applyTo(&cfg, cmd.ErrOrStderr(), collectSettings(cmd.Flags(), from))
		return runDev(cmd, cfg)
	})
	return cmd
}

func runDev(cmd *cobra.Command, cfg server.Config) (err error) {
	started := time.Now()
	kept := "kept at the end"
	if cfg.DataDir == "" {
		kept = "temporary, removed at the end; to keep the data, use --data-dir"
		if cfg.DataDir, err = os.MkdirTemp("", "metasrv-dev-"); err != nil {
			return fmt.Errorf("create a temporary data folder: %w", err)
		}
		defer func() { err = errors.Join(err, os.RemoveAll(cfg.DataDir)) }()
	}
	// Stop on SIGHUP (terminal closed), unless the process runs under nohup.
	ctx, caught := catchSignals(cmd.Context(), cmd.ErrOrStderr(), cfg.Logger)
	defer caught.release()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if underNohup {
		stop = func() {}
	}
	memory := heap.NewTuner(cfg.Logger)
	defer startTracing(cmd, &cfg)()
	s, err := server.Start(cfg)
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	printDevBanner(out, s, cfg.DataDir, kept)
	if s.WaitReady(ctx) == nil {
		_, _ = fmt.Fprintf(out, "\nReady after %d ms.\n", time.Since(started).Milliseconds())
	}
	return serve(ctx, s, memory, caught, stop)
}

func printDevBanner(out io.Writer, s *server.Server, dataDir, kept string) {
	_, _ = fmt.Fprintf(out, `metasrv dev: one member, for development.

  data   %s (%s)
  gRPC   %s
  HTTP   http://%s (/livez, /readyz, /metrics)

Open the console: http://%s/ui/

Try in another terminal:

  curl %s
  metactl status --endpoints %s

Stop with Ctrl-C.
`, dataDir, kept, s.GRPCAddr(), s.HTTPAddr(), s.HTTPAddr(), shell.Quote("http://"+s.HTTPAddr()+"/readyz"), shell.Quote(s.GRPCAddr()))
}
