package main

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client/startup"
	"github.com/metasrv/metasrv/examples/tsdb/datanode"
)

func newDatanodeCommand() *cobra.Command {
	var c datanode.Config
	var insecure bool
	cmd := &cobra.Command{
		Use:   "datanode --node-id N --data-dir FOLDER",
		Short: "Store replicas of regions",
		Long: `datanode stores replicas of regions, each in a SQLite file of its data folder, and serves frontends and other
datanodes. It registers with metasrv and does what metasrv instructs.

With --cacert, --cert and --key, all connections are encrypted. Then only frontends, other datanodes and admins are served.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if c.NodeID == 0 && !c.Startup.AutoID {
				return &usageError{errors.New("--node-id is required: a number of its own for each datanode, for example 1, or auto")}
			}
			if err := applyNodeEnvironment(&c.Startup, &c.Advertise, c.Zone); err != nil {
				return err
			}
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
			if err := checkListenAddr("listen", c.Listen, insecure, nodeTLS); err != nil {
				return err
			}
			c.Logger = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
			if err := c.Validate(); err != nil {
				return &usageError{fmt.Errorf("--%w", err)}
			}
			defer startTracing(cmd, c.NodeID, c.Startup.Name, c.Logger)()
			return datanode.Run(cmd.Context(), c)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.Var(startup.IDFlag{ID: &c.NodeID, Auto: &c.Startup.AutoID}, "node-id",
		"number of this datanode, unique in the cluster, or auto for the id in its folder or from metasrv")
	flags.StringVar(&c.DataDir, "data-dir", "", "folder of this datanode, made if it doesn't exist")
	flags.StringVar(&c.Listen, "listen", "127.0.0.1:4001", "address to serve gRPC on")
	flags.StringVar(&c.Advertise, "advertise", "",
		"address that frontends and other datanodes dial (default $"+startup.EnvAdvertiseAddr+", or that of --listen)")
	flags.StringSliceVar(&c.Metasrv, "metasrv", []string{"127.0.0.1:3002"},
		"gRPC addresses of metasrv members; with --node-id auto, $"+startup.EnvEndpoints+" sets the default")
	addStartupFlags(flags, &c.Startup)
	addMetasrvClientFlags(flags, &c.Client, &c.AllowPlaintext)
	flags.StringVar(&c.Zone, "zone", "", "failure domain that this datanode stands in")
	flags.IntVar(&c.OpenReplicas, "open-replicas", 0, `replicas whose files stay open while nobody uses them; opening one again costs several times
a write (default an eighth of the open files that the process is allowed, 1024 at most)`)
	flags.Float64Var(&c.Speed, "speed", 0, `read and write rows at this part of the speed of a core, such as 0.5: to try a cluster of unequal
datanodes on one machine (default as fast as the machine)`)
	flags.StringVar(&c.Journal, "journal", "", `file to append to what is acknowledged and stored, for checks of a cluster: lines
"ack region replica leader_epoch seq time write_id" and "store region replica leader_epoch seq time"`)
	flags.BoolVar(&insecure, "insecure", false, "serve other machines, although callers need no certificate")
	return cmd
}
