// Package decisioncmd implements "metactl decision" and "metactl region explain", which show and
// review the decisions of the scheduler.
package decisioncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/schedulercmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// decisionArgHelp describes the ID argument of the decision commands in usage errors.
const decisionArgHelp = "the id of a decision"

// New returns the command "metactl decision".
func New(env *ctl.Env, getenv func(string) string) *cobra.Command {
	cmd := usage.Group("decision", "What metasrv changes because of load, and why",
		decisionListCommand(env), decisionGetCommand(env),
		change.WithWait(env, "the decision was executed", decisionReviewCommand(env, "approve", "Let a decision happen that waits for a person", getenv)),
		decisionReviewCommand(env, "reject", "Stop a decision that has not begun", getenv),
		decisionReportCommand(env, getenv), decisionFollowCommand(env))
	cmd.Aliases = []string{"decisions"}
	complete.NodeFlags(env, cmd)
	return cmd
}

func decisionListCommand(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.ListDecisionsRequest{}
	var region, policy, decisionState string
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short: "List the last decisions, the latest first",
		Long: "Lists the last decisions, the latest first. metasrv keeps 10,000 that have ended.\n\n" +
			"Proposed decisions wait for a review: metactl decision approve ID, or reject ID.",
		Example: "  metactl decision list --state proposed\n  metactl decision list --region 1024/0",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if region != "" {
				if req.RegionId, err = parse.RegionID(region); err != nil {
					return err
				}
			}
			if policy != "" {
				if req.Policy, err = schedulercmd.ParsePolicy(policy); err != nil {
					return err
				}
			}
			if decisionState != "" {
				if req.State, err = parseDecisionState(decisionState); err != nil {
					return err
				}
			}
			req.Header = env.ReadHeader()
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return listDecisions(ctx, env, c, req) })
		},
	}
	cmd.Flags().StringVar(&policy, "policy", "", "`POLICY` only decisions of this policy: "+strings.Join(schedulercmd.Policies(), ", "))
	cmd.Flags().StringVar(&decisionState, "state", "", "`STATE` only decisions in this state: "+strings.Join(decisionStates(), ", "))
	cmd.Flags().StringVar(&region, "region", "", "`REGION` only decisions about this region")
	cmd.Flags().Uint64Var(&req.NodeId, "node", 0, "`ID` only decisions that take something from this datanode, or give it something")
	return cmd
}

func listDecisions(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.ListDecisionsRequest) error {
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.ListDecisionsResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListDecisionsResponse, error) {
			req.PageToken, req.Limit = token, ctl.PageLimit(token)
			return c.Scheduler().ListDecisions(ctx, req)
		},
		Columns: func(*metasrvpb.ListDecisionsResponse) []string {
			return []string{"DECISION", "DECIDED", "POLICY", "STATE", "WHAT", "NOTE"}
		},
		Rows: func(g *output.Grid, page *metasrvpb.ListDecisionsResponse) {
			for _, d := range page.Decisions {
				g.Row(output.Number(d.DecisionId), output.Date(d.DecidedAtMs), schedulercmd.PolicyName(d.Policy), decisionState(d),
					decisionText(d.Kind, d.RegionId, d.FromNodeId, d.ToNodeId), d.Note)
			}
		},
		Empty: "there are no such decisions",
	})
}

func decisionState(d *metasrvpb.Decision) string {
	return output.EnumPhrase(d.State, "DECISION_STATE_")
}

// decisionStates returns the valid values of the --state flag.
func decisionStates() []string {
	return output.EnumNames(metasrvpb.DecisionState_name, "DECISION_STATE_")
}

func parseDecisionState(s string) (metasrvpb.DecisionState, error) {
	n, ok := metasrvpb.DecisionState_value["DECISION_STATE_"+strings.ToUpper(s)]
	if !ok || n == 0 {
		return 0, usage.Errorf("%q is not a state of decisions; the states are %s", s, strings.Join(decisionStates(), ", "))
	}
	return metasrvpb.DecisionState(n), nil
}

