package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/internal/configfile"
	"github.com/metasrv/metasrv/server"
)

const configFlag = "config"

// configSources tracks where each setting comes from. The order of precedence is command line,
// environment, configuration file.
type configSources struct {
	// commandLine lists the flags that were set on the command line.
	commandLine []commandLineFlag
	// path is the configuration file, or "" if there is none.
	path string
	file *configfile.File
	// overridden marks the flags set by the command line or the environment, which override the
	// file.
	overridden map[string]bool
}

// commandLineFlag is a flag of the command line with its values.
type commandLineFlag struct {
	name   string
	values []string
	isList bool
}

// setRunWithConfig adds --config to cmd, and installs run as its action. Before run is called,
// unset flags are filled from METASRV_* variables and the configuration file.
func setRunWithConfig(cmd *cobra.Command, run func(cmd *cobra.Command, args []string, from *configSources) error) {
	cmd.Flags().String(configFlag, "", "`FILE` configuration file. It can have all flags of \"metasrv server\": see \"metasrv config --help\"")
	cli.AcceptReadableDurations(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		warnUnknownEnvVars(cmd)
		s := &configSources{commandLine: commandLineFlags(cmd.Flags())}
		if err := s.fillUnsetFlags(cmd.Flags()); err != nil {
			return err
		}
		return s.addFilePositions(run(cmd, args, s))
	}
}

func commandLineFlags(flags *pflag.FlagSet) (typed []commandLineFlag) {
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Changed {
			return
		}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			typed = append(typed, commandLineFlag{f.Name, list.GetSlice(), true})
			return
		}
		typed = append(typed, commandLineFlag{f.Name, []string{f.Value.String()}, false})
	})
	return typed
}

// reload fills a fresh flag set from the saved command line, the environment and the re-read file.
// It returns the updated sources.
func (s *configSources) reload(flags *pflag.FlagSet) (*configSources, error) {
	for _, t := range s.commandLine {
		if f := flags.Lookup(t.name); f != nil {
			if err := configfile.SetValues(f, t.values, t.isList); err != nil {
				return nil, err
			}
		}
	}
	next := &configSources{commandLine: s.commandLine, path: s.path}
	return next, next.fillUnsetFlags(flags)
}

// fillUnsetFlags fills the unset flags from the environment, and then from the configuration file.
// It joins the errors of all invalid settings.
func (s *configSources) fillUnsetFlags(flags *pflag.FlagSet) error {
	errs := []error{applyEnvironment(flags)}
	if f := flags.Lookup(configFlag); f != nil {
		s.path = f.Value.String()
	}
	if s.path == "" {
		return errors.Join(errs...)
	}
	var err error
	if s.file, err = configfile.Read(s.path); err != nil {
		if _, faulty := errors.AsType[*configfile.ParseError](err); !faulty {
			err = &server.ConfigError{Flag: configFlag, Message: err.Error()}
		}
		errs = append(errs, err)
	}
	s.overridden = map[string]bool{}
	flags.VisitAll(func(f *pflag.Flag) { s.overridden[f.Name] = f.Changed })
	_, known := newServerFlagSet()
	return errors.Join(append(errs, s.file.Apply(flags, known))...)
}

// isFromFile reports whether a setting has its value from the configuration file.
func (s *configSources) isFromFile(flag string) bool {
	_, found := s.file.Get(flag)
	return found && !s.overridden[flag]
}

// addFilePositions annotates each ConfigError in err with the configuration file and line, unless a
// flag or variable set the value.
func (s *configSources) addFilePositions(err error) error {
	if s.file == nil {
		return err
	}
	var errs []error
	for _, e := range splitErrors(err) {
		if wrong, ok := errors.AsType[*server.ConfigError](e); ok && !s.overridden[wrong.Flag] {
			setting, _ := s.file.Get(wrong.Flag)
			e = &configfile.ParseError{Path: s.path, Line: setting.Line, Message: wrong.Flag + ": " + wrong.Message, Err: wrong}
		}
		errs = append(errs, e)
	}
	return errors.Join(errs...)
}

// splitErrors flattens an error built by errors.Join into its parts.
func splitErrors(err error) []error {
	joined, ok := err.(interface{ Unwrap() []error }) // don't look inside wrapped errors
	if !ok {
		if err == nil {
			return nil
		}
		return []error{err}
	}
	var all []error
	var text []string
	for _, e := range joined.Unwrap() {
		all = append(all, splitErrors(e)...)
		text = append(text, e.Error())
	}
	if strings.Join(text, "\n") != err.Error() {
		return []error{err}
	}
	return all
}

// applyEnvironment fills the unset flags from METASRV_* environment variables, ignoring empty
// variables.
func applyEnvironment(flags *pflag.FlagSet) error {
	errs := []error{resolveMemberID(flags)}
	flags.VisitAll(func(f *pflag.Flag) {
		value := os.Getenv(server.EnvName(f.Name))
		if f.Changed || value == "" || f.Name == legacyMemberIDFlag {
			return
		}
		if err := flags.Set(f.Name, value); err != nil {
			if cause := errors.Unwrap(err); cause != nil {
				err = cause
			}
			errs = append(errs, &usageError{fmt.Errorf("%s=%q: %w", server.EnvName(f.Name), value, err)})
		}
	})
	return errors.Join(errs...)
}

// warnUnknownEnvVars warns about METASRV_* variables that no command reads. Its suggestions are
// limited to the variables of cmd.
func warnUnknownEnvVars(cmd *cobra.Command) {
	known := knownEnvVars(cmd.Root().Commands()...)
	unknown := slices.DeleteFunc(os.Environ(), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return slices.Contains(known, name)
	})
	for _, warning := range cli.UnknownEnvVars(unknown, server.EnvName(""), knownEnvVars(cmd)) {
		_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "metasrv: warning: %s\n", warning)
	}
}

// knownEnvVars returns the environment variable of each flag of commands. It adds
// METASRV_ENDPOINTS, which metactl reads, and METASRV_VERSION, which container images set.
func knownEnvVars(commands ...*cobra.Command) []string {
	names := []string{server.EnvName("endpoints"), server.EnvName("version")}
	for _, cmd := range commands {
		cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, server.EnvName(f.Name)) })
	}
	return names
}
