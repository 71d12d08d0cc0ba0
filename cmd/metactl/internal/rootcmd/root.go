// Package rootcmd builds the top-level command of metactl from a list of commands, and turns their
// errors into exit codes.
package rootcmd

import (
	"cmp"
	"context"
	"errors"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
)

// Execute runs root with the given arguments, explains a failure, and returns the exit code.
func Execute(ctx context.Context, env *ctl.Env, root *cobra.Command, args []string) int {
	root.SetArgs(await.FillDuration(root, args))
	cmd, err := root.ExecuteContextC(ctx)
	env.EndSpan()
	if errors.Is(env.Out.Err(), syscall.EPIPE) {
		return 0 // the pipe was closed, as by "| head"
	}
	if err = cmp.Or(err, env.Out.Err()); err == nil {
		return 0
	}
	if wrong, ok := errors.AsType[*usage.Error](err); ok {
		if cmd.Hidden {
			cmd = root
		}
		env.Err.Printf("metactl: %s\nSee: %s --help\n", wrong.Error(), cmd.CommandPath())
		return failure.ExitUsage
	}
	if unhealthy, ok := errors.AsType[*failure.UnhealthyError](err); ok && unhealthy.Shown {
		return unhealthy.Code
	}
	env.Err.Printf("metactl: %s\n", output.SafeText(failure.StripGRPCBoilerplate(string(failure.Explain(ctx, env, err)))))
	if unhealthy, ok := errors.AsType[*failure.UnhealthyError](err); ok {
		return cmp.Or(unhealthy.Code, failure.ExitFailed)
	}
	if failure.IsInterrupted(ctx, err) {
		return failure.ExitInterrupted
	}
	return failure.ExitFailed
}

// Topic is a list of commands that the help shows below one title.
type Topic struct {
	title    string
	commands []*cobra.Command
}

// NewTopic returns a topic with the given commands.
func NewTopic(title string, commands ...*cobra.Command) Topic { return Topic{title, commands} }

// New returns the command "metactl", with the global flags and the commands of topics.
func New(env *ctl.Env, getenv func(string) string, topics ...Topic) *cobra.Command {
	root := usage.Group("metactl", "Look at a metasrv cluster, and change it")
	for _, t := range topics {
		cli.AddHelpGroup(root, t.title, t.commands...)
	}
	change.AddCommonFlags(env, root)
	root.AddCommand(foreignCommandStubs()...)
	root.Long = `metactl shows the state of a metasrv cluster, and changes it.

The NAME of a table is catalog.schema.table, schema.table or table. The default catalog is greptime, and the default
schema is public.

Responses contain every change that was acknowledged before the command. With --stale, any member responds from its own
state, which may be older. That also works while the cluster has no metasrv leader.`
	root.Example = `  metactl status
  metactl table route cpu
  metactl --endpoints 10.0.0.1:3002,10.0.0.2:3002 node list -o json`
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetIn(env.In)
	root.SetOut(env.Out.Writer())
	root.SetErr(env.Err.Writer())
	cli.SetupRootCommand(root, usage.NoArgs())
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return usage.Errorf("%v", cli.AddFlagHint(cmd, err)) })
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return env.Init(cmd) }

	env.AddFlags(root.PersistentFlags(), getenv)
	complete := func(names ...string) cobra.CompletionFunc {
		return cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp)
	}
	// Ignore the error, which only occurs for an undefined flag.
	_ = root.RegisterFlagCompletionFunc("output", complete(output.FormatTable, output.FormatJSON))
	return root
}
