package main

import (
	"context"
	"errors"
	"sync"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/internal/heap"
	"github.com/metasrv/metasrv/internal/tracing"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

func newServerCommand() *cobra.Command {
	m := newServerFlags()
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run a member of a cluster",
		Example: `  # A member with its settings in a file. "metasrv config default" prints one to begin with.
  metasrv server --config /etc/metasrv/metasrv.toml

  # Three members on one machine. Set C in three terminals, and run one of the commands in each.
  C=m1=127.0.0.1:3003,m2=127.0.0.1:3103,m3=127.0.0.1:3203
  metasrv server --member-id m1 --data-dir /tmp/m1 --initial-cluster-state new --initial-cluster $C
  metasrv server --member-id m2 --data-dir /tmp/m2 --initial-cluster-state new --initial-cluster $C --grpc-addr 127.0.0.1:3102 --raft-addr 127.0.0.1:3103 --http-addr 127.0.0.1:3104
  metasrv server --member-id m3 --data-dir /tmp/m3 --initial-cluster-state new --initial-cluster $C --grpc-addr 127.0.0.1:3202 --raft-addr 127.0.0.1:3203 --http-addr 127.0.0.1:3204`,
		Args: noArgs,
	}
	cmd.Flags().SortFlags = false
	m.register(cmd.Flags())
	setRunWithConfig(cmd, func(cmd *cobra.Command, _ []string, from *configSources) error {
		cfg, err := m.config()
		if err != nil {
			return errors.Join(err, cfg.Validate())
		}
		inUse := collectSettings(cmd.Flags(), from)
		m.logs.applyTo(&cfg, cmd.ErrOrStderr(), inUse)
		ctx, caught := catchSignals(cmd.Context(), cmd.ErrOrStderr(), cfg.Logger)
		defer caught.release()
		memory := heap.NewTuner(cfg.Logger)
		defer startTracing(cmd, &cfg)()
		if why := loopbackAddrWarning(&cfg); why != "" {
			cfg.Logger.Warn(why)
		}
		run := func() error {
			r := &configReloader{sources: from, logs: &m.logs, log: cfg.Logger, currentValues: flagValues(cmd.Flags()), effective: inUse}
			return runMember(ctx, cfg, memory, caught, r)
		}
		if err := run(); !errors.Is(err, raftfsm.ErrRestored) {
			return err
		}
		cfg.Logger.Warn("the cluster was restored, and starts in quarantine. See: metactl quarantine show", "from", cfg.RestoreFrom)
		return run()
	})
	return cmd
}

// runMember starts a member, and blocks until it has stopped.
func runMember(ctx context.Context, cfg server.Config, memory *heap.Tuner, caught *signalHandler, r *configReloader) (err error) {
	s, err := server.Start(cfg)
	if err != nil {
		return err
	}
	cfg.Logger.Info("member started", "member", s.MemberID(), "version", cfg.Version, "config", r.sources.path, "data_dir", cfg.DataDir,
		"grpc_addr", s.GRPCAddr(), "raft_addr", s.RaftAddr(), "http_addr", s.HTTPAddr())
	r.server = s
	ctx, stop := context.WithCancelCause(ctx)
	var telling sync.WaitGroup
	telling.Go(func() { notifySystemd(ctx, s, cfg.Logger) })
	defer telling.Wait()
	defer func() { stop(err) }()
	return serve(ctx, s, memory, caught, r.reload)
}

// startTracing enables trace export as configured by the OTEL_* environment variables. The returned
// function flushes the remaining spans.
func startTracing(cmd *cobra.Command, cfg *server.Config) (end func()) {
	spans := tracing.Open(cmd.Context(), tracing.Config{
		Service: "metasrv", Version: cfg.Version, Instance: cfg.NodeID, Console: cmd.OutOrStdout(), Logger: cfg.Logger,
	})
	if spans == nil {
		return func() {}
	}
	cfg.TracerProvider = spans
	return spans.Close
}

// serve blocks until s stops. Meanwhile, it tunes the garbage collector, and calls reload on
// SIGHUP. It returns an abortSignalError if a signal such as SIGABRT caused the stop.
func serve(ctx context.Context, s *server.Server, memory *heap.Tuner, caught *signalHandler, reload func()) error {
	ctx, stop := context.WithCancel(ctx)
	var tending sync.WaitGroup
	tending.Go(func() { memory.Tune(ctx) })
	tending.Go(func() {
		for {
			select {
			case <-caught.hangups:
				reload()
			case <-ctx.Done():
				return
			}
		}
	})
	defer tending.Wait()
	defer stop()
	if err := s.Wait(ctx); err != nil {
		return err
	}
	if aborted, ok := errors.AsType[*abortSignalError](context.Cause(ctx)); ok {
		return aborted
	}
	return nil
}
