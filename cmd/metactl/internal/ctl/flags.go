package ctl

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.opentelemetry.io/otel"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
)

// AddFlags registers the global flags. getenv supplies their defaults.
func (e *Env) AddFlags(flags *pflag.FlagSet, getenv func(string) string) {
	e.getenv = getenv
	flags.StringSliceVar(&e.Endpoints, "endpoints", endpointsFromEnv(getenv),
		"`HOST:PORT,…` gRPC addresses of members (environment: METACTL_ENDPOINTS or METASRV_ENDPOINTS)")
	e.addTLSFlags(flags, getenv)
	e.credential.addFlags(flags)
	flags.StringVarP(&e.Format, "output", "o", output.FormatTable, "`FORMAT` output format: table for people, json for programs")
	flags.DurationVar(&e.Timeout, "timeout", e.Timeout, "`DURATION` longest wait for a response, such as 500ms or 1m; for a list, for each page")
	flags.BoolVar(&e.Stale, "stale", false, "let any member respond from its own state, however old")
}

// Init validates the global flags, loads the token and TLS files, and starts the span of cmd.
func (e *Env) Init(cmd *cobra.Command) error {
	if err := e.checkFlags(cmd); err != nil {
		return err
	}
	if err := e.credential.resolve(e.getenv); err != nil {
		return err
	}
	var ctx context.Context
	ctx, e.span = otel.Tracer("github.com/metasrv/metasrv/cmd/metactl").Start(cmd.Context(), cmd.CommandPath())
	cmd.SetContext(ctx)
	return e.loadCredentials()
}

// EndSpan ends the span that Init has started, if any.
func (e *Env) EndSpan() {
	if e.span != nil {
		e.span.End()
	}
}

// EndpointEnvVars are the environment variables that set the default --endpoints, in order of
// precedence.
var EndpointEnvVars = []string{"METACTL_ENDPOINTS", "METASRV_ENDPOINTS"}

func endpointsFromEnv(getenv func(string) string) []string {
	for _, name := range EndpointEnvVars {
		if v := getenv(name); v != "" {
			return strings.Split(v, ",")
		}
	}
	return []string{DefaultEndpoint}
}

// MetactlEnvVars are the environment variables that only metactl reads.
var MetactlEnvVars = []string{
	EndpointEnvVars[0], tokenEnvVar, TokenFileEnvVar, plaintextTokenEnvVar, caFileEnvVar, certFileEnvVar, keyFileEnvVar,
}

// warnUnknownEnvVars warns about environment variables that are probably misspelt. It skips
// misspelt endpoint variables if the endpoints are configured anyway.
func (e *Env) warnUnknownEnvVars() {
	isSet := !slices.Equal(e.Endpoints, []string{DefaultEndpoint})
	for _, v := range slices.Concat(
		cli.UnknownEnvVars(e.Environ, "METACTL_", MetactlEnvVars), cli.UnknownEnvVars(e.Environ, "METASRV_", EndpointEnvVars[1:]),
	) {
		if v.Suggestion != "" && (!isSet || !slices.Contains(EndpointEnvVars, v.Suggestion)) {
			e.Err.Printf("metactl: warning: %s\n", v)
		}
	}
}

func (e *Env) checkFlags(cmd *cobra.Command) error {
	e.warnUnknownEnvVars()
	switch known := slices.Contains([]string{output.FormatTable, output.FormatJSON}, e.Format); {
	case cmd.Name() == loadCommandName && !known && e.Format != output.FormatCSV:
		return usage.Errorf("--output is %q; it can be table, json or csv", e.Format)
	case cmd.Name() != loadCommandName && !known:
		return usage.Errorf("--output is %q; it can be table or json", e.Format)
	}
	if e.Timeout <= 0 {
		return usage.Errorf("--timeout is %v; it must be above zero", e.Timeout)
	}
	e.Endpoints = slices.DeleteFunc(slices.Clone(e.Endpoints), func(s string) bool { return strings.TrimSpace(s) == "" })
	if len(e.Endpoints) == 0 {
		return usage.Errorf("--endpoints names no address")
	}
	for i, endpoint := range e.Endpoints {
		addr, err := client.ParseEndpoint(endpoint)
		if err != nil {
			return usage.Errorf("endpoint %s", strings.TrimPrefix(err.Error(), "Endpoints: "))
		}
		e.Endpoints[i] = addr
	}
	return nil
}

// ConnectionVars returns the environment variables that give another invocation the same
// endpoints and credentials.
func (e *Env) ConnectionVars() map[string]string {
	return map[string]string{
		EndpointEnvVars[0]:   strings.Join(e.Endpoints, ","),
		caFileEnvVar:         e.tls.TrustedCA,
		certFileEnvVar:       e.tls.Cert,
		keyFileEnvVar:        e.tls.Key,
		tokenEnvVar:          e.credential.token,
		TokenFileEnvVar:      e.credential.file,
		plaintextTokenEnvVar: strconv.FormatBool(e.credential.allowPlaintext),
	}
}

// loadCommandName is the name of the "node load", "region load" and "table load" subcommands, the
// only commands with CSV output.
const loadCommandName = "load"

// RunWithID returns the RunE of a command whose only argument is an id. It calls run if parseID
// accepts the argument.
func RunWithID(parseID func(string) (uint64, error), run func(ctx context.Context, id uint64) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		id, err := parseID(args[0])
		if err != nil {
			return err
		}
		return run(cmd.Context(), id)
	}
}
