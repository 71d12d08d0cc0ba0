package main

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) authCommand() *cobra.Command {
	status := &cobra.Command{
		Use: "status", Args: noArgs(),
		Short:   "Show the security settings of each member, and whether authentication is required",
		Example: "  metactl auth status",
		RunE:    func(cmd *cobra.Command, _ []string) error { return a.showAuthStatus(cmd.Context()) },
	}
	var off bool
	require := &cobra.Command{
		Use: "require", Args: noArgs(),
		Short: "Keep members without --auth from serving clients",
		Long: `Stores in the cluster that authentication is required. A member that runs without --auth then serves no client, and hands the
metasrv leadership over. It still votes. Only an admin may call this, and the metasrv leader must run with --auth.`,
		Example: "  metactl auth require",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				resp, err := metasrvpb.NewAuthClient(c).RequireAuth(ctx, &metasrvpb.RequireAuthRequest{Required: new(!off)})
				if err != nil {
					return err
				}
				return a.printResponse(resp, func(w *output.Printer) { printAuthRequired(w, !off) })
			})
		},
	}
	require.Flags().BoolVar(&off, "off", false, "let members without --auth serve clients again")
	return commandGroup("auth", "Security settings of the members", status, require)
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
func (a *app) showAuthStatus(ctx context.Context) error {
	found, err := a.checkCluster(ctx)
	if err != nil {
		return err
	}
	if a.format == output.FormatJSON {
		return a.printStatusJSON(found.healthStatus, found.results, nil)
	}
	return a.out.PrintBuffered(func(w *output.Printer) {
		columns := []string{"SETTING"}
		for _, m := range found.results {
			columns = append(columns, cmp.Or(m.id, m.endpoint))
		}
		g := output.NewGrid(w, columns...)
		for _, setting := range health.SecuritySettings() {
			row := []string{"--" + setting.Flag}
			for _, m := range found.results {
				value := "unknown"
				if set := m.status.GetSecurity(); set != nil {
					value = setting.Value(set)
				}
				row = append(row, value)
			}
			g.Row(row...)
		}
		g.Flush()
		w.Printf("\n")
		for _, m := range found.results {
			if m.err != nil {
				w.Printf("%s\n", m.failureMessage())
			}
		}
		if known := cmp.Or(leaderOf(found.results), &found.results[0]); known.err == nil {
			printAuthRequired(w, known.status.GetSecurity().GetAuthRequired())
		}
	})
}