// decisionText describes a scheduling action, such as "split region 1024/0".
func decisionText(kind metasrvpb.DecisionKind, region, from, to uint64) string {
	id := metasrv.RegionID(region)
	switch kind {
	case metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA:
		return fmt.Sprintf("move a replica of region %s from node %d to node %d", id, from, to)
	case metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER:
		return fmt.Sprintf("make node %d the leader of region %s, in place of node %d", to, id, from)
	case metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION:
		return fmt.Sprintf("split region %s", id)
	case metasrvpb.DecisionKind_DECISION_KIND_MERGE_REGIONS:
		return fmt.Sprintf("merge region %s", id)
	case metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE:
		return "add a datanode"
	case metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE:
		return fmt.Sprintf("remove datanode %d", from)
	case metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE:
		return fmt.Sprintf("replace datanode %d", from)
	}
	return output.EnumPhrase(kind, "DECISION_KIND_")
}

func decisionGetCommand(env *ctl.Env) *cobra.Command {
	return change.WithWait(env, "the decision was executed", &cobra.Command{
		Use: "get ID", Args: usage.Args(cobra.ExactArgs(1), decisionArgHelp),
		Short: "Show what a decision changes, why, and what came of it",
		Long: `Shows what a decision changes, why, and what came of it.

The table compares how much the datanodes are used. 100% is the whole capacity. EXPECTED is what metasrv expected of the change, and
MEASURED is what came of it. The spread says how unevenly all datanodes are used: 0 is even.

INSTEAD has the best other changes. A gain of 90% means that the change would have gained 90% of what the decision gains.`,
		Example: "  metactl decision get 12",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parse.PositiveID("decision", args[0])
			if err == nil && env.Wait.On {
				err = change.WaitFor(cmd.Context(), env, await.Decision(id))
			}
			if err != nil && !errors.Is(err, await.ErrFailed) {
				return err
			}
			failure := err
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				resp, err := c.Scheduler().GetDecision(ctx, &metasrvpb.GetDecisionRequest{Header: env.ReadHeader(), DecisionId: id})
				if err != nil {
					return err
				}
				return cmp.Or(env.PrintResponse(resp, func(w *output.Printer) { printDecision(w, resp.Decision) }), failure)
			})
		},
	})
}

// printDecision prints d for "metactl decision get".
func printDecision(w *output.Printer, d *metasrvpb.Decision) {
	g := output.NewGrid(w)
	g.Row("Decision", output.Number(d.DecisionId))
	g.Row("What", decisionText(d.Kind, d.RegionId, d.FromNodeId, d.ToNodeId))
	if d.TableName != nil {
		g.Row("Table", describe.TableName(d.TableName))
	}
	title := "Why"
	for clause := range strings.SplitSeq(cmp.Or(d.Reason, output.EmptyCell), "; ") {
		g.Row(title, clause)
		title = " "
	}
	g.Row("Policy", schedulercmd.PolicyName(d.Policy)+": "+schedulercmd.PolicyDescriptions[d.Policy])
	g.Row("State", decisionState(d)+": "+explainDecisionState(d))
	if d.Note != "" {
		g.Row("Note", d.Note)
	}
	if d.Reviewer != "" {
		g.Row("Reviewed by", strings.TrimSuffix(d.Reviewer+": "+d.Review, ": "))
	}
	g.Row("Decided", output.Date(d.DecidedAtMs))
	for _, p := range d.NeededPools {
		g.Row("Datanodes", strings.TrimSpace(fmt.Sprintf("%d more %s", p.Count, p.Phrase())))
	}
	if d.NeededAtMs != 0 {
		g.Row("Needed by", output.Date(d.NeededAtMs))
	}
	if d.StartedAtMs != 0 {
		g.Row("Started", output.Date(d.StartedAtMs))
	}
	if d.EndedAtMs != 0 {
		g.Row("Ended", endTimeText(d))
	}
	if d.ProcedureId != 0 {
		g.Row("Procedure", fmt.Sprintf("%d (metactl procedure get %d)", d.ProcedureId, d.ProcedureId))
	}
	g.Flush()
	printDecisionLoad(w, d)
	if len(d.Alternatives) > 0 {
		w.Printf("\n")
		g := output.NewGrid(w, "INSTEAD", "GAIN")
		for _, other := range d.Alternatives {
			g.Row(decisionText(other.Kind, other.RegionId, other.FromNodeId, other.ToNodeId), output.Percent(other.Gain))
		}
		g.Flush()
	}
	switch d.State {
	case metasrvpb.DecisionState_DECISION_STATE_PROPOSED:
		w.Printf("\nLet it happen:  metactl decision approve %d\nPrevent it:     metactl decision reject %d\n", d.DecisionId, d.DecisionId)
	case metasrvpb.DecisionState_DECISION_STATE_ADMITTED:
		w.Printf("\nPrevent it: metactl decision reject %d\n", d.DecisionId)
	case metasrvpb.DecisionState_DECISION_STATE_RUNNING:
		if d.AwaitsAcceptance {
			w.Printf("\nPrevent it: metactl decision reject %d\n", d.DecisionId)
		}
		if d.ProcedureId != 0 {
			w.Printf("\nUndo it: metactl procedure cancel %d\n", d.ProcedureId)
		}
	}
}

