// Package authcmd implements "metactl auth" and "metactl token", which manage authentication.
package authcmd

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/statuscmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// New returns the command "metactl auth".
func New(env *ctl.Env) *cobra.Command {
	status := &cobra.Command{
		Use: "status", Args: usage.NoArgs(),
		Short:   "Show the security settings of each member, and whether authentication is required",
		Example: "  metactl auth status",
		RunE:    func(cmd *cobra.Command, _ []string) error { return showAuthStatus(cmd.Context(), env) },
	}
	var off bool
	require := &cobra.Command{
		Use: "require", Args: usage.NoArgs(),
		Short: "Keep members without --auth from serving clients",
		Long: `Stores in the cluster that authentication is required. A member that runs without --auth then serves no client, and hands the
metasrv leadership over. It still votes. Only an admin may call this, and the metasrv leader must run with --auth.`,
		Example: "  metactl auth require",
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &metasrvpb.RequireAuthRequest{Required: new(!off)}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewAuthClient, metasrvpb.AuthClient.RequireAuth, req,
				func(w *output.Printer, _ *metasrvpb.RequireAuthResponse) { printAuthRequired(w, !off) })
		},
	}
	require.Flags().BoolVar(&off, "off", false, "let members without --auth serve clients again")
	return usage.Group("auth", "Security settings of the members", status, require)
}

func printAuthRequired(w *output.Printer, required bool) {
	if required {
		w.Printf("authentication is required: a member without --auth serves no client\n")
		return
	}
	w.Printf("authentication is not required: a member without --auth serves every client\n")
}

// showAuthStatus shows a column of settings for each member. Its JSON output is the same as for
// "metactl status".
func showAuthStatus(ctx context.Context, env *ctl.Env) error {
	found, err := statuscmd.CheckCluster(ctx, env)
	if err != nil {
		return err
	}
	if env.Format == output.FormatJSON {
		return statuscmd.PrintJSON(env, found.HealthStatus, found.Results, nil)
	}
	return env.Out.PrintBuffered(func(w *output.Printer) {
		columns := []string{"SETTING"}
		for _, m := range found.Results {
			columns = append(columns, cmp.Or(m.ID, m.Endpoint))
		}
		g := output.NewGrid(w, columns...)
		for _, setting := range health.SecuritySettings() {
			row := []string{"--" + setting.Flag}
			for _, m := range found.Results {
				value := "unknown"
				if set := m.Status.GetSecurity(); set != nil {
					value = setting.Value(set)
				}
				row = append(row, value)
			}
			g.Row(row...)
		}
		g.Flush()
		w.Printf("\n")
		for _, m := range found.Results {
			if m.Err != nil {
				w.Printf("%s\n", m.FailureMessage())
			}
		}
		if known := cmp.Or(probe.LeaderOf(found.Results), &found.Results[0]); known.Err == nil {
			printAuthRequired(w, known.Status.GetSecurity().GetAuthRequired())
		}
	})
}
