package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// untilProcedureEnds describes --wait for a procedure.
const untilProcedureEnds = "the procedure has ended, and fail if it was not done"

func (a *app) procedureCommand() *cobra.Command {
	cmd := commandGroup("procedure", "Changes in several steps: migrations, drains, removals",
		a.procedureListCommand(), a.procedureGetCommand(), a.procedureCancelCommand())
	cmd.Aliases = []string{"procedures"}
	a.completeNodeFlags(cmd)
	return cmd
}

func (a *app) procedureListCommand() *cobra.Command {
	req := &metasrvpb.ListProceduresRequest{}
	region := ""
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: noArgs(),
		Short: "List running procedures",
		Long: "Lists running procedures. With --all, it also lists the last 1,000 that have ended.\n\n" +
			"EXPECTED is an estimate of when the procedure ends.",
		Example: "  metactl procedure list --all",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if region != "" {
				id, err := parseRegionID(region)
				if err != nil {
					return err
				}
				req.RegionId = id
			}
			req.Header = a.readHeader()
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return a.listProcedures(ctx, c, req) })
		},
	}
	cmd.Flags().BoolVar(&req.Ended, "all", false, "also list procedures that have ended")
	cmd.Flags().Uint64Var(&req.NodeId, "node", 0, "`ID` only procedures of this node")
	cmd.Flags().StringVar(&region, "region", "", "`REGION` only procedures of this region")
	cmd.Flags().Uint64Var(&req.ParentId, "parent", 0, "`ID` only the parts of this procedure")
	return cmd
}

func (a *app) listProcedures(ctx context.Context, c *client.Client, req *metasrvpb.ListProceduresRequest) error {
	return printPagedList(ctx, a, output.PagedList[*metasrvpb.ListProceduresResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListProceduresResponse, error) {
			req.PageToken, req.Limit = token, pageLimit(token)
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
		g.Row(output.Number(p.ProcedureId), procedureKind(p), procedureSubject(p), procedureState(p), procedureStep(p),
			procedureProgress(p), procedureAge(p), procedureETA(p), part, p.WaitingFor)
	}
}

func procedureKind(p *metasrvpb.Procedure) string {
	return output.EnumPhrase(p.Kind, "PROCEDURE_KIND_")
}

func procedureState(p *metasrvpb.Procedure) string {
	return output.EnumPhrase(p.State, "PROCEDURE_STATE_")
}

func procedureStep(p *metasrvpb.Procedure) string {
	return output.EnumPhrase(p.Step, "PROCEDURE_STEP_")
}

// procedureSubject returns the region, the table or the node that a procedure changes.
func procedureSubject(p *metasrvpb.Procedure) string {
	var s string
	switch {
	case p.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE && p.TableName != nil:
		return "table " + tableName(p.TableName)
	case len(p.SourceRegionIds) > 0:
		return strings.TrimSuffix(regionsText(p.SourceRegionIds)+" at "+p.SplitAt, " at ")
	case p.RegionId != 0:
		s = "region " + metasrv.RegionID(p.RegionId).String()
	case p.Replicas != 0 && p.TableName != nil:
		return fmt.Sprintf("table %s: %s", tableName(p.TableName), output.Plural(uint64(p.Replicas), "replica"))
	case p.Replicas != 0:
		return "a table: " + output.Plural(uint64(p.Replicas), "replica")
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
	return output.Duration(millisToDuration(p.AgeMs))
}

func procedureETA(p *metasrvpb.Procedure) string {
	if hasEnded(p) || p.ExpectedEndMs == 0 {
		return output.EmptyCell
	}
	return "in " + output.Duration(millisToDuration(p.ExpectedEndMs))
}

func (a *app) procedureGetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "get ID", Args: expectArgs(cobra.ExactArgs(1), "the id of a procedure"),
		Short:   "Show the progress and the problems of a procedure",
		Example: "  metactl procedure get 5 --wait",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseProcedureID(args[0])
			if err != nil {
				return err
			}
			if a.wait.On {
				return a.awaitProcedure(cmd.Context(), id, false)
			}
			return a.withClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				resp, err := c.Cluster().GetProcedure(ctx, &metasrvpb.GetProcedureRequest{Header: a.readHeader(), ProcedureId: id})
				if err != nil {
					return err
				}
				return a.printResponse(resp, func(w *output.Printer) { printProcedure(w, resp.Procedure) })
			})
		},
	}
	return a.withWait(untilProcedureEnds, cmd)
}