// explainDecisionState returns a one-line explanation of the state of decision d.
func explainDecisionState(d *metasrvpb.Decision) string {
	if d.AwaitsAcceptance {
		return "the platform has got it, but has not accepted it yet"
	}
	return decisionStateExplanations[d.State]
}

// decisionStateExplanations maps each decision state to its explanation.
var decisionStateExplanations = map[metasrvpb.DecisionState]string{
	metasrvpb.DecisionState_DECISION_STATE_PROPOSED: "nothing happens until it is approved",
	metasrvpb.DecisionState_DECISION_STATE_ADMITTED: "it begins as soon as the limits allow it",
	metasrvpb.DecisionState_DECISION_STATE_RUNNING:  "it is being executed",
	metasrvpb.DecisionState_DECISION_STATE_DONE:     "it was executed",
	metasrvpb.DecisionState_DECISION_STATE_FAILED:   "it could not be executed, and its changes were undone",
	metasrvpb.DecisionState_DECISION_STATE_REJECTED: "it was not executed",
	metasrvpb.DecisionState_DECISION_STATE_EXPIRED:  "it was not executed, because the cluster has changed since",
}

// endTimeText formats the end time of d, and its duration if known.
func endTimeText(d *metasrvpb.Decision) string {
	if d.StartedAtMs == 0 || d.EndedAtMs < d.StartedAtMs {
		return output.Date(d.EndedAtMs)
	}
	return output.Date(d.EndedAtMs) + ", after " + output.Duration(time.Duration(d.EndedAtMs-d.StartedAtMs)*time.Millisecond)
}

// printDecisionLoad prints the datanode utilisation before d, and the expected and measured
// utilisation after d.
func printDecisionLoad(w *output.Printer, d *metasrvpb.Decision) {
	if d.Before == nil && d.Expected == nil && d.Measured == nil {
		return
	}
	w.Printf("\n")
	g := output.NewGrid(w, "USED", "BEFORE", "EXPECTED", "MEASURED")
	row := func(title string, value func(*metasrvpb.LoadBalance) string) {
		cells := []string{title}
		for _, b := range []*metasrvpb.LoadBalance{d.Before, d.Expected, d.Measured} {
			if b == nil {
				cells = append(cells, output.EmptyCell)
				continue
			}
			cells = append(cells, value(b))
		}
		g.Row(cells...)
	}
	if d.FromNodeId != 0 && d.RegionId != 0 {
		row("node "+output.Number(d.FromNodeId), func(b *metasrvpb.LoadBalance) string { return output.Percent(b.FromUtilisation) })
	}
	if d.ToNodeId != 0 {
		row("node "+output.Number(d.ToNodeId), func(b *metasrvpb.LoadBalance) string { return output.Percent(b.ToUtilisation) })
	}
	mean := "mean of all datanodes"
	if d.Cause == metasrvpb.AdviceCause_ADVICE_CAUSE_DISKS {
		mean = "mean of all disks"
	}
	row(mean, func(b *metasrvpb.LoadBalance) string { return output.Percent(b.MeanUtilisation) })
	if d.RegionId != 0 { // add/remove-node decisions have no spread
		row("spread", func(b *metasrvpb.LoadBalance) string { return fmt.Sprintf("%.3f", b.Spread) })
	}
	g.Flush()
	if d.RegionId != 0 && d.Expected.GetSpread() > d.Before.GetSpread() {
		w.Printf("\nThe spread is that of the load at that moment. The decision rests on the load to come.\n")
	}
}

