package schedulercmd

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func schedulerPauseCommand(env *ctl.Env) *cobra.Command {
	var length time.Duration
	reason := ""
	cmd := &cobra.Command{
		Use: "pause", Args: usage.NoArgs(), Short: "Stop all policies for a while",
		Long: `Stops all policies, and leaves their modes as they are. Failover, repairs, drains and running moves go on.

Advice that the platform has got, but has not accepted yet, is withdrawn. Another pause replaces the current one.`,
		Example: "  metactl scheduler pause --for 2h --reason 'load test'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("for") && (length < time.Second || length > maxSchedulerPause) {
				return usage.Errorf("--for is %s; it can be 1s to 30d. Without it, the pause lasts until: metactl scheduler resume", length)
			}
			return configureScheduler(cmd.Context(), env, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Pause{
				Pause: &metasrvpb.SchedulerPause{DurationMs: parse.InMilliseconds(length), Reason: reason},
			}}, func(w *output.Printer, s *metasrvpb.SchedulerSettings) { w.Printf("%s\n", pauseText(s.GetPause())) })
		},
	}
	cmd.Flags().DurationVar(&length, "for", 0, "`DURATION` length of the pause (default until it is ended)")
	cmd.Flags().StringVar(&reason, "reason", "", "`TEXT` reason, which is shown with the pause")
	cli.AcceptReadableDurations(cmd.Flags())
	return cmd
}

// maxSchedulerPause is the longest timed pause that metasrv accepts.
const maxSchedulerPause = 30 * 24 * time.Hour

func pauseText(p *metasrvpb.SchedulerPause) string {
	text := "the scheduler is paused since " + output.Date(p.GetSinceMs())
	if p.GetDurationMs() != 0 {
		text += ", until " + output.Date(p.GetSinceMs()+output.Millis(p.GetDurationMs()).Milliseconds())
	}
	if p.GetReason() != "" {
		text += ": " + p.GetReason()
	}
	return text
}

func schedulerResumeCommand(env *ctl.Env) *cobra.Command {
	return &cobra.Command{
		Use: "resume", Args: usage.NoArgs(), Short: "End a pause of the policies", Example: "  metactl scheduler resume",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return configureScheduler(cmd.Context(), env,
				&metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Resume{Resume: true}},
				func(w *output.Printer, _ *metasrvpb.SchedulerSettings) { w.Printf("the scheduler is not paused\n") })
		},
	}
}

func schedulerExcludeCommand(env *ctl.Env) *cobra.Command {
	cmd := newTableExclusionCommand(env, "exclude", "Let no policy move the regions of a table", "is excluded from moves",
		func(req *metasrvpb.ConfigureSchedulerRequest, name *metasrvpb.TableName) {
			req.Change = &metasrvpb.ConfigureSchedulerRequest_ExcludeTable{ExcludeTable: name}
		})
	cmd.Long = `Lets no policy move the replicas or the region leaders of a table. Failover, repairs and drains go on.

The exclusion belongs to the name. It also holds for a new table of that name, but not for the table after it is renamed.`
	return cmd
}

func schedulerIncludeCommand(env *ctl.Env) *cobra.Command {
	return newTableExclusionCommand(env, "include", "Let the policies move the regions of an excluded table again", "may move again",
		func(req *metasrvpb.ConfigureSchedulerRequest, name *metasrvpb.TableName) {
			req.Change = &metasrvpb.ConfigureSchedulerRequest_IncludeTable{IncludeTable: name}
		})
}

// newTableExclusionCommand returns the "scheduler exclude" or "scheduler include" command.
func newTableExclusionCommand(env *ctl.Env, verb, short, result string, set func(*metasrvpb.ConfigureSchedulerRequest, *metasrvpb.TableName)) *cobra.Command {
	return &cobra.Command{
		Use: verb + " TABLE", Args: usage.Args(cobra.ExactArgs(1), "the name of a table"), ValidArgsFunction: complete.Tables(env),
		Short: short, Example: "  metactl scheduler " + verb + " orders",
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := tablearg.Parse(env, args[0])
			if err != nil {
				return err
			}
			req := &metasrvpb.ConfigureSchedulerRequest{}
			set(req, &metasrvpb.TableName{CatalogName: name.Catalog, SchemaName: name.Schema, TableName: name.Table})
			return configureScheduler(cmd.Context(), env, req, func(w *output.Printer, _ *metasrvpb.SchedulerSettings) {
				w.Printf("table %s %s\n", name.String(), result)
			})
		},
	}
}