func printProcedure(w *output.Printer, p *metasrvpb.Procedure) {
	g := output.NewGrid(w)
	g.Row("Procedure", output.Number(p.ProcedureId))
	g.Row("Kind", procedureKind(p))
	g.Row("What", procedureSubject(p))
	if p.TableName != nil {
		g.Row("Table", tableName(p.TableName))
	}
	if len(p.TargetRegionIds) > 0 {
		g.Row("Into", regionsText(p.TargetRegionIds))
	}
	g.Row("State", procedureState(p))
	g.Row("Step", procedureStep(p))
	if !hasEnded(p) {
		g.Row("Waits for", p.WaitingFor)
		g.Row("Progress", procedureProgress(p))
		g.Row("Expected end", procedureETA(p))
		g.Row("Age", output.Duration(millisToDuration(p.AgeMs)))
		g.Row("In this step", output.Duration(millisToDuration(p.StepAgeMs)))
		if p.StepTimeoutMs > 0 {
			g.Row("Given up in", output.Duration(millisToDuration(p.StepTimeoutMs)))
		}
	}
	g.Row("Reason", p.Reason)
	g.Row("Last problem", p.Error)
	if p.Attempts > 0 {
		g.Row("Planned anew", output.Plural(uint64(p.Attempts), "time"))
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

func (a *app) procedureCancelCommand() *cobra.Command {
	req := &metasrvpb.CancelProcedureRequest{}
	cmd := &cobra.Command{
		Use: "cancel ID", Args: expectArgs(cobra.ExactArgs(1), "the id of a procedure"),
		Short: "Undo a running procedure",
		Long: `Has a procedure undo its changes: it removes the replicas that it has added, and the former region leader leads again. Running
parts of the procedure are cancelled too. Parts that have ended are not undone.

As soon as a region has its new leader, or has been replaced, the procedure can't be undone. It then ends within seconds.`,
		Example: "  metactl procedure cancel 5",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseProcedureID(args[0])
			if err != nil {
				return err
			}
			req.ProcedureId, a.completion = id, await.Rollback(id)
			return a.withClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				resp, err := c.Cluster().CancelProcedure(ctx, req)
				if err != nil {
					return err
				}
				return a.printResponse(resp, func(w *output.Printer) {
					if a.wait.On {
						w.Printf("procedure %d is cancelled\n", id)
						return
					}
					w.Printf("procedure %d undoes its changes; wait for it: metactl procedure get %d --wait\n", id, id)
				})
			})
		},
	}
	cmd.Flags().StringVar(&req.Reason, "reason", "", "`TEXT` reason, which is shown with the procedure")
	return a.withWait("the changes are undone", cmd)
}

func parseProcedureID(s string) (uint64, error) {
	id, err := strconv.ParseUint(s, 10, 64)
	if err != nil || id == 0 {
		return 0, usagef("%q is not the id of a procedure, which is a number", s)
	}
	return id, nil
}

// newProcedureCommand turns cmd into a command that starts a procedure, and adds the --reason and
// --wait flags. The request function builds the RPC request from the arguments.
func (a *app) newProcedureCommand(cmd *cobra.Command, request func(args []string) (*metasrvpb.StartProcedureRequest, error)) *cobra.Command {
	reason := cmd.Flags().String("reason", "", "`TEXT` reason, which is shown with the procedure")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req, err := request(args)
		if err != nil {
			return err
		}
		req.Reason = *reason
		return a.startProcedure(cmd.Context(), req, a.wait.On)
	}
	return a.withWait(untilProcedureEnds, cmd)
}

