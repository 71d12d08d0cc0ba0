package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	exitFailed = 1
	exitUsage  = 2
	// exitDegraded and exitUnavailable are the exit codes of metactl status for an unhealthy
	// cluster.
	exitDegraded    = 3
	exitUnavailable = 4
	// exitInterrupted is the conventional shell exit code after Ctrl-C (128 + SIGINT).
	exitInterrupted = 130

	defaultEndpoint = "127.0.0.1:3002"
	defaultTimeout  = 5 * time.Second

	// defaultProbeTimeout limits the endpoint probes that diagnose a failed command. It is short,
	// because the user has already waited for the command.
	defaultProbeTimeout = time.Second
)

// stdStreams holds the standard input, output and error of metactl.
type stdStreams struct {
	in       io.Reader
	out, err io.Writer
	// interactive is true if standard input is a terminal.
	interactive bool
	// errRedirected is true if standard error is not a terminal.
	errRedirected bool
	// terminalSize returns the terminal size, or false if standard output is not a terminal. A nil
	// function also means no terminal.
	terminalSize func() (width, height int, terminal bool)
}

// usageError means that metactl does not understand the command line.
type usageError struct{ msg string }

func (e *usageError) Error() string { return e.msg }

func usagef(format string, args ...any) error { return &usageError{fmt.Sprintf(format, args...)} }

// app holds the streams, global flags and credentials of one metactl invocation.
type app struct {
	in io.Reader
	// confirmedTable is true once a question has shown a table, so its name was typed correctly.
	confirmedTable bool
	// interactive and terminalSize are copied from streams.
	interactive  bool
	terminalSize func() (width, height int, terminal bool)
	out, err     *output.Printer
	// probeTimeout limits the endpoint probes that diagnose a failed command.
	probeTimeout time.Duration
	// completionTimeout limits the cluster lookups for shell completion.
	completionTimeout time.Duration
	// environ is the environment, a list of NAME=value.
	environ []string
	// color is true if a terminal may get colors.
	color bool

	endpoints []string
	// tls and credential hold the TLS files and the auth token. dialOptions and httpsConfig are
	// derived from them. httpsConfig is nil without TLS.
	tls         client.TLSFiles
	credential  credential
	dialOptions []grpc.DialOption
	httpsConfig *tls.Config
	timeout     time.Duration
	format      string
	stale       bool
	// initGlobals validates the global flags, and loads the token and TLS files.
	initGlobals func(cmd *cobra.Command) error
	// table is the table named on the command line, if any. It is used to suggest similar names.
	table metasrv.TableName
	// wait is the value of --wait. completion tells when the change of the command is complete.
	wait       await.Flag
	completion await.Condition
	// span traces the whole command. It is nil until the command line is parsed.
	span trace.Span
}

func newApp(s stdStreams) *app {
	a := &app{
		in: s.in, interactive: s.interactive, terminalSize: s.terminalSize, out: output.NewPrinter(s.out), err: output.NewPrinter(s.err), probeTimeout: defaultProbeTimeout,
		completionTimeout: completionTimeout, timeout: defaultTimeout,
	}
	if s.terminalSize != nil {
		_, _, a.out.Terminal = s.terminalSize()
		a.err.Terminal = a.out.Terminal && !s.errRedirected
	}
	return a
}

// run executes one command line and returns the exit code.
func (a *app) run(ctx context.Context, args []string, getenv func(string) string) int {
	root := a.rootCommand(getenv)
	root.SetArgs(await.FillDuration(root, args))
	cmd, err := root.ExecuteContextC(ctx)
	if a.span != nil {
		a.span.End()
	}
	if errors.Is(a.out.Err(), syscall.EPIPE) {
		return 0 // the pipe was closed, as by "| head"
	}
	if err = cmp.Or(err, a.out.Err()); err == nil {
		return 0
	}
	if usage, ok := errors.AsType[*usageError](err); ok {
		if cmd.Hidden {
			cmd = root
		}
		a.err.Printf("metactl: %s\nSee: %s --help\n", usage.msg, cmd.CommandPath())
		return exitUsage
	}
	if unhealthy, ok := errors.AsType[*unhealthyError](err); ok && unhealthy.shown {
		return unhealthy.code
	}
	a.err.Printf("metactl: %s\n", output.SafeText(stripGRPCBoilerplate(string(a.explainError(ctx, err)))))
	if unhealthy, ok := errors.AsType[*unhealthyError](err); ok {
		return cmp.Or(unhealthy.code, exitFailed)
	}
	if isInterrupted(ctx, err) {
		return exitInterrupted
	}
	return exitFailed
}

