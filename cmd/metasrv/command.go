package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/internal/cli"
)

// usageError marks an invalid command line.
type usageError struct{ error }

func (e *usageError) Unwrap() error { return e.error }

func newCommand(stdout, stderr io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:   "metasrv",
		Short: "Metadata server of a distributed time-series database",
		Long: `metasrv is the metadata server of a distributed time-series database. It stores which tables exist, tells frontends where
to write and read, and decides which datanode holds which part of a table.

To try it out, run "metasrv dev". "metasrv server" runs a member of a cluster. Every flag can also be set in the
environment, such as --grpc-addr as METASRV_GRPC_ADDR, and in a file: see "metasrv config --help".`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          noArgs,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		help := cmd.CommandPath() + " --help"
		if !cmd.HasParent() {
			return &usageError{fmt.Errorf("%w; flags come after a command, such as %q or %q; %q lists all commands", err, "metasrv server", "metasrv dev", help)}
		}
		return &usageError{fmt.Errorf("%w; %q lists all flags", cli.AddFlagHint(cmd, err), help)}
	})
	root.AddCommand(newDevCommand(), newServerCommand(), newRestoreCommand(), newRebuildCommand(), newRecoverCommand(), newSetAddressesCommand(), newConfigCommand(), newHealthcheckCommand())
	cli.SetupRootCommand(root, noArgs)
	return root
}

// noArgs returns an error if there are arguments other than flags.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if cmd.HasParent() && cmd.HasSubCommands() {
		return &usageError{fmt.Errorf("there is no command %q; %q lists all commands", cmd.CommandPath()+" "+args[0], cmd.CommandPath()+" --help")}
	}
	if !cmd.HasParent() {
		return &usageError{fmt.Errorf("there is no command %q; %q runs one member to try things out, %q runs a member of a cluster, and %q lists all commands",
			cmd.CommandPath()+" "+args[0], "metasrv dev", "metasrv server", "metasrv --help")}
	}
	if cmd.Flags().Lookup(configFlag) != nil && strings.HasSuffix(args[0], ".toml") {
		return &usageError{fmt.Errorf("%q takes no argument %q; write --%s %[2]s", cmd.CommandPath(), args[0], configFlag)}
	}
	return &usageError{fmt.Errorf("%q takes no argument %q; %q lists all flags", cmd.CommandPath(), args[0], cmd.CommandPath()+" --help")}
}