// decisionReviewCommand returns the command that approves or rejects a decision.
func decisionReviewCommand(env *ctl.Env, verb, short string, getenv func(string) string) *cobra.Command {
	req := &metasrvpb.ReviewDecisionRequest{Approve: verb == "approve"}
	cmd := &cobra.Command{
		Use: verb + " ID", Args: usage.Args(cobra.ExactArgs(1), decisionArgHelp), Short: short,
		Example: fmt.Sprintf("  metactl decision %s 12 --reason 'after the release'", verb),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.DecisionId, err = parse.PositiveID("decision", args[0]); err != nil {
				return err
			}
			if req.Reviewer == "" {
				return usage.Errorf("--by is missing: who reviews the decision")
			}
			env.Completion = await.Decision(req.DecisionId)
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewSchedulerClient, metasrvpb.SchedulerClient.ReviewDecision, req,
				func(w *output.Printer, resp *metasrvpb.ReviewDecisionResponse) {
					printDecisionState(w, resp.GetDecision())
				})
		},
	}
	cmd.Flags().StringVar(&req.Reviewer, "by", cmp.Or(getenv("USER"), getenv("LOGNAME"), "metactl"), "`NAME` who reviews the decision (environment: USER)")
	cmd.Flags().StringVar(&req.Review, "reason", "", "`TEXT` reason, which is shown with the decision")
	return cmd
}

func printDecisionState(w *output.Printer, d *metasrvpb.Decision) {
	w.Printf("decision %d is %s: %s\n", d.DecisionId, decisionState(d), explainDecisionState(d))
}

// NewRegionExplain returns the command "metactl region explain".
func NewRegionExplain(env *ctl.Env) *cobra.Command {
	return &cobra.Command{
		Use: "explain REGION", Args: usage.Args(cobra.ExactArgs(1), parse.RegionArgHelp),
		Short: "Say why the replicas of a region are where they are",
		Long: "Says why each replica of a region is on its datanode, what holds the region there, and which decisions metasrv has made about it.\n\n" +
			"A decision in detail: metactl decision get ID",
		Example:           "  metactl region explain 1024/0",
		ValidArgsFunction: complete.Regions(env),
		RunE: ctl.RunWithID(parse.RegionID, func(ctx context.Context, id uint64) error {
			req := &metasrvpb.ExplainRegionRequest{Header: env.ReadHeader(), RegionId: id}
			return ctl.PrintRPC(ctx, env, metasrvpb.NewSchedulerClient, metasrvpb.SchedulerClient.ExplainRegion, req, printRegionExplanation)
		}),
	}
}

func printRegionExplanation(w *output.Printer, resp *metasrvpb.ExplainRegionResponse) {
	g := output.NewGrid(w, "NODE", "ROLE", "SINCE", "WHY THERE")
	for _, r := range resp.Replicas {
		role := "follower"
		if r.Leader {
			role = "leader"
		}
		g.Row(output.Number(r.NodeId), role, output.Date(r.SinceMs), r.Reason)
	}
	g.Flush()
	if resp.ProcedureId != 0 {
		w.Printf("\nProcedure %d is changing the region: metactl procedure get %d\n", resp.ProcedureId, resp.ProcedureId)
	}
	if len(resp.StaysBecause) > 0 {
		w.Printf("\nWhy it stays:\n")
		for _, why := range resp.StaysBecause {
			w.Printf("- %s\n", why)
		}
	}
	if len(resp.Decisions) == 0 {
		return
	}
	w.Printf("\n")
	g = output.NewGrid(w, "DECISION", "DECIDED", "STATE", "WHAT")
	for _, d := range resp.Decisions {
		g.Row(output.Number(d.DecisionId), output.Date(d.DecidedAtMs), decisionState(d), decisionText(d.Kind, d.RegionId, d.FromNodeId, d.ToNodeId))
	}
	g.Flush()
}
