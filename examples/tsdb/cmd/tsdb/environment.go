package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const envPrefix = "TSDB_"

// envName returns the name of the environment variable for a flag. For data-dir, it is
// TSDB_DATA_DIR.
func envName(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// setFlagsFromEnv sets flags from TSDB_* variables. Flags on the command line take precedence. It
// prints a warning for each variable that matches no flag of any command.
func setFlagsFromEnv(cmd *cobra.Command) error {
	for _, warning := range unknownEnvWarnings(cmd.Root(), os.Environ()) {
		_, _ = fmt.Fprintln(cmd.ErrOrStderr(), "tsdb: warning:", warning)
	}
	var failed error
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		value, set := os.LookupEnv(envName(f.Name))
		if f.Changed || !set || failed != nil || f.Name == "help" || f.Name == "version" {
			return
		}
		if err := cmd.Flags().Set(f.Name, value); err != nil {
			failed = &usageError{fmt.Errorf("%s=%q: %w", envName(f.Name), value, err)}
		}
	})
	return failed
}

// kubernetesServiceEnv matches the environment variables that Kubernetes injects for each Service.
// For a Service named tsdb they start with TSDB_, but must not cause a warning.
var kubernetesServiceEnv = regexp.MustCompile(
	`^\w+(_SERVICE_HOST|_SERVICE_PORT(_\w+)?|_PORT_\d+_(TCP|UDP|SCTP)_(PROTO|PORT|ADDR))=|^\w+_PORT(_\d+_(TCP|UDP|SCTP))?=\w+://`)

// unknownEnvWarnings returns a warning for each TSDB_* variable that matches no flag. It exempts
// TSDB_VERSION, which builds of container images use.
func unknownEnvWarnings(root *cobra.Command, environ []string) []string {
	known := []string{envName("version")}
	// Register each variable as a dummy command, to reuse Cobra's "did you mean" suggestions.
	variables := &cobra.Command{SuggestionsMinimumDistance: 2}
	for _, cmd := range root.Commands() {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			known = append(known, envName(f.Name))
			variables.AddCommand(&cobra.Command{Use: envName(f.Name), Run: func(*cobra.Command, []string) {}})
		})
	}
	var warnings []string
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, envPrefix) || value == "" || slices.Contains(known, name) || kubernetesServiceEnv.MatchString(variable) {
			continue
		}
		warning := name + " has no effect"
		if near := variables.SuggestionsFor(name); len(near) > 0 {
			warning += fmt.Sprintf("; did you mean %s?", near[0])
		}
		warnings = append(warnings, warning)
	}
	return warnings
}
