package main

import (
	"fmt"
	"io"
	"net"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/examples/tsdb/internal/release"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
)

// subcommandConstructors lists the constructors of all subcommands.
var subcommandConstructors = []func() *cobra.Command{newDatanodeCommand, newFrontendCommand, newSQLCommand, newLoadCommand, newVersionCommand}

// usageError means that the command line is invalid.
type usageError struct{ error }

func (e *usageError) Unwrap() error { return e.error }

func newRootCommand(stdout, stderr io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:   "tsdb",
		Short: "A small time-series database on metasrv",
		Long: `tsdb is a small time-series database on metasrv. Every flag can also be set in the environment: --data-dir as
TSDB_DATA_DIR.`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       release.Number,
		Args:          rejectArgs,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			return setFlagsFromEnv(cmd)
		},
	}
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SetVersionTemplate(versionLine())
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return &usageError{fmt.Errorf("%w; %q lists what there is", err, cmd.CommandPath()+" --help")}
	})
	for _, command := range subcommandConstructors {
		cmd := command()
		if cmd.Args == nil {
			cmd.Args = rejectArgs
		}
		root.AddCommand(cmd)
	}
	return root
}

// rejectArgs rejects positional arguments. On the root command, this catches unknown subcommands.
func rejectArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return &usageError{fmt.Errorf("%q is not understood after %q; %q lists what there is",
		args[0], cmd.CommandPath(), cmd.CommandPath()+" --help")}
}

// checkListenAddr rejects a non-loopback listen address, unless insecure is set or client
// certificates are required.
func checkListenAddr(flag, addr string, insecure bool, nodeTLS *security.Node) error {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return &usageError{fmt.Errorf("--%s: %q is not host:port", flag, addr)}
	}
	ip := net.ParseIP(host)
	if insecure || host == "localhost" || ip.IsLoopback() {
		return nil
	}
	why := nodeTLS.CheckClientCertRequired()
	if why == nil {
		return nil
	}
	return &usageError{fmt.Errorf("--%s: anyone on another machine could use %s. Either allow that with --insecure, or demand certificates: %w", flag, addr, why)}
}
