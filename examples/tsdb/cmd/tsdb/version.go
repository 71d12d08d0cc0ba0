package main

import (
	"cmp"
	"io"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/examples/tsdb/datanode"
)

// builtFrom and builtOn are the source commit and its date, set by "make build".
var builtFrom, builtOn string

// versionLine returns the output of "tsdb version", including the source commit if known.
func versionLine() string {
	var installed string // module version, set by "go install"
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "(devel)" {
		installed = info.Main.Version
	}
	line := "tsdb " + datanode.Version
	if source := cmp.Or(builtFrom, installed); source != "" {
		line += " (" + source
		if builtOn != "" {
			line += ", " + builtOn
		}
		line += ")"
	}
	return line + "\n"
}

func newVersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := io.WriteString(cmd.OutOrStdout(), versionLine())
			return err
		},
	}
}