func (a *app) startProcedure(ctx context.Context, req *metasrvpb.StartProcedureRequest, wait bool) error {
	var id uint64
	err := a.withClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		if t := req.GetTruncateTable(); t != nil {
			t.TableId, t.NeedsConfirmation = pinTable(ctx, c, t.TableName, t.TableId), wait
		}
		resp, err := c.Cluster().StartProcedure(ctx, req)
		if err != nil {
			return err
		}
		p := resp.GetProcedure()
		id = p.GetProcedureId()
		if wait && a.format == output.FormatJSON {
			return nil
		}
		return a.printResponse(resp, func(w *output.Printer) {
			w.Printf("procedure %d (%s) has started: %s\n", id, procedureKind(p), procedureSubject(p))
			if !wait {
				w.Printf("wait for it: metactl procedure get %d --wait\n", id)
			}
		})
	})
	if err != nil {
		return err
	}
	if set := req.GetSetTableReplicas(); set != nil {
		a.warnIfTooFewNodes(ctx, uint64(set.GetReplicas()))
	}
	if !wait {
		return nil
	}
	if req.GetTruncateTable() != nil {
		return a.awaitTruncation(ctx, id)
	}
	return a.awaitProcedure(ctx, id, true)
}

// waitAbortedError means that metactl stopped waiting for a procedure that is still running.
type waitAbortedError struct {
	id  uint64
	err error
	// needsCaller is true if the procedure is rolled back without metactl.
	needsCaller bool
}

func (e *waitAbortedError) Error() string {
	return fmt.Sprintf("procedure %d goes on: %v", e.id, e.err)
}

func (e *waitAbortedError) Unwrap() error { return e.err }

// awaitProcedure waits for procedure id to finish, and returns an error unless it succeeded.
// a.timeout applies to each poll. started is true if the procedure is known to exist.
func (a *app) awaitProcedure(ctx context.Context, id uint64, started bool) error {
	p, err := a.pollProcedure(ctx, id)
	switch {
	case errors.Is(err, metasrv.ErrProcedureNotFound), err != nil && p == nil && !started:
		return err
	case err != nil:
		return &waitAbortedError{id: id, err: err}
	}
	return procedureResultError(p)
}

// pollProcedure polls procedure id and prints its progress until it finishes. It returns the last
// polled state.
func (a *app) pollProcedure(ctx context.Context, id uint64) (p *metasrvpb.Procedure, err error) {
	show := func(line string) {
		if a.format != output.FormatJSON {
			a.out.Printf("%s\n", line)
		}
	}
	check := func() (pending string, err error) {
		err = a.withClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
			resp, err := c.Cluster().GetProcedure(ctx, &metasrvpb.GetProcedureRequest{ProcedureId: id})
			if err != nil {
				return err
			}
			if p = resp.GetProcedure(); !hasEnded(p) {
				pending = procedureProgressLine(p)
				return nil
			}
			if a.format == output.FormatJSON {
				return a.printResponse(resp, nil)
			}
			show(procedureProgressLine(p))
			return nil
		})
		return pending, err
	}
	err = await.Poll(ctx, a.wait.Limit, check, show)
	return p, err
}

// procedureProgressLine describes the progress of a procedure in one line.
func procedureProgressLine(p *metasrvpb.Procedure) string {
	if p.State == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE && len(p.TargetRegionIds) > 0 {
		return fmt.Sprintf("procedure %d: done, with the new %s", p.ProcedureId, regionsText(p.TargetRegionIds))
	}
	if hasEnded(p) {
		return fmt.Sprintf("procedure %d: %s", p.ProcedureId, procedureState(p))
	}
	line := fmt.Sprintf("procedure %d: %s", p.ProcedureId, procedureStep(p))
	if p.State == metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK {
		line = fmt.Sprintf("procedure %d undoes its changes: %s", p.ProcedureId, p.Error)
	}
	if p.WaitingFor != "" {
		line += ", waits for " + p.WaitingFor
	}
	return line
}

func procedureResultError(p *metasrvpb.Procedure) error {
	if p.State == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		return nil
	}
	return fmt.Errorf("procedure %d was not done, and its changes were undone: %s", p.ProcedureId, cmp.Or(p.Error, "cancelled"))
}
