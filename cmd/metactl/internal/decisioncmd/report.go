package decisioncmd

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func decisionReportCommand(env *ctl.Env, getenv func(string) string) *cobra.Command {
	req := &metasrvpb.ReportDecisionRequest{}
	cmd := &cobra.Command{
		Use: "report ID OUTCOME", Args: usage.Args(cobra.ExactArgs(2), "the id of a decision, and accepted, done or refused"),
		Short: "Report what the platform makes of advice about datanodes",
		Long: `Reports what the platform makes of the advice to add, remove or replace a datanode.

accepted: the platform is about to begin. metasrv checks the advice again. If the command fails, the platform must not begin
done:     the platform has acted
refused:  the platform has not acted, and won't`,
		Example: "  metactl decision report 12 accepted\n  metactl decision report 12 refused --reason 'no quota'",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.DecisionId, err = parse.PositiveID("decision", args[0]); err != nil {
				return err
			}
			req.Outcome = metasrvpb.DecisionOutcome(metasrvpb.DecisionOutcome_value["DECISION_OUTCOME_"+strings.ToUpper(args[1])])
			switch {
			case req.Outcome == metasrvpb.DecisionOutcome_DECISION_OUTCOME_UNSPECIFIED:
				return usage.Errorf("%q is not an outcome; it can be accepted, done or refused", args[1])
			case req.Reporter == "":
				return usage.Errorf("--by is missing: who reports")
			}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewSchedulerClient, metasrvpb.SchedulerClient.ReportDecision, req,
				func(w *output.Printer, resp *metasrvpb.ReportDecisionResponse) {
					printDecisionState(w, resp.GetDecision())
				})
		},
	}
	cmd.Flags().StringVar(&req.Reporter, "by", cmp.Or(getenv("USER"), getenv("LOGNAME"), "metactl"), "`NAME` who reports (environment: USER)")
	cmd.Flags().StringVar(&req.Reason, "reason", "", "`TEXT` why the advice is refused")
	return cmd
}
