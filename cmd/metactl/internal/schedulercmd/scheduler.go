// Package schedulercmd implements "metactl scheduler", which shows and changes the policies, limits
// and rules of the scheduler.
package schedulercmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// PolicyDescriptions holds a one-line description of each scheduler policy.
var PolicyDescriptions = map[metasrvpb.SchedulerPolicy]string{
	metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE:  "use all datanodes evenly",
	metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF:   "relieve datanodes that are nearly fully used",
	metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES:    "follow the placement rules",
	metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT:    "split regions that are too busy or too large",
	metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY: "ask the platform for more, fewer or other datanodes",
}

// PolicyName returns the name of p in words.
func PolicyName(p metasrvpb.SchedulerPolicy) string { return output.EnumPhrase(p, "SCHEDULER_POLICY_") }

// Policies returns the names that ParsePolicy accepts.
func Policies() []string {
	return output.EnumNames(metasrvpb.SchedulerPolicy_name, "SCHEDULER_POLICY_")
}

// ParsePolicy parses the name of a policy.
func ParsePolicy(s string) (metasrvpb.SchedulerPolicy, error) {
	n, ok := metasrvpb.SchedulerPolicy_value["SCHEDULER_POLICY_"+strings.ToUpper(s)]
	if !ok || n == 0 {
		return 0, usage.Errorf("%q is not a policy; the policies are %s", s, strings.Join(Policies(), ", "))
	}
	return metasrvpb.SchedulerPolicy(n), nil
}

func modeName(m metasrvpb.PolicyMode) string { return output.EnumPhrase(m, "POLICY_MODE_") }

// New returns the command "metactl scheduler".
func New(env *ctl.Env) *cobra.Command {
	cmd := usage.Group("scheduler", "What metasrv may change because of load, and when",
		schedulerStatusCommand(env), schedulerSetCommand(env), schedulerLimitsCommand(env), schedulerWindowCommand(env), schedulerRuleCommand(env),
		schedulerPauseCommand(env), schedulerResumeCommand(env), schedulerExcludeCommand(env), schedulerIncludeCommand(env))
	cmd.Long = "metasrv moves replicas and region leaders by their load. These commands show and set what it may do.\n\n" +
		"What it has decided, and why: metactl decision list"
	return cmd
}

func schedulerStatusCommand(env *ctl.Env) *cobra.Command {
	return &cobra.Command{
		Use: "status", Args: usage.NoArgs(), Short: "Show the policies, what they do now, and the limits",
		Long: `Shows the policies, what they do now, and the limits.

PLANNED is when the policy has last looked for changes, and WANTED is how many it found. The other numbers are decisions:
PROPOSED ones wait for a review, and WAITING ones for the limits.`,
		Example: "  metactl scheduler status",
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &metasrvpb.GetSchedulerRequest{Header: env.ReadHeader()}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewSchedulerClient, metasrvpb.SchedulerClient.GetScheduler, req, printSchedulerStatus)
		},
	}
}

func printSchedulerStatus(w *output.Printer, resp *metasrvpb.GetSchedulerResponse) {
	if p := resp.Settings.GetPause(); p != nil {
		w.Printf("%s\nEnd the pause: metactl scheduler resume\n\n", pauseText(p))
	}
	g := output.NewGrid(w, "POLICY", "MODE", "PLANNED", "WANTED", "PROPOSED", "WAITING", "RUNNING", "DONE", "FAILED")
	for _, p := range resp.Policies {
		wanted := output.EmptyCell
		if p.PlannedAtMs != 0 {
			wanted = output.Number(p.Wanted)
		}
		g.Row(PolicyName(p.Policy), modeName(p.Mode), output.Date(p.PlannedAtMs), wanted,
			output.Number(p.Proposed), output.Number(p.Admitted), output.Number(p.Running), output.Number(p.Done), output.Number(p.Failed))
	}
	g.Flush()
	for _, p := range resp.Policies {
		if p.SetBack {
			w.Printf("\nmetasrv has set %s back to advise: %s\nLet it go on: metactl scheduler set %s auto\n", PolicyName(p.Policy), p.Reason,
				PolicyName(p.Policy))
			if p.RetryAtMs != 0 {
				w.Printf("It tries again by itself at %s.\n", output.Date(p.RetryAtMs))
			}
		} else if p.Reason != "" {
			w.Printf("\n%s is in mode %s: %s\n", PolicyName(p.Policy), modeName(p.Mode), p.Reason)
		}
		for _, why := range p.HeldBack {
			w.Printf("\n%s holds back: %s\n", PolicyName(p.Policy), why)
		}
	}
	if b := resp.Balance; b != nil {
		w.Printf("\nThe datanodes are used by %s on average. The spread is %.3f (0 is even).\n", output.Percent(b.MeanUtilisation), b.Spread)
	}
	w.Printf("\n")
	printSchedulerLimits(w, resp.Settings)
	if len(resp.Settings.GetRules()) > 0 {
		w.Printf("\n")
		printPlacementRules(w, resp.Settings)
	}
	if tables := resp.Settings.GetExcludedTables(); len(tables) > 0 {
		w.Printf("\n")
		g := output.NewGrid(w, "EXCLUDED FROM MOVES")
		for _, name := range tables {
			g.Row(describe.TableName(name))
		}
		g.Flush()
	}
}

