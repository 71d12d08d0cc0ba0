// Package procedurecmd implements "metactl procedure", and starts and awaits procedures for other
// commands.
package procedurecmd

import (
	"context"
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
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// untilProcedureEnds describes --wait for a procedure.
const untilProcedureEnds = "the procedure has ended, and fail if it was not done"

// New returns the command "metactl procedure".
func New(env *ctl.Env) *cobra.Command {
	cmd := usage.Group("procedure", "Changes in several steps: migrations, drains, removals",
		procedureListCommand(env), procedureGetCommand(env), procedureCancelCommand(env))
	cmd.Aliases = []string{"procedures"}
	complete.NodeFlags(env, cmd)
	return cmd
}

func procedureListCommand(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.ListProceduresRequest{}
	region := ""
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short: "List running procedures",
		Long: "Lists running procedures. With --all, it also lists the last 1,000 that have ended.\n\n" +
			"EXPECTED is an estimate of when the procedure ends.",
		Example: "  metactl procedure list --all",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if region != "" {
				id, err := parse.RegionID(region)
				if err != nil {
					return err
				}
				req.RegionId = id
			}
			req.Header = env.ReadHeader()
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return listProcedures(ctx, env, c, req) })
		},
	}
	cmd.Flags().BoolVar(&req.Ended, "all", false, "also list procedures that have ended")
	cmd.Flags().Uint64Var(&req.NodeId, "node", 0, "`ID` only procedures of this node")
	cmd.Flags().StringVar(&region, "region", "", "`REGION` only procedures of this region")
	cmd.Flags().Uint64Var(&req.ParentId, "parent", 0, "`ID` only the parts of this procedure")
	return cmd
}

func listProcedures(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.ListProceduresRequest) error {
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.ListProceduresResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListProceduresResponse, error) {
			req.PageToken, req.Limit = token, ctl.PageLimit(token)
			return c.Cluster().ListProcedures(ctx, req)
		},
		Columns: func(*metasrvpb.ListProceduresResponse) []string {
			return []string{"PROCEDURE", "KIND", "WHAT", "STATE", "STEP", "PROGRESS", "AGE", "EXPECTED", "PART OF", "WAITS FOR"}
		},
		Rows: addProcedureRows,
	})
}

func addProcedureRows(g *output.Grid, page *metasrvpb.ListProceduresResponse) {
	for _, p := range page.Procedures {
		part := output.EmptyCell
		if p.ParentId != 0 {
			part = output.Number(p.ParentId)
		}
		g.Row(output.Number(p.ProcedureId), Kind(p), procedureSubject(p, g.Terminal()), procedureState(p), Step(p),
			procedureProgress(p), procedureAge(p), procedureETA(p), part, p.WaitingFor)
	}
}

// Kind returns the kind of p in words.
func Kind(p *metasrvpb.Procedure) string {
	return output.EnumPhrase(p.Kind, "PROCEDURE_KIND_")
}

func procedureState(p *metasrvpb.Procedure) string {
	return output.EnumPhrase(p.State, "PROCEDURE_STATE_")
}

// Step returns the current step of p in words.
func Step(p *metasrvpb.Procedure) string {
	return output.EnumPhrase(p.Step, "PROCEDURE_STEP_")
}

// procedureSubject returns the region, the table or the node that a procedure changes.
func procedureSubject(p *metasrvpb.Procedure, terminal bool) string {
	var s string
	switch {
	case p.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE && p.TableName != nil:
		return "table " + describe.TableName(p.TableName)
	case len(p.SourceRegionIds) > 0:
		return strings.TrimSuffix(describe.Regions(p.SourceRegionIds)+" at "+describe.Literals(p.SplitAt, terminal), " at ")
	case p.RegionId != 0:
		s = "region " + metasrv.RegionID(p.RegionId).String()
	case p.Replicas != 0 && p.TableName != nil:
		return fmt.Sprintf("table %s: %s", describe.TableName(p.TableName), plural.Count(p.Replicas, "replica"))
	case p.Replicas != 0:
		return "a table: " + plural.Count(p.Replicas, "replica")
	default:
		return "node " + output.Number(p.NodeId)
	}
	if p.NodeId != 0 {
		s += " from node " + output.Number(p.NodeId)
	}
	if p.TargetNodeId != 0 {
		s += " to node " + output.Number(p.TargetNodeId)
	}
	return s
}

func hasEnded(p *metasrvpb.Procedure) bool {
	return p.State != metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING && p.State != metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK
}

func procedureProgress(p *metasrvpb.Procedure) string {
	if hasEnded(p) && p.State != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		return output.EmptyCell
	}
	return fmt.Sprintf("%d%%", p.ProgressPermille/10)
}

