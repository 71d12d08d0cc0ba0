package configcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// NewMaintenance returns the command "metactl maintenance".
func NewMaintenance(env *ctl.Env) *cobra.Command {
	reason := ""
	on := &cobra.Command{
		Use: "on REASON",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("reason") {
				return usage.Args(cobra.NoArgs, "no argument beside --reason")(cmd, args)
			}
			return usage.Args(cobra.ExactArgs(1), "the reason, in quotes")(cmd, args)
		},
		Short: "Stop automatic failover and repair",
		Long: `Begins maintenance mode, for the whole cluster. Until "metactl maintenance off", metasrv gives no region of a failed datanode to
another one, and repairs nothing. So nobody can write to the regions of a datanode that stops, until it is back. Procedures that
operators start go on. If maintenance mode is on already, the command changes the reason.`,
		Example: `  metactl maintenance on "switch of rack 3 is replaced"`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				reason = args[0]
			}
			if strings.TrimSpace(reason) == "" {
				return usage.Errorf("the reason is empty; other operators need it, to know why failover is off")
			}
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error { return beginMaintenance(ctx, env, c, reason) })
		},
	}
	on.Flags().StringVar(&reason, "reason", "", "`TEXT` the same as the argument REASON")
	off := &cobra.Command{
		Use: "off", Args: usage.NoArgs(), Short: "Resume automatic failover and repair",
		Long:    "Ends maintenance mode. Regions of datanodes that have failed meanwhile are given to other datanodes at once.",
		Example: "  metactl maintenance off",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return updateClusterConfig(cmd.Context(), env, &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_EndMaintenance{
				EndMaintenance: &metasrvpb.EndMaintenance{},
			}}, "maintenance mode is off: failover and repair work again")
		},
	}
	status := &cobra.Command{
		Use: "status", Args: usage.NoArgs(), Short: "Show whether failover and repair work, and why not",
		Example: "  metactl maintenance status",
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &metasrvpb.GetConfigRequest{Header: env.ReadHeader()}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewClusterClient, metasrvpb.ClusterClient.GetConfig, req, printMaintenanceStatus)
		},
	}
	return usage.Group("maintenance", "Maintenance mode, in which failover and repair are off", on, off, status)
}

// beginMaintenance turns maintenance mode on. If another operator had already turned it on, this
// overwrites their reason, so the old reason is printed.
func beginMaintenance(ctx context.Context, env *ctl.Env, c *client.Client, reason string) error {
	before, err := c.Cluster().GetConfig(ctx, &metasrvpb.GetConfigRequest{})
	if err != nil {
		return err
	}
	resp, err := c.Cluster().Configure(ctx, &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_BeginMaintenance{
		BeginMaintenance: &metasrvpb.MaintenanceMode{Reason: reason},
	}})
	if err != nil {
		return err
	}
	replaced := func(w *output.Printer) {
		if m := before.GetConfig().GetMaintenance(); m != nil && m.Reason != reason {
			w.Printf("It was on already, since %s, for another reason, which is replaced: %s\n", output.Date(m.SinceMs), m.Reason)
			w.Printf("If both reasons hold, give both: metactl maintenance on %s\n", shell.Arg(m.Reason+"; "+reason))
		}
	}
	if env.Format == output.FormatJSON {
		replaced(env.Err)
	}
	return env.PrintResponse(resp, func(w *output.Printer) {
		w.Printf("maintenance mode is on: failover and repair are off until: metactl maintenance off\n")
		replaced(w)
	})
}

func updateClusterConfig(ctx context.Context, env *ctl.Env, req *metasrvpb.ConfigureRequest, done string) error {
	return ctl.PrintRPC(ctx, env, metasrvpb.NewClusterClient, metasrvpb.ClusterClient.Configure, req,
		func(w *output.Printer, _ *metasrvpb.ConfigureResponse) { w.Printf("%s\n", done) })
}

func printMaintenanceStatus(w *output.Printer, resp *metasrvpb.GetConfigResponse) {
	m, failover := resp.GetConfig().GetMaintenance(), resp.GetFailover()
	if m != nil {
		w.Printf("maintenance mode is on since %s: %s\n", output.Date(m.SinceMs), m.Reason)
	} else {
		w.Printf("maintenance mode is off\n")
	}
	switch {
	case failover == nil:
		w.Printf("only the metasrv leader knows which datanodes have failed, and another member responded\n")
		return
	case m == nil && failover.Paused != "":
		w.Printf("no region is given to another datanode: %s\n", failover.Paused)
	case failover.Paused == "":
		w.Printf("regions of failed datanodes are given to other datanodes\n")
	}
	if len(failover.FailedNodeIds) > 0 {
		w.Printf("failed datanodes that lead regions: %s\n", strings.Trim(fmt.Sprint(failover.FailedNodeIds), "[]"))
	}
	if n := failover.RegionsWithoutLeader; n > 0 {
		w.Printf("%s without a leader; see: metactl region list --problem\n", plural.Count(n, "region"))
	}
}