func (a *app) rootCommand(getenv func(string) string) *cobra.Command {
	root := commandGroup("metactl", "Look at a metasrv cluster, and change it")
	cli.AddHelpGroup(root, "Health and Diagnosis", a.statusCommand(), a.eventsCommand(), a.topCommand(), a.hashCommand(), a.debugCommand())
	cli.AddHelpGroup(root, "Cluster", a.memberCommand(), a.nodeCommand(), a.groupCommand(), a.configCommand(), a.maintenanceCommand())
	cli.AddHelpGroup(root, "Tables and Regions", a.catalogCommand(), a.schemaCommand(), a.tableCommand(), a.regionCommand())
	cli.AddHelpGroup(root, "Scheduling", a.schedulerCommand(), a.decisionCommand(getenv), a.procedureCommand())
	cli.AddHelpGroup(root, "Backup and Restore", a.backupCommand(), a.snapshotCommand(), a.quarantineCommand())
	cli.AddHelpGroup(root, "Security", a.authCommand(), a.tokenCommand(), a.certCommand(), a.auditCommand())
	cli.AddHelpGroup(root, "Keys and Locks", a.kvCommand(), a.lockCommand(), a.electionCommand(), a.sessionCommand())
	cli.AddHelpGroup(root, "Tests and Simulation", a.benchCommand(), a.checkCommand(), a.simulateCommand(), a.scenarioCommand())
	a.addCommonFlags(root)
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
	root.SetIn(a.in)
	root.SetOut(a.out.Writer())
	root.SetErr(a.err.Writer())
	cli.SetupRootCommand(root, noArgs())
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return usagef("%v", cli.AddFlagHint(cmd, err)) })
	a.initGlobals = func(cmd *cobra.Command) error {
		if err := a.checkFlags(cmd); err != nil {
			return err
		}
		if err := a.credential.resolve(getenv); err != nil {
			return err
		}
		var ctx context.Context
		ctx, a.span = otel.Tracer("github.com/metasrv/metasrv/cmd/metactl").Start(cmd.Context(), cmd.CommandPath())
		cmd.SetContext(ctx)
		return a.loadCredentials()
	}
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return a.initGlobals(cmd) }

	flags := root.PersistentFlags()
	flags.StringSliceVar(&a.endpoints, "endpoints", endpointsFromEnv(getenv),
		"`HOST:PORT,…` gRPC addresses of members (environment: METACTL_ENDPOINTS or METASRV_ENDPOINTS)")
	a.addTLSFlags(flags, getenv)
	a.credential.addFlags(flags)
	flags.StringVarP(&a.format, "output", "o", output.FormatTable, "`FORMAT` output format: table for people, json for programs")
	flags.DurationVar(&a.timeout, "timeout", a.timeout, "`DURATION` longest wait for a response, such as 500ms or 1m; for a list, for each page")
	flags.BoolVar(&a.stale, "stale", false, "let any member respond from its own state, however old")
	complete := func(names ...string) cobra.CompletionFunc {
		return cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp)
	}
	// Ignore the error, which only occurs for an undefined flag.
	_ = root.RegisterFlagCompletionFunc("output", complete(output.FormatTable, output.FormatJSON))
	return root
}

// endpointEnvVars are the environment variables that set the default --endpoints, in order of
// precedence.
var endpointEnvVars = []string{"METACTL_ENDPOINTS", "METASRV_ENDPOINTS"}

func endpointsFromEnv(getenv func(string) string) []string {
	for _, name := range endpointEnvVars {
		if v := getenv(name); v != "" {
			return strings.Split(v, ",")
		}
	}
	return []string{defaultEndpoint}
}

// metactlEnvVars are the environment variables that only metactl reads.
var metactlEnvVars = []string{
	endpointEnvVars[0], tokenEnvVar, tokenFileEnvVar, plaintextTokenEnvVar, caFileEnvVar, certFileEnvVar, keyFileEnvVar,
}