func procedureAge(p *metasrvpb.Procedure) string {
	if hasEnded(p) {
		return output.EmptyCell
	}
	return output.Duration(output.Millis(p.AgeMs))
}

func procedureETA(p *metasrvpb.Procedure) string {
	if hasEnded(p) || p.ExpectedEndMs == 0 {
		return output.EmptyCell
	}
	return "in " + output.Duration(output.Millis(p.ExpectedEndMs))
}

func parseID(s string) (uint64, error) { return parse.PositiveID("procedure", s) }

func procedureGetCommand(env *ctl.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "get ID", Args: usage.Args(cobra.ExactArgs(1), "the id of a procedure"),
		Short:   "Show the progress and the problems of a procedure",
		Example: "  metactl procedure get 5 --wait",
		RunE: ctl.RunWithID(parseID, func(ctx context.Context, id uint64) error {
			if env.Wait.On {
				return awaitProcedure(ctx, env, id, false)
			}
			req := &metasrvpb.GetProcedureRequest{Header: env.ReadHeader(), ProcedureId: id}
			return ctl.PrintRPC(ctx, env, metasrvpb.NewClusterClient, metasrvpb.ClusterClient.GetProcedure, req,
				func(w *output.Printer, resp *metasrvpb.GetProcedureResponse) { printProcedure(w, resp.Procedure) })
		}),
	}
	return change.WithWait(env, untilProcedureEnds, cmd)
}

func printProcedure(w *output.Printer, p *metasrvpb.Procedure) {
	g := output.NewGrid(w)
	g.Row("Procedure", output.Number(p.ProcedureId))
	g.Row("Kind", Kind(p))
	g.Row("What", procedureSubject(p, w.Terminal))
	if p.TableName != nil {
		g.Row("Table", describe.TableName(p.TableName))
	}
	if len(p.TargetRegionIds) > 0 {
		g.Row("Into", describe.Regions(p.TargetRegionIds))
	}
	g.Row("State", procedureState(p))
	g.Row("Step", Step(p))
	if !hasEnded(p) {
		g.Row("Waits for", p.WaitingFor)
		g.Row("Progress", procedureProgress(p))
		g.Row("Expected end", procedureETA(p))
		g.Row("Age", output.Duration(output.Millis(p.AgeMs)))
		g.Row("In this step", output.Duration(output.Millis(p.StepAgeMs)))
		if p.StepTimeoutMs > 0 {
			g.Row("Given up in", output.Duration(output.Millis(p.StepTimeoutMs)))
		}
	}
	g.Row("Reason", p.Reason)
	g.Row("Last problem", p.Error)
	if p.Attempts > 0 {
		g.Row("Planned anew", plural.Count(p.Attempts, "time"))
	}
	if p.ParentId != 0 {
		g.Row("Part of", output.Number(p.ParentId))
	}
	g.Row("Started", formatUTC(p.StartedAtMs))
	if hasEnded(p) {
		g.Row("Ended", formatUTC(p.EndedAtMs))
	}
	g.Flush()
}

func formatUTC(ms int64) string {
	if ms == 0 {
		return output.EmptyCell
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05 UTC")
}

func procedureCancelCommand(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.CancelProcedureRequest{}
	cmd := &cobra.Command{
		Use: "cancel ID", Args: usage.Args(cobra.ExactArgs(1), "the id of a procedure"),
		Short: "Undo a running procedure",
		Long: `Has a procedure undo its changes: it removes the replicas that it has added, and the former region leader leads again. Running
parts of the procedure are cancelled too. Parts that have ended are not undone.

As soon as a region has its new leader, or has been replaced, the procedure can't be undone. It then ends within seconds.`,
		Example: "  metactl procedure cancel 5",
		RunE: ctl.RunWithID(parseID, func(ctx context.Context, id uint64) error {
			req.ProcedureId, env.Completion = id, await.Rollback(id)
			return ctl.PrintRPC(ctx, env, metasrvpb.NewClusterClient, metasrvpb.ClusterClient.CancelProcedure, req,
				func(w *output.Printer, _ *metasrvpb.CancelProcedureResponse) {
					if env.Wait.On {
						w.Printf("procedure %d is cancelled\n", id)
						return
					}
					w.Printf("procedure %d undoes its changes; wait for it: metactl procedure get %d --wait\n", id, id)
				})
		}),
	}
	cmd.Flags().StringVar(&req.Reason, "reason", "", "`TEXT` reason, which is shown with the procedure")
	return change.WithWait(env, "the changes are undone", cmd)
}