func printSchedulerLimits(w *output.Printer, s *metasrvpb.SchedulerSettings) {
	copies, speed := "no limit", "no limit"
	if s.GetCopies() > 0 {
		copies = output.Number(s.GetCopies())
	}
	if s.GetCopyBytesPerSecond() > 0 {
		speed = fmt.Sprintf("%g MB/s", float64(s.GetCopyBytesPerSecond())/megabyte)
	}
	fewest, most := "3, but none is added for that", "twice as many as a day before"
	if s.GetMinDatanodes() > 0 {
		fewest = output.Number(s.GetMinDatanodes())
	}
	if s.GetMaxDatanodes() > 0 {
		most = output.Number(s.GetMaxDatanodes())
	}
	g := output.NewGrid(w)
	g.Row("Copies from and to a datanode at once", output.Number(s.GetCopiesPerNode()))
	g.Row("Copies in the cluster at once", copies)
	g.Row("Copied data", speed)
	g.Row("Rest of a region after a move", output.Duration(output.Millis(s.GetMoveRestMs())))
	g.Row("Rest after a change of its leader", output.Duration(output.Millis(s.GetLeaderRestMs())))
	if s.GetSplitBytes() > 0 { // earlier releases have no limit
		g.Row("Regions are split above", fmt.Sprintf("%.0f MB", float64(s.GetSplitBytes())/megabyte))
	}
	g.Row("Minimum of datanodes", fewest)
	g.Row("Maximum of datanodes", most)
	g.Row("Datanodes are added for the next", output.Duration(output.Millis(s.GetAddNodeAheadMs())))
	g.Row("Datanodes are removed by the last", output.Duration(output.Millis(s.GetRemoveNodePastMs())))
	g.Row("Rest until another datanode is added", output.Duration(output.Millis(s.GetAddNodeRestMs())))
	g.Row("Rest until another one is removed", output.Duration(output.Millis(s.GetRemoveNodeRestMs())))
	times := "at any time"
	for i, window := range s.GetWindows() {
		if i == 0 {
			times = windowText(window)
			continue
		}
		times += ", " + windowText(window)
	}
	g.Row("Changes begin", times)
	g.Flush()
}