// warnUnknownEnvVars warns about environment variables that are probably misspelt. It skips
// misspelt endpoint variables if the endpoints are configured anyway.
func (a *app) warnUnknownEnvVars() {
	isSet := !slices.Equal(a.endpoints, []string{defaultEndpoint})
	for _, v := range slices.Concat(
		cli.UnknownEnvVars(a.environ, "METACTL_", metactlEnvVars), cli.UnknownEnvVars(a.environ, "METASRV_", endpointEnvVars[1:]),
	) {
		if v.Suggestion != "" && (!isSet || !slices.Contains(endpointEnvVars, v.Suggestion)) {
			a.err.Printf("metactl: warning: %s\n", v)
		}
	}
}

func (a *app) checkFlags(cmd *cobra.Command) error {
	a.warnUnknownEnvVars()
	switch known := slices.Contains([]string{output.FormatTable, output.FormatJSON}, a.format); {
	case cmd.Name() == loadCommandName && !known && a.format != output.FormatCSV:
		return usagef("--output is %q; it can be table, json or csv", a.format)
	case cmd.Name() != loadCommandName && !known:
		return usagef("--output is %q; it can be table or json", a.format)
	}
	if a.timeout <= 0 {
		return usagef("--timeout is %v; it must be above zero", a.timeout)
	}
	a.endpoints = slices.DeleteFunc(slices.Clone(a.endpoints), func(e string) bool { return strings.TrimSpace(e) == "" })
	if len(a.endpoints) == 0 {
		return usagef("--endpoints names no address")
	}
	for i, e := range a.endpoints {
		addr, err := client.ParseEndpoint(e)
		if err != nil {
			return usagef("endpoint %s", strings.TrimPrefix(err.Error(), "Endpoints: "))
		}
		a.endpoints[i] = addr
	}
	return nil
}

// withClientTimeout calls f with a client of the cluster. The whole call is limited by a.timeout.
func (a *app) withClientTimeout(ctx context.Context, f func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	return a.withClient(ctx, f)
}

// checkReachable returns an error if no endpoint accepts a connection in time.
func (a *app) checkReachable(ctx context.Context) error {
	_, err := withTimeout(ctx, a.timeout, func(ctx context.Context) (any, error) { return nil, dialAny(ctx, a.endpoints) })
	return err
}

// withClient calls f with a cluster client. a.timeout applies only to connecting, not to f.
func (a *app) withClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	if err := a.checkReachable(ctx); err != nil {
		return err
	}
	c, err := a.newClient()
	if err != nil {
		return err
	}
	defer c.Close()
	return f(ctx, c)
}

// readHeader returns the request header for reads, with the read level that --stale selects.
func (a *app) readHeader() *metasrvpb.RequestHeader {
	h := &metasrvpb.RequestHeader{}
	if a.stale {
		h.ReadLevel = metasrvpb.ReadLevel_READ_LEVEL_STALE
	}
	return h
}

// commandGroup returns a parent command for children. An unknown subcommand fails with a
// suggestion, whereas cobra's default would print the help and exit with 0.
func commandGroup(use, short string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			return unknownCommand(cmd, args[0])
		},
	}
	for _, child := range children {
		child.SuggestFor = append(child.SuggestFor, verbSynonyms[child.Name()]...)
	}
	cmd.AddCommand(children...)
	return cmd
}

func unknownCommand(cmd *cobra.Command, name string) error {
	msg := fmt.Sprintf("there is no command %q", cmd.CommandPath()+" "+name)
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(name); len(near) > 0 {
		msg += fmt.Sprintf("; did you mean %q?", cmd.CommandPath()+" "+cmp.Or(cli.ClosestMatch(name, near), near[0]))
	}
	return usagef("%s", msg)
}

// expectArgs returns an argument validator that runs check, and reports a failure as a usageError.
// want describes the expected arguments.
func expectArgs(check cobra.PositionalArgs, want string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if err := check(cmd, args); err != nil {
			return usagef("%q takes %s, not %s", cmd.CommandPath(), want, output.Plural(uint64(len(args)), "argument"))
		}
		return nil
	}
}

func noArgs() cobra.PositionalArgs { return expectArgs(cobra.NoArgs, "no argument") }
