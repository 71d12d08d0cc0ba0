package procedurecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// warnIfTooFewNodes warns if there are fewer datanodes than the requested number of replicas. It
// does nothing if it can't count them.
func warnIfTooFewNodes(ctx context.Context, env *ctl.Env, replicas uint64) {
	_ = env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		resp, err := c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, Limit: 1000})
		if err != nil || resp.GetNextPageToken() != "" {
			return err
		}
		able := uint64(0)
		for _, n := range resp.GetNodes() {
			if n.GetState() != metasrvpb.NodeState_NODE_STATE_DOWN && n.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED &&
				n.GetInfo().GetGroup() == "" {
				able++
			}
		}
		if able < replicas {
			env.Err.Printf("Only %s can have replicas now, and a region has at most one replica on each.\n"+
				"The change waits for more datanodes until it is cancelled.\n", plural.Count(able, "datanode"))
		}
		return nil
	})
}

// NewStarter turns cmd into a command that starts a procedure, and adds the --reason and
// --wait flags. The request function builds the RPC request from the arguments.
func NewStarter(env *ctl.Env, cmd *cobra.Command, request func(args []string) (*metasrvpb.StartProcedureRequest, error)) *cobra.Command {
	reason := cmd.Flags().String("reason", "", "`TEXT` reason, which is shown with the procedure")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req, err := request(args)
		if err != nil {
			return err
		}
		req.Reason = *reason
		return startProcedure(cmd.Context(), env, req, env.Wait.On)
	}
	return change.WithWait(env, untilProcedureEnds, cmd)
}

func startProcedure(ctx context.Context, env *ctl.Env, req *metasrvpb.StartProcedureRequest, wait bool) error {
	var id uint64
	err := env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		if t := req.GetTruncateTable(); t != nil {
			t.TableId, t.NeedsConfirmation = tablearg.Pin(ctx, c, t.TableName, t.TableId), wait
		}
		resp, err := c.Cluster().StartProcedure(ctx, req)
		if err != nil {
			return err
		}
		p := resp.GetProcedure()
		id = p.GetProcedureId()
		if wait && env.Format == output.FormatJSON {
			return nil
		}
		return env.PrintResponse(resp, func(w *output.Printer) {
			w.Printf("procedure %d (%s) has started: %s\n", id, Kind(p), procedureSubject(p, w.Terminal))
			if !wait {
				w.Printf("wait for it: metactl procedure get %d --wait\n", id)
			}
		})
	})
	if err != nil {
		return err
	}
	if set := req.GetSetTableReplicas(); set != nil {
		warnIfTooFewNodes(ctx, env, uint64(set.GetReplicas()))
	}
	if !wait {
		return nil
	}
	if req.GetTruncateTable() != nil {
		return awaitTruncation(ctx, env, id)
	}
	return awaitProcedure(ctx, env, id, true)
}

// awaitProcedure waits for procedure id to finish, and returns an error unless it succeeded.
// env.Timeout applies to each poll. started is true if the procedure is known to exist.
func awaitProcedure(ctx context.Context, env *ctl.Env, id uint64, started bool) error {
	p, err := pollProcedure(ctx, env, id)
	switch {
	case errors.Is(err, metasrv.ErrProcedureNotFound), err != nil && p == nil && !started:
		return err
	case err != nil:
		return &failure.WaitAbortedError{ID: id, Err: err}
	}
	return procedureResultError(p)
}

// pollProcedure polls procedure id and prints its progress until it finishes. It returns the last
// polled state.
func pollProcedure(ctx context.Context, env *ctl.Env, id uint64) (p *metasrvpb.Procedure, err error) {
	show := func(line string) {
		if env.Format != output.FormatJSON {
			env.Out.Printf("%s\n", line)
		}
	}
	check := func() (pending string, err error) {
		err = env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
			resp, err := c.Cluster().GetProcedure(ctx, &metasrvpb.GetProcedureRequest{ProcedureId: id})
			if err != nil {
				return err
			}
			if p = resp.GetProcedure(); !hasEnded(p) {
				pending = procedureProgressLine(p)
				return nil
			}
			if env.Format == output.FormatJSON {
				return env.PrintResponse(resp, nil)
			}
			show(procedureProgressLine(p))
			return nil
		})
		return pending, err
	}
	err = await.Poll(ctx, env.Wait.Limit, check, show)
	return p, err
}

// procedureProgressLine describes the progress of a procedure in one line.
func procedureProgressLine(p *metasrvpb.Procedure) string {
	if p.State == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE && len(p.TargetRegionIds) > 0 {
		return fmt.Sprintf("procedure %d: done, with the new %s", p.ProcedureId, describe.Regions(p.TargetRegionIds))
	}
	if hasEnded(p) {
		return fmt.Sprintf("procedure %d: %s", p.ProcedureId, procedureState(p))
	}
	line := fmt.Sprintf("procedure %d: %s", p.ProcedureId, Step(p))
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

// awaitTruncation is awaitProcedure for a truncation that needs the confirmation of its caller.
func awaitTruncation(ctx context.Context, env *ctl.Env, id uint64) error {
	c, err := env.NewClient()
	if err != nil {
		return err
	}
	defer c.Close()
	var confirmer sync.WaitGroup
	defer confirmer.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	confirmer.Go(func() { _ = c.AwaitTruncation(ctx, &metasrvpb.Procedure{ProcedureId: id}) }) // awaitProcedure reports the outcome
	err = awaitProcedure(ctx, env, id, true)
	if aborted, ok := errors.AsType[*failure.WaitAbortedError](err); ok {
		aborted.NeedsCaller = true
	}
	return err
}