func schedulerSetCommand(env *ctl.Env) *cobra.Command {
	reason := ""
	cmd := &cobra.Command{
		Use: "set POLICY MODE", Args: usage.Args(cobra.ExactArgs(2), "a policy and a mode"),
		Short: "Choose whether a policy is off, advises, or acts",
		Example: `  metactl scheduler set balance advise
  metactl scheduler set relief off --reason 'load test until Friday'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			policy, err := ParsePolicy(args[0])
			if err != nil {
				return err
			}
			n, ok := metasrvpb.PolicyMode_value["POLICY_MODE_"+strings.ToUpper(args[1])]
			if args[1] != "default" && (!ok || n == 0) {
				return usage.Errorf("%q is not a mode; it can be off, advise, auto or default", args[1])
			}
			return configureScheduler(cmd.Context(), env, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{
				Policy: &metasrvpb.PolicySetting{Policy: policy, Mode: metasrvpb.PolicyMode(n), Reason: reason},
			}}, func(w *output.Printer, s *metasrvpb.SchedulerSettings) {
				for _, p := range s.Policies {
					if p.Policy == policy {
						w.Printf("%s is in mode %s\n", PolicyName(policy), modeName(p.Mode))
					}
				}
			})
		},
	}
	var b strings.Builder
	b.WriteString("Chooses what a policy may do. Running changes go on.\n\n")
	for n, name := range Policies() {
		b.WriteString(string(output.Textf("%-9s %s\n", name+":", PolicyDescriptions[metasrvpb.SchedulerPolicy(n+1)])))
	}
	b.WriteString("\noff:     it decides nothing\nadvise:  its decisions wait for a person: metactl decision approve ID\n" +
		"auto:    its decisions are executed at once\ndefault: auto for balance, relief and rules, advise for split and capacity")
	cmd.Long = b.String()
	cmd.Flags().StringVar(&reason, "reason", "", "`TEXT` reason, which is shown with the policy")
	return cmd
}

// megabyte is the unit of --copy-mbps, in bytes.
const megabyte = 1_000_000

func schedulerLimitsCommand(env *ctl.Env) *cobra.Command {
	var perNode, copies, minNodes, maxNodes, splitMB uint32
	var speed float64
	var moveRest, leaderRest, addAhead, removePast, addRest, removeRest time.Duration
	cmd := &cobra.Command{
		Use: "limits", Args: usage.NoArgs(), Short: "Limit copies, moves and the number of datanodes",
		Long: `Changes the limits that are named, and leaves the others. 0 restores the default of a limit.

Drains, repairs and balancing share one budget of copies and bandwidth. The datanodes get the limit of bandwidth with their heartbeats.`,
		Example: "  metactl scheduler limits --copies 4 --copy-mbps 200\n  metactl scheduler limits --move-rest 12h\n" +
			"  metactl scheduler limits --min-datanodes 5 --max-datanodes 20",
		RunE: func(cmd *cobra.Command, _ []string) error {
			l := &metasrvpb.SchedulerLimits{}
			given := cmd.Flags().Changed
			if given("copies-per-node") {
				l.CopiesPerNode = &perNode
			}
			if given("copies") {
				l.Copies = &copies
			}
			if given("min-datanodes") {
				l.MinDatanodes = &minNodes
			}
			if given("max-datanodes") {
				l.MaxDatanodes = &maxNodes
			}
			if given("copy-mbps") {
				if speed < 0 || speed > 1e9 {
					return usage.Errorf("--copy-mbps is %g; it can be 0 to 1e9", speed)
				}
				l.CopyBytesPerSecond = new(uint64(speed * megabyte))
			}
			if given("split-mb") {
				l.SplitBytes = new(uint64(splitMB) * megabyte)
			}
			for _, limit := range []struct {
				flag  string
				value time.Duration
				to    **uint64
			}{
				{"move-rest", moveRest, &l.MoveRestMs}, {"leader-rest", leaderRest, &l.LeaderRestMs},
				{"add-node-ahead", addAhead, &l.AddNodeAheadMs}, {"remove-node-past", removePast, &l.RemoveNodePastMs},
				{"add-node-rest", addRest, &l.AddNodeRestMs}, {"remove-node-rest", removeRest, &l.RemoveNodeRestMs},
			} {
				if limit.value < 0 || limit.value != limit.value.Truncate(time.Millisecond) {
					return usage.Errorf("--%s is %s; it must be a duration in whole milliseconds, such as 4h", limit.flag, limit.value)
				}
				if given(limit.flag) {
					*limit.to = new(parse.InMilliseconds(limit.value))
				}
			}
			if proto.Size(l) == 0 {
				return usage.Errorf("name at least one limit, such as --copies 4")
			}
			return configureScheduler(cmd.Context(), env, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: l}},
				printSchedulerLimits)
		},
	}
	cmd.Flags().Uint32Var(&perNode, "copies-per-node", 0, "`N` copies from and to a datanode at once (default 2, or 32 of up to 4 MiB)")
	cmd.Flags().Uint32Var(&copies, "copies", 0, "`N` copies in the whole cluster at once (default no limit)")
	cmd.Flags().Float64Var(&speed, "copy-mbps", 0, "`MB/S` data that all copies together transfer, in MB per second (default no limit)")
	cmd.Flags().DurationVar(&moveRest, "move-rest", 0, "`DURATION` rest of a region after one of its replicas has moved (default 4h)")
	cmd.Flags().DurationVar(&leaderRest, "leader-rest", 0, "`DURATION` rest of a region leader after it has changed (default 1h)")
	cmd.Flags().Uint32Var(&splitMB, "split-mb", 0, "`MB` size above which the policy split divides a region (default 10000)")
	cmd.Flags().Uint32Var(&minNodes, "min-datanodes", 0, "`N` minimum number of datanodes that the policy capacity asks for (default: it leaves 3)")
	cmd.Flags().Uint32Var(&maxNodes, "max-datanodes", 0,
		"`N` maximum number of datanodes that the policy capacity asks for (default: twice as many as a day before)")
	cmd.Flags().DurationVar(&addAhead, "add-node-ahead", 0, "`DURATION` a datanode is added for the load that is expected in this time (default 6h)")
	cmd.Flags().DurationVar(&removePast, "remove-node-past", 0,
		"`DURATION` a datanode is removed if the others could have served the load of this time (default 7d)")
	cmd.Flags().DurationVar(&addRest, "add-node-rest", 0, "`DURATION` time after a change of the datanodes until another one is added (default 30m)")
	cmd.Flags().DurationVar(&removeRest, "remove-node-rest", 0,
		"`DURATION` time after a change of the datanodes until another one is removed or replaced (default 24h)")
	cli.AcceptReadableDurations(cmd.Flags())
	return cmd
}

// configureScheduler changes a setting of the scheduler, and shows the settings afterwards.
func configureScheduler(
	ctx context.Context, env *ctl.Env, req *metasrvpb.ConfigureSchedulerRequest, show func(*output.Printer, *metasrvpb.SchedulerSettings),
) error {
	return ctl.PrintRPC(ctx, env, metasrvpb.NewSchedulerClient, metasrvpb.SchedulerClient.ConfigureScheduler, req,
		func(w *output.Printer, resp *metasrvpb.ConfigureSchedulerResponse) { show(w, resp.GetSettings()) })
}
