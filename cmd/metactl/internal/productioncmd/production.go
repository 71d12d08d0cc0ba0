// Package productioncmd implements "metactl production", which compares a cluster with the advice
// for production, and makes the changes that metasrv can make itself.
package productioncmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/production"
)

// New returns the command "metactl production".
func New(env *ctl.Env) *cobra.Command {
	return usage.Group("production", "Prepare the cluster for production", checkCommand(env), applyCommand(env))
}

func checkCommand(env *ctl.Env) *cobra.Command {
	var waivers []string
	cmd := &cobra.Command{
		Use: "check", Args: usage.NoArgs(),
		Short: "List what separates the cluster from the advice for production",
		Long: `Compares the cluster with the advice for production, and lists each difference with its command. It changes nothing.
Words in capitals are placeholders. docs/production.md explains the items:

  ` + strings.Join(production.Names(), ", ") + `

The exit code is 0 if nothing is left, and 3 if an item is open or unknown. An item is unknown if a member doesn't respond or runs an
earlier release, or if your role may not read it. Waivers are not stored, so name them in each run.`,
		Example: "  metactl production check\n  metactl production check --waive zones,tls -o json",
		RunE:    func(cmd *cobra.Command, _ []string) error { return check(cmd.Context(), env, waivers) },
	}
	addWaiveFlag(cmd, &waivers)
	return cmd
}

func addWaiveFlag(cmd *cobra.Command, waivers *[]string) {
	cmd.Flags().StringSliceVar(waivers, "waive", nil, "`ITEMS` that this cluster goes without, separated by commas")
	// Ignore the error, which only occurs for an undefined flag.
	_ = cmd.RegisterFlagCompletionFunc("waive", func(_ *cobra.Command, _ []string, typed string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
		earlier := typed[:strings.LastIndex(typed, ",")+1]
		for _, name := range production.Names() {
			names = append(names, earlier+name)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	})
}

func check(ctx context.Context, env *ctl.Env, waivers []string) error {
	return withCluster(ctx, env, waivers, func(ctx context.Context, c *cluster) error {
		report, err := c.check(ctx)
		if err != nil {
			return err
		}
		if env.Format == output.FormatJSON {
			err = output.WriteJSON(env.Out, report)
		} else {
			err = printReport(env, report, waivers)
		}
		if err != nil || report.Ready {
			return err
		}
		return &failure.UnhealthyError{
			Problems: []string{fmt.Sprintf("not ready for production: %s", strings.Join(report.Left(), ", "))},
			Code:     failure.ExitDegraded, Shown: env.Err.Terminal && env.Format != output.FormatJSON,
		}
	})
}
