// Package benchcmd implements "metactl bench", which measures a cluster under load.
package benchcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/bench"
	"github.com/metasrv/metasrv/internal/loadgen"
)

const benchHelp = `

Each client sends its next request when it has the response to the last one. Requests are encoded in advance, and responses
are not decoded. So the load takes little processor time from servers on the same machine.

If the metasrv leader changes, the clients continue at the new one. Failed requests are counted by their reason, and not
repeated. If no request gets a response for --timeout, the command looks for the metasrv leader again.

A cluster with nodes, tables or keys is put under load only with --yes.`

// New returns the command "metactl bench".
func New(env *ctl.Env) *cobra.Command {
	cmd := usage.Group("bench", "Measure how fast a cluster is",
		benchPutCommand(env), benchTxnCommand(env), benchRangeCommand(env), benchWatchCommand(env),
		benchRouteCommand(env), benchTableCommand(env), benchHeartbeatCommand(env))
	cmd.Long = "Measures how fast a cluster is." + benchHelp
	cmd.Example = `  metactl bench put --clients 64 --duration 30s
  metactl bench range --read-level stale -o json`
	return cmd
}

// newBenchCommand returns the bench subcommand that runs m. The flags callback registers the flags
// specific to m.
func newBenchCommand(
	env *ctl.Env, use, short, long string, m bench.Measurement, flags func(*bench.Options, *pflag.FlagSet),
) *cobra.Command {
	o := &bench.Options{}
	cmd := &cobra.Command{
		Use: use, Args: usage.NoArgs(), Short: short, Long: long + benchHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			// With --count, disable the default duration and warm-up, unless they were set
			// explicitly.
			if o.Count > 0 && !cmd.Flags().Changed("duration") {
				o.Duration = 0
			}
			if o.Count > 0 && !cmd.Flags().Changed("warmup") {
				o.Warmup = 0
			}
			o.Timeout = env.Timeout
			return runBench(cmd.Context(), env, cmd.Name(), m, o)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.IntVar(&o.Clients, "clients", 64, "`N` requests at the same time")
	f.IntVar(&o.Conns, "conns", 0, "`N` connections to a member; 0: one for each 32 clients, at most 8")
	f.DurationVar(&o.Duration, "duration", 10*time.Second, "`TIME` measured time")
	f.Uint64Var(&o.Count, "count", 0, "`N` requests to send; without --duration and --warmup, there is no other limit and no warm-up")
	f.DurationVar(&o.Warmup, "warmup", time.Second, "`TIME` time of load before the measurement")
	f.Float64Var(&o.Rate, "rate", 0, "`N` requests a second, of all clients together; 0: as many as possible")
	f.BoolVarP(&o.Confirmed, "yes", "y", false, "allow load on a cluster with nodes, tables or keys, and overwrite existing keys")
	flags(o, f)
	return cmd
}

// runBench runs a measurement and prints the report.
func runBench(ctx context.Context, env *ctl.Env, name string, m bench.Measurement, o *bench.Options) error {
	planned, err := bench.NewRunner(name, m, *o)
	if err != nil {
		return benchError(err)
	}
	if err := env.CheckReachable(ctx); err != nil {
		return err
	}
	report, err := planned.Run(ctx, bench.Cluster{
		Client:   env.ClientConfig(),
		HTTPS:    env.HTTPSConfig,
		Members:  func(ctx context.Context) []bench.Member { return benchMembers(ctx, env) },
		Print:    func(line string) { env.Err.Printf("%s\n", line) },
		Progress: func(name string) func(loadgen.Progress) { return benchProgress(env, name) },
	})
	if report == nil {
		return benchError(err)
	}
	if err := printReport(env, report); err != nil {
		return err
	}
	return err // non-nil if the cleanup failed
}

func printReport(env *ctl.Env, report *loadgen.Report) error {
	if env.Format == output.FormatJSON {
		return report.WriteJSON(env.Out.Writer())
	}
	return env.Out.PrintBuffered(func(w *output.Printer) { w.Printf("%s", output.EscapeLines(report.Text())) })
}

// benchError converts a bench.OptionError to a usage.Error, and returns other errors unchanged.
func benchError(err error) error {
	if wrong, ok := errors.AsType[*bench.OptionError](err); ok {
		return usage.Errorf("%s", wrong.Error())
	}
	return err
}

// benchMembers probes the cluster, and returns the reachable members.
func benchMembers(ctx context.Context, env *ctl.Env) []bench.Member {
	results := env.Prober().Cluster(ctx).Results
	leader := probe.LeaderOf(results)
	var members []bench.Member
	for _, m := range results {
		if m.Err == nil {
			leads := leader != nil && m.ID == leader.ID
			members = append(members, bench.Member{
				ID: m.ID, Endpoint: m.Endpoint, Leader: leads, Ready: leads && leader.Status.GetLeaderReady(),
			})
		}
	}
	return members
}

// progressIntervalSeconds is the interval between progress lines when metactl is not run from a
// terminal.
const progressIntervalSeconds = 10

// benchProgress returns a function that shows the progress of a run. On a terminal it rewrites one
// line each second. Elsewhere it writes a line every progressIntervalSeconds seconds.
func benchProgress(env *ctl.Env, name string) func(loadgen.Progress) {
	n := 0
	return func(p loadgen.Progress) {
		n++
		if !env.Interactive && n%progressIntervalSeconds != 0 {
			return
		}
		line := fmt.Sprintf("%s %4.0fs  %8.0f/s  %d done", name, p.Elapsed.Seconds(), p.RecentPerSecond, p.Operations)
		if p.WarmingUp {
			line += ", warming up"
		}
		if p.Errors > 0 {
			line += fmt.Sprintf(", %d failed", p.Errors)
		}
		if p.SinceLastSuccess > time.Second {
			line += fmt.Sprintf(", none succeeded for %.0f s", p.SinceLastSuccess.Seconds())
		}
		if env.Interactive {
			env.Err.Printf("\r%-79s", line)
			return
		}
		env.Err.Printf("%s\n", line)
	}
}
