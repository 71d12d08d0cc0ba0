package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/bench"
	"github.com/metasrv/metasrv/internal/loadgen"
)

const benchHelp = `

Each client sends its next request when it has the response to the last one. Requests are encoded in advance, and responses
are not decoded. So the load takes little processor time from servers on the same machine.

If the metasrv leader changes, the clients continue at the new one. Failed requests are counted by their reason, and not
repeated. If no request gets a response for --timeout, the command looks for the metasrv leader again.

A cluster with nodes, tables or keys is put under load only with --yes.`

func (a *app) benchCommand() *cobra.Command {
	cmd := commandGroup("bench", "Measure how fast a cluster is",
		a.benchPutCommand(), a.benchTxnCommand(), a.benchRangeCommand(), a.benchWatchCommand(),
		a.benchRouteCommand(), a.benchTableCommand(), a.benchHeartbeatCommand())
	cmd.Long = "Measures how fast a cluster is." + benchHelp
	cmd.Example = `  metactl bench put --clients 64 --duration 30s
  metactl bench range --read-level stale -o json`
	return cmd
}

// newBenchCommand returns the bench subcommand that runs m. The flags callback registers the flags
// specific to m.
func (a *app) newBenchCommand(
	use, short, long string, m bench.Measurement, flags func(*bench.Options, *pflag.FlagSet),
) *cobra.Command {
	o := &bench.Options{}
	cmd := &cobra.Command{
		Use: use, Args: noArgs(), Short: short, Long: long + benchHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			// With --count, disable the default duration and warm-up, unless they were set
			// explicitly.
			if o.Count > 0 && !cmd.Flags().Changed("duration") {
				o.Duration = 0
			}
			if o.Count > 0 && !cmd.Flags().Changed("warmup") {
				o.Warmup = 0
			}
			o.Timeout = a.timeout
			return a.runBench(cmd.Context(), cmd.Name(), m, o)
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
func (a *app) runBench(ctx context.Context, name string, m bench.Measurement, o *bench.Options) error {
	planned, err := bench.NewRunner(name, m, *o)
	if err != nil {
		return benchError(err)
	}
	if err := a.checkReachable(ctx); err != nil {
		return err
	}
	report, err := planned.Run(ctx, bench.Cluster{
		Client:   a.clientConfig(),
		HTTPS:    a.httpsConfig,
		Members:  a.benchMembers,
		Print:    func(line string) { a.err.Printf("%s\n", line) },
		Progress: a.benchProgress,
	})
	if report == nil {
		return benchError(err)
	}
	if err := a.printReport(report); err != nil {
		return err
	}
	return err // non-nil if the cleanup failed
}

func (a *app) printReport(report *loadgen.Report) error {
	if a.format == output.FormatJSON {
		return report.WriteJSON(a.out.Writer())
	}
	return a.out.PrintBuffered(func(w *output.Printer) { w.Printf("%s", output.EscapeLines(report.Text())) })
}

// benchError converts a bench.OptionError to a usageError, and returns other errors unchanged.
func benchError(err error) error {
	if wrong, ok := errors.AsType[*bench.OptionError](err); ok {
		return usagef("%s", wrong.Error())
	}
	return err
}

// benchMembers probes the cluster, and returns the reachable members.
func (a *app) benchMembers(ctx context.Context) []bench.Member {
	results := a.probeCluster(ctx).results
	leader := leaderOf(results)
	var members []bench.Member
	for _, m := range results {
		if m.err == nil {
			leads := leader != nil && m.id == leader.id
			members = append(members, bench.Member{
				ID: m.id, Endpoint: m.endpoint, Leader: leads, Ready: leads && leader.status.GetLeaderReady(),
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
func (a *app) benchProgress(name string) func(loadgen.Progress) {
	n := 0
	return func(p loadgen.Progress) {
		n++
		if !a.interactive && n%progressIntervalSeconds != 0 {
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
		if a.interactive {
			a.err.Printf("\r%-79s", line)
			return
		}
		a.err.Printf("%s\n", line)
	}
}
