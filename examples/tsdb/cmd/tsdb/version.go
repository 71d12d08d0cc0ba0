package main

import (
	"cmp"
	"io"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/examples/tsdb/internal/release"
)

// builtFrom and builtOn are the source commit and its date, set by "make build".
var builtFrom, builtOn string

// versionLine returns the output of "tsdb version", including the source commit if known.
func versionLine() string {
	line := "tsdb " + release.Number
	if source := cmp.Or(builtFrom, recordedSource()); source != "" {
		line += " (" + source
		if builtOn != "" {
			line += ", " + builtOn
		}
		line += ")"
	}
	return line + "\n"
}

// recordedSource returns the commit that "go build" has recorded, or else the module version that
// "go install" has recorded, or "".
func recordedSource() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			return setting.Value[:min(12, len(setting.Value))]
		}
	}
	if info.Main.Version == "(devel)" {
		return ""
	}
	return info.Main.Version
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
