package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/internal/configfile"
	"github.com/metasrv/metasrv/server"
)

func newConfigCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Check a configuration file, or print one to begin with",
		Long: `A configuration file has the settings of a member in TOML, one on a line:

  member-id = "m1"
  data-dir = "/var/lib/metasrv"
  initial-cluster = ["m1=10.0.0.1:3003", "m2=10.0.0.2:3003", "m3=10.0.0.3:3003"]

Each flag of "metasrv server" is a setting with the same name. A flag wins over a METASRV_* variable, and a variable wins over the
file. "metasrv server --config FILE" reads the file. SIGHUP has a running member read it again.`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newConfigCheckCommand(), newConfigDefaultCommand())
	return cmd
}

func newConfigCheckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check FILE…",
		Short: "List all faults of configuration files",
		Long: `Lists all faults of configuration files, and exits with 1 if there are any. It checks only these files, and no METASRV_* variables.
It warns of likely mistakes, such as $HOME in a value or a size without a unit. Warnings leave the exit code at 0.
It doesn't look at the folders, certificates and addresses that a file names.`,
		Example: `  metasrv config check /etc/metasrv/metasrv.toml`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return &usageError{fmt.Errorf("%q needs the path of a configuration file", cmd.CommandPath())}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			var errs []error
			for _, path := range args {
				errs = append(errs, checkConfig(cmd.OutOrStdout(), path))
			}
			return errors.Join(errs...)
		},
	}
}

// perMemberSettings lists the settings that differ between members. A shared configuration file may
// omit them, because flags or environment variables can supply them.
var perMemberSettings = map[string]bool{"member-id": true, "data-dir": true, "advertise-grpc-addr": true, "advertise-raft-addr": true}

// checkConfig validates the configuration file at path, and prints its errors or warnings. It
// returns an error if the file is invalid.
func checkConfig(out io.Writer, path string) error {
	faults, warnings, err := inspectConfig(path)
	if err != nil {
		return err
	}
	for _, fault := range faults {
		_, _ = fmt.Fprintln(out, cli.Sanitize(fault.Error()))
	}
	switch len(faults) {
	case 0:
		for _, warning := range warnings {
			_, _ = fmt.Fprintf(out, "%s: warning: %s\n", path, cli.Sanitize(warning))
		}
		_, _ = fmt.Fprintf(out, "%s is valid\n", path)
		return nil
	case 1:
		return fmt.Errorf("%s has a fault", path)
	}
	return fmt.Errorf("%s has %d faults", path, len(faults))
}

// inspectConfig validates the configuration file at path, and returns its errors sorted by line.
// Warnings cover missing per-member settings, invalid bootstrap settings, and suspicious values.
// err is set only if the file can't be read.
func inspectConfig(path string) (faults []error, warnings []string, err error) {
	file, err := configfile.Read(path)
	if _, faulty := errors.AsType[*configfile.ParseError](err); err != nil && !faulty {
		return nil, nil, err
	}
	m, flags := newServerFlagSet()
	_, known := newServerFlagSet()
	from := &configSources{path: path, file: file}
	faults = splitErrors(errors.Join(err, file.Apply(flags, known)))
	cfg, err := m.config()
	for _, e := range splitErrors(errors.Join(err, cfg.ValidateSettings())) {
		wrong, _ := errors.AsType[*server.ConfigError](e)
		_, inFile := file.Get(wrong.Flag)
		switch {
		case inFile && !flags.Changed(wrong.Flag): // already reported as a parse error
		case !inFile && perMemberSettings[wrong.Flag]:
			warnings = append(warnings, fmt.Sprintf("there is no %s, so a flag or a variable must set it", wrong.Flag))
		default:
			faults = append(faults, from.addFilePositions(e))
		}
	}
	if len(warnings) == 0 {
		for _, e := range splitErrors(cfg.ValidateBootstrap()) {
			if wrong, ok := errors.AsType[*server.ConfigError](e); ok {
				warnings = append(warnings, fmt.Sprintf("a member without data would not start: %s %s", wrong.Flag, wrong.Message))
			}
		}
	}
	if why := loopbackAddrWarning(&cfg); why != "" {
		// A file that sets member-id is specific to one member, so a missing grpc-addr is an error.
		// A file shared by all members may leave the address to a flag, so only warn.
		isSet := func(flag string) bool { return flags.Changed(flag) || os.Getenv(server.EnvName(flag)) != "" }
		if flags.Changed("member-id") && !isSet("grpc-addr") && !isSet("advertise-grpc-addr") {
			faults = append(faults, &configfile.ParseError{Path: path, Message: "grpc-addr is missing: " + why})
		} else {
			warnings = append(warnings, why)
		}
	}
	warnings = append(warnings, suspiciousValueWarnings(file, flags)...)
	slices.SortStableFunc(faults, func(a, b error) int { return cmp.Compare(errorLine(a), errorLine(b)) })
	return faults, warnings, nil
}

// errorLine returns the line number of a configuration error. It returns math.MaxInt for errors
// without a line, so that they sort last.
func errorLine(err error) int {
	if fault, ok := errors.AsType[*configfile.ParseError](err); ok && fault.Line > 0 {
		return fault.Line
	}
	return math.MaxInt
}

func newConfigDefaultCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "default",
		Short:   "Print a configuration file with all settings and their defaults",
		Example: `  metasrv config default > metasrv.toml`,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := io.WriteString(cmd.OutOrStdout(), defaultConfigFile())
			return err
		},
	}
}

// defaultConfigFile returns a configuration file with all settings as comments.
func defaultConfigFile() string {
	_, flags := newServerFlagSet()
	return configfile.Template(`Settings of a metasrv member. Remove the "#" before a setting to change it. The values are the defaults, or examples in capitals.
Flags and METASRV_* variables have the same names, and win over this file.`, flags, func(flag string) string {
		switch {
		case !isReloadable(flag):
			return ""
		case strings.HasSuffix(flag, "-file"):
			return "SIGHUP changes it without a restart, unless it is the first certificate."
		}
		return "SIGHUP changes it without a restart."
	})
}
