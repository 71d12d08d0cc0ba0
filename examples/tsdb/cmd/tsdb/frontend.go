package main

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client/startup"
	"github.com/metasrv/metasrv/examples/tsdb/frontend"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/engine"
)

func newFrontendCommand() *cobra.Command {
	c := frontend.Config{NodeID: frontend.DefaultNodeID, SQL: engine.StatementLimits{MaxBytes: engine.DefaultMaxBytes}}
	var insecure, debug bool
	cmd := &cobra.Command{
		Use:   "frontend",
		Short: "Serve MySQL clients and accept line protocol",
		Long: `frontend speaks the MySQL protocol and takes InfluxDB line protocol at POST /write?db=public. It stores nothing
itself: metasrv says where the tables are, and datanodes hold their rows. Any user may log in, without a password.

With --cacert, --cert and --key, all connections are encrypted. Clients need a certificate only with --trusted-ca-file.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := applyNodeEnvironment(&c.Startup, &c.Advertise, c.Zone); err != nil {
				return err
			}
			c.Zone = c.Startup.Labels["zone"]
			if !cmd.Flags().Changed("metasrv") {
				c.Metasrv = c.Startup.Endpoints(c.Metasrv...)
			}
			if err := checkClientConfig(c.Client); err != nil {
				return err
			}
			nodeTLS, err := c.Security()
			if err != nil {
				return &usageError{err}
			}
			for _, l := range []struct{ flag, addr string }{
				{"mysql-listen", c.MySQLListen}, {"http-listen", c.HTTPListen},
			} {
				if err := checkListenAddr(l.flag, l.addr, insecure, nodeTLS); err != nil {
					return err
				}
			}
			level := slog.LevelInfo
			if debug {
				level = slog.LevelDebug
			}
			c.Logger = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: level}))
			if err := c.Validate(); err != nil {
				return &usageError{fmt.Errorf("--%w", err)}
			}
			defer startTracing(cmd, c.NodeID, c.Startup.Name, c.Logger)()
			return frontend.Run(cmd.Context(), c)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.Var(startup.IDFlag{ID: &c.NodeID, Auto: &c.Startup.AutoID}, "node-id",
		"number of this frontend; a second one needs a number of its own, unique among frontends and datanodes, or auto for an id from metasrv")
	flags.StringVar(&c.MySQLListen, "mysql-listen", "127.0.0.1:4002", "address to serve MySQL clients on")
	flags.StringVar(&c.HTTPListen, "http-listen", "127.0.0.1:4000", "address to take line protocol on")
	flags.StringVar(&c.Advertise, "advertise", "",
		"address that metasrv shows for this frontend (default $"+startup.EnvAdvertiseAddr+", or that of --mysql-listen)")
	flags.StringSliceVar(&c.Metasrv, "metasrv", []string{"127.0.0.1:3002"},
		"gRPC addresses of metasrv members; with --node-id auto, $"+startup.EnvEndpoints+" sets the default")
	addStartupFlags(flags, &c.Startup)
	addMetasrvClientFlags(flags, &c.Client, &c.AllowPlaintext)
	flags.StringVar(&c.ClientCA, "trusted-ca-file", "", "CA of the MySQL and HTTP clients; with it, they need a certificate")
	flags.StringVar(&c.Zone, "zone", "", "zone whose datanodes a connection reads first after SET tsdb_read_from = 'zone'")
	flags.Uint32Var(&c.AutoPartitions, "auto-partitions", 1, "regions of tables that line protocol creates, by the hash of their tags")
	flags.DurationVar(&c.Timeout, "write-timeout", cluster.DefaultTimeout, "time after which a write that is not acknowledged fails")
	flags.DurationVar(&c.ShutdownDelay, "shutdown-delay", 0, "time to go on serving after SIGTERM while /health fails, so that clients move to other frontends")
	flags.Var((*sizeFlag)(&c.SQL.MaxBytes), "max-sql-size", "size of the longest SQL statement")
	flags.IntVar(&c.SQL.MaxDepth, "max-sql-depth", engine.DefaultMaxDepth, "levels of nesting in an SQL statement; a chained operator is 1, a join or a union 50")
	flags.Var((*sizeFlag)(&c.SQL.MaxMemory), "max-sql-memory",
		"memory in use above which large SQL statements are refused, such as 2GiB (default half of what the process may use)")
	flags.BoolVar(&debug, "debug", false, "log failed statements too")
	flags.BoolVar(&insecure, "insecure", false, "serve other machines, although clients need neither a certificate nor a password")
	return cmd
}

// sizeFlag is a number of bytes, with an optional unit.
type sizeFlag int64

func (s *sizeFlag) Type() string { return "size" }

func (s *sizeFlag) String() string {
	if *s == 0 {
		return ""
	}
	return humanize.IBytes(uint64(*s))
}

func (s *sizeFlag) Set(text string) error {
	bytes, err := humanize.ParseBytes(text)
	if err != nil || bytes > humanize.EiByte {
		return errors.New("write a size such as 64MiB")
	}
	*s = sizeFlag(bytes)
	return nil
}
